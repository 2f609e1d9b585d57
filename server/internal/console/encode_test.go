package console

import (
	"encoding/json"
	"net/http/httptest"
	"net/url"
	"testing"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

func get[T any](t *testing.T, serve func(*httptest.ResponseRecorder)) (value T) {
	t.Helper()
	w := httptest.NewRecorder()
	serve(w)
	if err := json.Unmarshal(w.Body.Bytes(), &value); err != nil {
		t.Fatalf("%v: %s", err, w.Body)
	}
	return value
}

func TestNode_UserTextStaysText(t *testing.T) {
	c := New(Config{Own: func() *gulmv1.StatusReply {
		return &gulmv1.StatusReply{Nodes: []*gulmv1.Node{{
			Name: "--yes", Fence: &gulmv1.Fence{Reason: "é \"a\\\" \u202egnp\n\x1b[2J"}, Sessions: []*gulmv1.Session{{Process: "\u2066x"}},
		}}}
	}})
	got := get[NodeDetail](t, func(w *httptest.ResponseRecorder) { c.node(w, httptest.NewRequest("GET", "/?name=--yes", nil)) })
	if got.Fence != `é "a\" \u202egnp \x1b[2J` || got.Programs[0].Process != `\u2066x` || got.Command[0] != "gulm_tool nodeinfo -- --yes" {
		t.Errorf("%+v", got)
	}
}

// TestFind_LinkHasTheRealLockspace although the page shows it escaped.
func TestFind_LinkHasTheRealLockspace(t *testing.T) {
	const space = "a/b &\u202e"
	c := New(Config{Find: func(string, int) []Name { return []Name{{Lockspace: space, Name: []byte("x")}} }})
	hit := get[Hits](t, func(w *httptest.ResponseRecorder) { c.find(w, httptest.NewRequest("GET", "/?q=x", nil)) }).Locks[0]
	query, err := url.ParseQuery("space=" + hit.Space)
	if err != nil || query.Get("space") != space || hit.Lockspace != `a/b &\u202e` {
		t.Errorf("%+v: %v", hit, err)
	}
}
