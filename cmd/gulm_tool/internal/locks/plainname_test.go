package locks

import (
	"strings"
	"testing"

	"lock_gulmd/cmd/internal/tool"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/diagnosis"
)

func TestJSON_plainName(t *testing.T) {
	for name, want := range map[string]string{"report": `"report"`, `"größe"`: `"\"größe\""`, "a\n\x00": `"a\n\u0000"`, "a\xff": "null"} {
		list := &List{Folded: diagnosis.FoldJobs([]*gulmv1.Resource{{Name: []byte(name)}}), files: []*gulmv1.RangeFile{{Name: []byte(name)}}}
		var text strings.Builder
		if err := list.printJSON(&tool.Env{Stdout: &text}); err != nil || strings.Count(text.String(), `"plain_name": `+want) != 2 {
			t.Errorf("%q: %s, %v", name, &text, err)
		}
	}
}
