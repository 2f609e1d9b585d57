//go:build e2e

package console

import (
	"fmt"
	"testing"
)

func TestConsole_KeepsTheReadersPlace(t *testing.T) {
	c, b := startCluster(t, patient), openBrowser(t)
	for i := range 30 {
		c.job("n1", fmt.Sprint("--lock vm", i))
	}
	for _, width := range []int{1280, 390} {
		b.view(width, "light")
		b.open("about:blank")
		b.await(`location.href === "about:blank"`)
		b.visit(c.console("lk1"))
		b.says("#jobs", "30 jobs run")

		// Redraws leave the scroll position, the focus and a selection alone.
		b.eval(`document.querySelector("#nodes a").focus(); scrollTo(0, 0); getSelection().selectAllChildren(document.querySelector("#jobs small"))`, nil)
		b.redraws()
		b.await(`scrollY === 0 && document.activeElement.matches("#nodes a") && getSelection().toString() === "jobs"`)

		// So does a reload, with what is open.
		b.click("#hour summary", "elected")
		b.click("#nodes a", "n1")
		b.says("#detail", "30 jobs")
		var top float64
		b.eval(`document.querySelector("#detail").scrollTop = 300; scrollY`, &top)
		b.reload()
		b.says("#detail", "30 jobs")
		inPanel := `document.querySelector("#detail").scrollTop === 300`
		onPage := fmt.Sprintf(`Math.abs(scrollY - %v) < 40 && scrollY > 500 && document.querySelector("#hour details").open`, top)
		b.await(inPanel + " && " + onPage)

		// Back leads to the panel before.
		b.eval(`document.querySelectorAll("#detail a")[9].click()`, nil)
		b.says("#detail", "Held by 1 job")
		b.eval(`setTimeout(() => history.back())`, nil)
		b.says("#detail", "30 jobs")
		b.await(inPanel + ` && document.activeElement === document.querySelectorAll("#detail a")[9]`)

		// Close leaves all panels, and no step behind.
		b.key("Enter", "\r")
		b.says("#detail", "Held by 1 job")
		b.click("#detail button", "Close")
		b.await(`location.hash === "" && document.activeElement.matches("#nodes a") && ` + onPage)
		b.eval(`setTimeout(() => history.back())`, nil)
		b.await(`location.href === "about:blank"`)
		b.eval(`setTimeout(() => history.forward())`, nil)
		b.await(onPage)
	}
}
