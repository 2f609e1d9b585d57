package main

import (
	"io"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"lock_gulmd/cmd/internal/tool"
)

func TestFlags_everyDurationTakesDaysAndSeconds(t *testing.T) {
	var root *cobra.Command
	tool.Main([]string{"--help"}, nil, io.Discard, io.Discard, func(env *tool.Env) *cobra.Command { // it adds the common flags
		root = rootCommand(env)
		return root
	})
	seen := 0
	for queue := []*cobra.Command{root}; len(queue) > 0; queue = append(queue[1:], queue[0].Commands()...) {
		queue[0].LocalFlags().VisitAll(func(f *pflag.Flag) {
			if f.Value.Type() != "duration" && !strings.Contains(f.Usage, "`D`") {
				return
			}
			seen++
			name := queue[0].CommandPath() + " --" + f.Name
			for text, want := range map[string]string{"1d12h": "36h0m0s", "0.5": "500ms", "2m": "2m0s"} {
				if err := f.Value.Set(text); err != nil || f.Value.String() != want {
					t.Errorf("%s %s: %v, %v", name, text, f.Value, err)
				}
			}
			if err := f.Value.Set("soon"); err == nil || !strings.Contains(err.Error(), "1d12h") {
				t.Errorf("%s soon: %v", name, err)
			}
		})
	}
	if seen < 5 {
		t.Errorf("only %d flags were found", seen)
	}
}
