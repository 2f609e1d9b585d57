//go:build e2e

package fence

import (
	"context"
	"errors"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// sbdTools stands in for the sbd binary: a disk is a file with the message in n1's slot, and DISK.watched says that
// n1's sbd reads it. Like the real one, ping exits with 0 without an answer, and at once if it cannot write (DISK.readonly).
const sbdTools = `disk=$2; shift 2
[ -e $disk ] || { echo "== disk $disk unreadable!" >&2; exit 1; }
case $1 in
dump) printf 'Timeout (watchdog) : 60\nTimeout (msgwait)  : 120\n' ;;
list) printf '0\tn0\tclear\t\n1\tn1\t%s\t\n' $(cat $disk) ;;
ping) [ ! -e $disk.readonly ] || exit 0
	echo ping >>$dir/writes; echo test >$disk; [ ! -e $disk.watched ] || { sleep 1; echo clear >$disk; } ;;
message) echo $3 >>$dir/writes; echo $3 >$disk ;;
esac`

// sbdBench returns a bench and a step with one disk for each of watched.
func sbdBench(t *testing.T, watched ...bool) (*bench, Step) {
	b := newBench(t)
	b.agent("sbd", sbdTools)
	b.agent(SBDAgent, withParams(`<parameter name="plug" required="1"/>`, "reboot", "list")+
		`[ "$action" = list ] || { ! grep -q test $dir/a && echo agent >>$dir/writes && echo reset >$dir/a; }`)
	b.write("writes", "")
	var disks []string
	for i, w := range watched {
		name := string(rune('a' + i))
		b.write(name, "clear\n")
		if w {
			b.write(name+".watched", "")
		}
		disks = append(disks, b.dir+"/"+name)
	}
	s := step("disk", SBDAgent, "devices", strings.Join(disks, ", "), "plug", "n1")
	s.Timeout = time.Minute
	return b, s
}

func (b *bench) wantWrites(want string) {
	b.t.Helper()
	if got := strings.Join(strings.Fields(b.read("writes")), " "); got != want {
		b.t.Errorf("writes to the slot: %q, want %q", got, want)
	}
}

func TestRehearseSBD_NeedsAnAnswerOnMostDisks(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		watched  []bool
		want     Power
		answered bool
	}{
		"answers":      {[]bool{true}, PowerOn, true},
		"stopped":      {[]bool{false}, PowerNone, false},
		"one of two":   {[]bool{true, false}, PowerNone, false},
		"two of three": {[]bool{true, false, true}, PowerNone, true},
		"no disk":      {nil, PowerNone, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b, s := sbdBench(t, tt.watched...)
			if x := b.rehearse(Plan{LoggedIn: true}, s); x.Power != tt.want || x.Answered != tt.answered {
				t.Errorf("%+v", x)
			}
		})
	}
}

func TestRehearseSBD_Alarms(t *testing.T) {
	t.Parallel()
	for says, change := range map[string]func(*bench, *Step){
		"not longer than msgwait, 2m0s": func(_ *bench, s *Step) { s.Timeout, s.FixedTimeout = 2*time.Minute, true },
		"shows no msgwait":              func(b *bench, _ *Step) { b.agent("sbd", strings.Replace(sbdTools, "msgwait", "loop", 1)) },
		"has no slot N1":                func(_ *bench, s *Step) { s.Params[2].Value = "N1" },
		"set plug":                      func(_ *bench, s *Step) { s.Params = s.Params[:2] },
		"unreadable":                    func(b *bench, _ *Step) { _ = os.Remove(b.dir + "/a") },
		"broken":                        func(b *bench, _ *Step) { b.agent(SBDAgent, withParams("", "reboot", "list")+"echo broken; exit 1") },
	} {
		t.Run("", func(t *testing.T) { // a name would be in the path of the disk, and so in the reason
			t.Parallel()
			b, s := sbdBench(t, true)
			change(b, &s)
			if x := b.rehearse(Plan{LoggedIn: true}, s); x.Power != PowerNone || !strings.Contains(x.Reason, says) {
				t.Errorf("%s: %s, want %q", x.Power, x.Reason, says)
			}
		})
	}
}

// The duration of the ping decides. In a bubble no time passes while a process runs, however slow the machine is.
func TestRehearseSBD_UnwrittenPingIsNoAnswer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b, s := sbdBench(t, true)
		b.write("a.readonly", "")
		if x := b.rehearse(Plan{LoggedIn: true}, s); x.Power != PowerNone || x.Answered || !strings.Contains(x.Reason, "can write to the disk") {
			t.Errorf("%+v", x)
		}
	})
}

func TestRehearseSBD_NeverErasesAMessage(t *testing.T) {
	t.Parallel()
	b, s := sbdBench(t, true)
	if x := b.rehearse(Plan{}, s); x.Power != PowerUntested {
		t.Errorf("logged out: %+v", x)
	}
	for name, may := range map[string]func(context.Context) (Permit, error){
		"deposed": func(context.Context) (Permit, error) { return Permit{}, errors.New("not the master") },
		"stalled": func(context.Context) (Permit, error) { return PermitFor(-time.Millisecond), nil },
		"reset":   func(context.Context) (Permit, error) { b.write("a", "reset"); return Permit{}, nil },
	} {
		b.write("a", "clear")
		if x := b.rehearse(Plan{LoggedIn: true, MayPing: may}, s); x.Power != PowerNone || x.Answered {
			t.Errorf("%s: %+v", name, x)
		}
	}
	b.wantWrites("")
}

func TestFenceSBD_CountsOnlyAfterAnAnswer(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		trust   Trust
		watched bool
		slot    string
		writes  string
	}{
		"answered before":       {TrustSeen, false, "clear", "agent"},
		"answers now":           {TrustUnknown, true, "clear", "ping agent"},
		"never answers":         {TrustUnknown, false, "clear", "ping"},
		"another fence's reset": {TrustUnknown, true, "reset", ""},
		"unanswered ping":       {TrustSeen, false, "test", "reset agent"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b, s := sbdBench(t, tt.watched)
			b.write("a", tt.slot)
			answered := false
			trust := map[Outlet]Trust{s.Outlet(): tt.trust} // that of the configuration, which a rehearsal reports
			b.hooks = Hooks{
				Trust: func(o Outlet) Trust { return trust[o] },
				Seen:  func(x Sighting) { answered = x.Answered && x.Outlet == s.Outlet() },
			}
			err := b.fence(t.Context(), method("pill", s))
			b.wantWrites(tt.writes)
			if (err == nil) != strings.HasSuffix(tt.writes, "agent") || answered != (tt.writes == "ping agent") {
				t.Errorf("answered %v, error %v", answered, err)
			}
			if err == nil && !strings.Contains(b.log.String(), "action=reboot limit=2m30s") {
				t.Errorf("the timeout does not cover msgwait:\n%s", b.log)
			}
		})
	}
}

func TestFenceSBD_CountsOnlyAMessageThatWasSeen(t *testing.T) {
	t.Parallel()
	// shown waits until a read of disk a has begun and ended.
	const shown = `; : >$dir/a.reads; until [ $(wc -l <$dir/a.reads) -ge 2 ]; do sleep 0.1; done; `
	for name, tt := range map[string]struct{ agent, says string }{
		"two of three":   {"echo reset | tee $dir/a >$dir/b", ""},
		"quick reboot":   {"echo reset | tee $dir/a >$dir/b" + shown + "echo clear >$dir/a", ""},
		"not written":    {":", "seen on 0 of 3 disks"},
		"one of three":   {"echo reset >$dir/a", "seen on 1 of 3 disks"},
		"pinged between": {"echo reset | tee $dir/b >$dir/c; echo test >$dir/a" + shown + "echo clear >$dir/a", "has pinged"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b, s := sbdBench(t, true, true, true)
			b.agent("sbd", "echo >>$2.reads\n"+sbdTools)
			b.agent(SBDAgent, withParams("", "reboot")+tt.agent)
			err := b.fence(t.Context(), method("pill", s))
			if (err == nil) != (tt.says == "") || err != nil && !strings.Contains(err.Error(), tt.says) {
				t.Errorf("error %v, want %q", err, tt.says)
			}
		})
	}
}

func TestFenceSBD_OutwaitsAFormerMastersPing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b, s := sbdBench(t, true)
		plan := Plan{Node: "n1", Methods: []Method{method("pill", s)}, PingsEnd: time.Now().Add(time.Second)}
		err := b.runner.Fence(t.Context(), plan, Hooks{Begin: func(context.Context, Attempt) (Permit, error) {
			if early := time.Until(plan.PingsEnd); early > 0 {
				t.Errorf("the message is written %v too early", early)
			}
			return Permit{}, nil
		}})
		if err != nil {
			t.Error(err)
		}
		b.wantWrites("agent")
	})
}
