package member

import "testing"

// TestSameMachine: a reboot of one machine is told apart from another machine with the same
// name only by hardware that both sides know.
func TestSameMachine(t *testing.T) {
	for name, c := range map[string]struct {
		a, b        string
		same, other bool
	}{
		"nothing is known":                   {"", "", false, false},
		"one side knows nothing":             {"uuid=1 mac=a", "", false, false},
		"different things are known":         {"uuid=1", "mac=a", false, false},
		"UUID":                               {"uuid=1", "uuid=1", true, false},
		"other UUID":                         {"uuid=1", "uuid=2", false, true},
		"UUID and one of two adapters":       {"uuid=1 mac=a mac=b", "uuid=1 mac=b mac=c", true, false},
		"adapters only, in another order":    {"mac=a mac=b", "mac=b mac=a", true, false},
		"other adapters":                     {"mac=a mac=b", "mac=c", false, true},
		"boards with one UUID":               {"uuid=1 mac=a", "uuid=1 mac=b", false, false},
		"adapters moved to another board":    {"uuid=1 mac=a", "uuid=2 mac=a", false, false},
		"UUID that root alone can read":      {"mac=a", "uuid=1 mac=a", true, false},
		"name":                               {"name=x", "name=x", true, false},
		"other name":                         {"name=x", "name=y", false, true},
		"name on one side, UUID on other":    {"name=x", "uuid=1 mac=a", false, false},
		"parts of a kind without a rule":     {"id=1", "id=1", false, false},
		"a machine ID proves nothing":        {"machine-id=1", "machine-id=1", false, false},
		"the beginning of a part is no part": {"uuid=1", "uuid=12", false, true},
	} {
		for _, pair := range [][2]string{{c.a, c.b}, {c.b, c.a}} {
			if same := SameMachine(pair[0], pair[1]); same != c.same {
				t.Errorf("%s: %q and %q are the same machine: %v", name, pair[0], pair[1], same)
			}
			if other := OtherMachine(pair[0], pair[1]); other != c.other {
				t.Errorf("%s: %q and %q are two machines: %v", name, pair[0], pair[1], other)
			}
		}
	}
}

// TestLogin_HardwareOfAllSessions: an incarnation is described by what any of its sessions
// could read.
func TestLogin_HardwareOfAllSessions(t *testing.T) {
	var r Registry
	for i, hardware := range []string{"mac=a", "", "uuid=1 mac=a mac=b"} {
		r.Login(LoginRequest{Node: "n", BootID: "b", LoginID: LoginID{byte(i + 1)}, Hardware: hardware}, 1, 1, 0)
	}
	if n, _ := r.Node("n"); n.Hardware != "mac=a uuid=1" {
		t.Errorf("hardware %q", n.Hardware)
	}
}
