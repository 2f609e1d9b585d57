package locks

import (
	"fmt"
	"io"

	"lock_gulmd/cmd/internal/tool"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// printDeadlocks prints the deadlocks of the cluster; it prints nothing if there is none.
func printDeadlocks(w io.Writer, deadlocks []*gulmv1.Deadlock, more bool) error {
	for _, d := range deadlocks {
		end := "every request opted out of being cancelled: cancel one, or make its holder release the lock"
		if d.GetNode() != "" {
			end = fmt.Sprintf("the request %s/%d/%d is about to be denied", tool.Line(d.GetNode()), d.GetSession(), d.GetLock())
		}
		if _, err := fmt.Fprintf(w, "\nDEADLOCK: %s; %s\n", tool.Line(d.GetText()), end); err != nil {
			return err
		}
	}
	if more {
		_, err := fmt.Fprintln(w, "\nThere may be more deadlocks: too many requests wait to check them all.")
		return err
	}
	return nil
}

// deadlockJSON is one deadlock. Node, session and lock are the request that is about to
// be denied; node is empty if every request opted out.
type deadlockJSON struct {
	Text    string `json:"text"`
	Node    string `json:"node"`
	Session uint64 `json:"session"`
	Lock    uint64 `json:"lock"`
}

func deadlocksToJSON(deadlocks []*gulmv1.Deadlock) (out []deadlockJSON) {
	for _, d := range deadlocks {
		out = append(out, deadlockJSON{d.GetText(), d.GetNode(), d.GetSession(), d.GetLock()})
	}
	return out
}
