package service

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// queue answers as systemctl does. A job that is started out of order finishes at once.
type queue struct {
	jobs       map[string]job
	properties map[string]string
	// forced are the jobs that were queued out of order.
	forced []string
}

func (q *queue) systemctl(args ...string) (string, error) {
	var out []string
	units := args[slices.Index(args, "--")+1:]
	switch {
	case args[0] == "list-jobs":
		for unit, j := range q.jobs {
			out = append(out, fmt.Sprintf("7 %s %s", unit, j))
		}
	case args[0] == "show":
		for _, unit := range units {
			out = append(out, "Id="+unit+"\n"+q.properties[unit]+"\n")
		}
	case slices.Contains(args, "--job-mode=ignore-dependencies"):
		q.forced = append(q.forced, args[0]+" "+units[0])
		delete(q.jobs, units[0])
	}
	return strings.Join(out, "\n"), nil
}

func TestExpediteRestart(t *testing.T) {
	const usual = "InvocationID=mine\nActiveEnterTimestampMonotonic=5\nRestart=always\nRestartPreventExitStatus=2 3\nJob=7\n"
	for name, c := range map[string]struct {
		exit, property string
		jobs           map[string]job
		want           string
	}{
		"crash":                   {"killed KILL", "Job=", map[string]job{"db": stopRunning}, "watch d"},
		"failure":                 {"exited 1", "Job=", nil, "watch d"},
		"systemctl restart":       {"exited 0", "", map[string]job{"d": "restart running"}, "watch d"},
		"crash before its stop":   {"killed KILL", "", map[string]job{"d": stopWaiting}, "start d"},
		"crash during its start":  {"killed KILL", "", map[string]job{"d": "start running"}, "watch d"},
		"failed start":            {"exited 1", "", map[string]job{"d": "start running"}, "watch d"},
		"no watcher":              {"killed KILL", "Job=", nil, "start d"},
		"systemctl stop":          {"exited 0", "", map[string]job{"d": stopRunning}, ""},
		"shutdown":                {"killed KILL", "", map[string]job{"d": stopWaiting, "shutdown.target": startWaiting}, ""},
		"final exit status":       {"exited 3", "", nil, ""},
		"restarts switched off":   {"killed KILL", "Restart=no", nil, ""},
		"mounts still wait":       {"exited 0", "ActiveEnterTimestampMonotonic=0", map[string]job{"d": "restart running"}, ""},
		"command of another unit": {"killed KILL", "InvocationID=other", nil, ""},
	} {
		code, status, _ := strings.Cut(c.exit, " ")
		t.Setenv("EXIT_CODE", code)
		t.Setenv("EXIT_STATUS", status)
		t.Setenv("INVOCATION_ID", "mine")
		q := &queue{jobs: c.jobs, properties: map[string]string{"d": usual + c.property}}
		err := Manager(q.systemctl).expedite("d", func(unit string) error {
			if name == "no watcher" {
				return io.EOF
			}
			q.forced = append(q.forced, "watch "+unit)
			return nil
		})
		if got := strings.Join(q.forced, ", "); err != nil || got != c.want {
			t.Errorf("%s: %q, want %q: %v", name, got, c.want, err)
		}
	}
}

func TestWatchRestart(t *testing.T) {
	const usual = "InvocationID=old\nActiveState=activating\nJob=7\nBefore=db\nAfter=net\n"
	for name, c := range map[string]struct {
		jobs   map[string]job
		lasts  time.Duration
		forced bool
	}{
		"service stops":  {map[string]job{"d": "restart waiting", "db": stopRunning}, watchPeriod, true},
		"network starts": {map[string]job{"d": startWaiting, "net": "start running"}, watchPeriod, true},
		"slow restart":   {map[string]job{"d": startWaiting, "db": "restart running"}, 2 * orderGrace, true},
		"quick restart":  {map[string]job{"d": startWaiting, "db": "restart running"}, orderGrace / 2, false},
		"service waits":  {map[string]job{"d": startWaiting, "db": startWaiting}, time.Second, false},
		"unrelated stop": {map[string]job{"d": startWaiting, "other": stopRunning}, time.Second, false},
		"already starts": {map[string]job{"d": "start running", "db": stopRunning}, time.Second, false},
		"shutdown":       {map[string]job{"d": stopWaiting, "db": stopRunning, "shutdown.target": startWaiting}, time.Second, false},
	} {
		for _, end := range []string{"InvocationID=new", "ActiveState=inactive\nJob="} {
			synctest.Test(t, func(t *testing.T) {
				q := &queue{jobs: maps.Clone(c.jobs), properties: map[string]string{"d": usual}}
				began := time.Now()
				err := Manager(func(args ...string) (string, error) {
					if time.Since(began) > c.lasts {
						q.properties["d"] = usual + end
					}
					return q.systemctl(args...)
				}).WatchRestart("d", "old")
				if err != nil || (q.forced != nil) != c.forced {
					t.Errorf("%s: forced %q: %v", name, q.forced, err)
				}
			})
		}
	}
}

func TestPermitLogins(t *testing.T) {
	const sessions, getty = "systemd-user-sessions.service", "getty@tty1.service"
	order := map[string]string{
		"home.mount":       "After=remote-fs-pre.target",
		"rc-local.service": "After=lock_gulmd.service",
		sessions:           `After=remote-fs.target home.mount "local\\x2ddisk.mount"`,
		getty:              "After=rc-local.service " + sessions,
	}
	const both = "start " + sessions + ", start " + getty
	for name, c := range map[string]struct {
		others string
		lasts  time.Duration
		want   string
	}{
		"no quorum":              {"gulm_noded.service remote-fs-pre.target remote-fs.target", time.Hour, both},
		"a mount waits":          {"home.mount remote-fs.target", time.Hour, both},
		"a script needs locks":   {"lock_gulmd.service rc-local.service remote-fs.target", time.Hour, both},
		"ordinary boot":          {"gulm_noded.service remote-fs.target", loginDelay - time.Second, ""},
		"another reason to wait": {`remote-fs.target local\x2ddisk.mount`, time.Hour, ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			q := &queue{jobs: map[string]job{}, properties: order}
			for _, unit := range append(strings.Fields(c.others), sessions, getty) {
				q.jobs[unit] = startWaiting
			}
			began := time.Now()
			err := Manager(func(args ...string) (string, error) {
				if time.Since(began) > c.lasts {
					clear(q.jobs)
				}
				return q.systemctl(args...)
			}).PermitLogins(io.Discard)
			if got := strings.Join(q.forced, ", "); err != nil || got != c.want {
				t.Errorf("%s: %q, want %q: %v", name, got, c.want, err)
			}
		})
	}
}
