//go:build e2e

package console

import (
	"fmt"
	"syscall"
	"testing"
	"time"

	"lock_gulmd/cmd/proctest"
)

// holds fails the test unless an expression is true now.
func (b *browser) holds(expression string) {
	b.t.Helper()
	var ok bool
	if b.eval("Boolean("+expression+")", &ok); !ok {
		b.t.Errorf("false: %s", expression)
	}
}

func TestConsole_TellsHoldsAndStoppedJobsFromRunningOnes(t *testing.T) {
	c, b := startCluster(t, patient), openBrowser(t)
	c.run("gulm_tool run --lock cron --wait 0 --min-hold 10m -- true")
	b.visit(c.console("lk1"))
	b.redraws()
	b.has("#jobs", "0 jobs run", "cron jobs n1 has finished.* minimum hold")

	stopped := c.job("n2", "--lock backup")
	b.says("#jobs", `n2 runs .* sleep\[`)
	stopped.Signal(syscall.SIGSTOP)
	c.job("n3", "--lock backup")
	b.says("body", "n2 is stopped", "stopped process on n2")
	b.has("#jobs", "0 jobs run, 1 is stopped, 1 waits", "this process, or one that it has started")
	b.has("#situation h2", "^A stopped process")
	b.click("#jobs a", "backup")
	b.says("#detail", "Held by 1 job")
	b.has("#detail", `sleep\[\d+\]; user \w+`, "The last run is kept only")
	b.key("Escape", "")

	c.run("gulm_tool end-job cron")
	b.says("#jobs", "only its minimum hold was left")
	b.lacks("#jobs", "was killed")
}

func TestConsole_FindsWhatThePageShows(t *testing.T) {
	c, b := startCluster(t, patient), openBrowser(t)
	c.job("n1", "--lock ' lead'")
	c.job("n1", "--lock 'new\nline'")
	c.job("n2", "--lock web --lockspace front --announce 10.0.0.1:80")
	b.visit(c.console("lk1"))
	b.says("#jobs", "3 jobs run", "announces")
	for _, x := range [][2]string{
		{`" lead"`, `^" lead" jobs`},
		{`"new\nline"`, `^"new.nline" jobs`},
		{"front", "^web front"},
		{"yesterday", "has that name now.* The last run is kept only"},
		{"10.0.0.1", "^web front, announces 10.0.0.1:80"},
	} {
		b.search(x[0])
		b.key("Enter", "\r")
		b.redraws()
		b.has("#found", x[1])
	}

	var address string
	b.eval("location.href", &address)
	b.open("about:blank")
	b.await(`location.href === "about:blank"`)
	b.visit(address)
	b.has("#found", "^web front")
	b.eval(`document.querySelector("#query").focus()`, nil)
	b.key("Escape", "")
	b.holds(`location.search === ""`)
}

func TestPage_UnansweredRequestEndsTheGreenHeadline(t *testing.T) {
	proctest.Long(t)
	b := openBrowser(t)
	play(t, 10, calm).show(b)
	b.eval(`window.clock = Date.now(); Date.now = performance.now = () => clock; null`, nil)
	b.redraws()
	b.eval(`window.fetch = () => new Promise(() => { window.hangs = true; }); null`, nil)
	b.await("window.hangs")
	for _, headline := range []string{"^All is well", "^The state is unknown"} {
		b.eval(`clock += 2000; new Promise(done => setTimeout(done, 1100))`, nil)
		b.has("#situation h2", headline)
	}
}

func TestPage_PagerKeepsTheFocusOnTheScreen(t *testing.T) {
	proctest.Long(t)
	b := openBrowser(t)
	play(t, 1, func(s *stage) {
		var locks []string
		for i := range 101 {
			locks = append(locks, fmt.Sprint("vm", i))
		}
		s.startJobs("n1", "qemu", "jobs", locks...)
		time.Sleep(5 * time.Second)
	}).show(b)
	b.says("#jobs", "1 to 50 of 101")
	b.eval(`document.querySelector("#jobs [data-key=Next]").focus()`, nil)
	b.key("Enter", "\r")
	b.says("#jobs", "51 to 100 of 101")
	b.holds(`(e => e.matches("[data-key=Next]") && e.getBoundingClientRect().top >= 0 && e.getBoundingClientRect().top < innerHeight)(document.activeElement)`)
}

func TestPage_NamesTheStepsOfAFence(t *testing.T) {
	proctest.Long(t)
	b := openBrowser(t)
	play(t, 10, jobs).show(b)
	b.has("#situation", "the console and gulm_tool events")
	b.click("#nodes a", "n5")
	b.says("#detail", "Latest failure")
	b.has("#detail", `/\S+ (off|reboot): ok`)
}
