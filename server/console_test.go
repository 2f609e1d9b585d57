package server_test

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/internal/console"
)

// TestConsole_KeepsTheNodesWhenTheMasterDies: until they notice, the standbys ask each other only briefly.
func TestConsole_KeepsTheNodesWhenTheMasterDies(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		w.boot("n1")
		time.Sleep(time.Second)
		master := w.Master()
		w.KillServer(master)
		for _, standby := range w.others(master) {
			if p := w.Server(standby).Picture(t.Context()); p.Census.ByState["logged in"] != 1 {
				t.Errorf("%s shows the nodes %+v, as %s knows them", standby, p.Nodes, p.View)
			}
		}
	})
}

func TestConsole_FindsFilesWithByteRanges(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		holder, waiter := w.boot("n1"), w.boot("n2")
		r := client.Range{Owner: 1, End: 9, Kind: client.RangeWrite}
		if _, err := holder.RangeLock(t.Context(), "mailbox", r); err != nil {
			t.Fatal(err)
		}
		go func() { _, _ = waiter.RangeLock(t.Context(), "mailbox", r) }() // it ends with the test
		time.Sleep(time.Second)

		isTheFile := func(hits []console.Hit) bool { return len(hits) == 1 && hits[0].Lock == "mailbox" }
		for _, node := range []string{"n1", "n2"} {
			page := httptest.NewRecorder()
			w.Server(w.Master()).Pages().ServeHTTP(page, httptest.NewRequest(http.MethodGet, "http://localhost/console/state?q=mail&panel=node/"+node, nil))
			var a console.Answer
			if err := json.Unmarshal(page.Body.Bytes(), &a); err != nil {
				t.Fatalf("%v: %s", err, page.Body)
			}
			if !isTheFile(a.Found.Hits) || !isTheFile(a.Node.Others) {
				t.Errorf("the search finds %+v, and %s has %+v", a.Found.Hits, node, a.Node.Others)
			}
		}
	})
}
