package soak

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
)

const (
	// timelineFile has the output of the run.
	timelineFile = "timeline.log"
	// excerptLines is how many lines of the daemons' logs are printed for a violation.
	excerptLines = 50
)

// routineLine matches what the daemons log for each job.
var routineLine = regexp.MustCompile(`msg="node logged out"|msg="node logged in".* process=sh\b`)

// incident is the newest fault of the cluster, to which a violation is attributed.
type incident struct {
	mu   sync.Mutex
	name string
	// offsets has the sizes of the daemons' logs when it began, by service.
	offsets map[string]int64
	// printed is set once its logs were printed. Further violations mostly follow from the first.
	printed bool
	// violations are those after which the run has continued, of all incidents.
	violations []error
}

// daemons returns the lock servers and node daemons of all machines.
func (s *soak) daemons() (all []*managedService) {
	for _, m := range s.machines {
		for _, v := range m.services {
			if v.log != nil {
				all = append(all, v)
			}
		}
	}
	return all
}

func (s *soak) beginIncident(name string) {
	s.incident.mu.Lock()
	defer s.incident.mu.Unlock()
	s.incident.name, s.incident.offsets, s.incident.printed = name, map[string]int64{}, false
	for _, v := range s.daemons() {
		if info, err := v.log.file.Stat(); err == nil {
			s.incident.offsets[v.name()] = info.Size()
		}
	}
}

// violated reports a violation that the cluster can recover from. It ends the run, except with --keep-going.
func (s *soak) violated(err error) {
	if err == nil || !s.keepGoing {
		s.fail(err)
		return
	}
	err = s.explain(err)
	s.incident.mu.Lock()
	defer s.incident.mu.Unlock()
	s.incident.violations = append(s.incident.violations, err)
}

// explain prints a violation with what the daemons have logged during the incident, and returns it with that context.
func (s *soak) explain(violation error) error {
	s.incident.mu.Lock()
	defer s.incident.mu.Unlock()
	logs := map[string]string{}
	for _, v := range s.daemons() {
		text, _ := os.ReadFile(s.LogPath(v.name())) // the violation matters more
		logs[v.name()] = string(text[min(s.incident.offsets[v.name()], int64(len(text))):])
	}
	lines := mergeLogs(logs)
	path := s.Path(fmt.Sprintf("violation-%d.log", len(s.incident.violations)+1))
	if err := os.WriteFile(path, []byte(strings.Join(lines, "")), 0o600); err != nil {
		s.logf("%v", err)
	}
	violation = fmt.Errorf("%s: %w; see %s", s.incident.name, violation, path)
	s.logf("VIOLATION in %v", violation)
	if !s.incident.printed {
		s.incident.printed = true
		lines = slices.DeleteFunc(lines, routineLine.MatchString)
		_, _ = fmt.Fprint(s.out, strings.Join(lines[max(0, len(lines)-excerptLines):], ""))
	}
	return violation
}

// mergeLogs returns the lines of all logs in the order of their times, each with the name of its log. A line without a
// time, as of a panic, stays behind the one before it.
func mergeLogs(logs map[string]string) (lines []string) {
	for name, text := range logs {
		at := ""
		for line := range strings.Lines(text) {
			if rest, ok := strings.CutPrefix(line, "time="); ok {
				at, line, _ = strings.Cut(rest, " ")
			}
			lines = append(lines, fmt.Sprintf("    %s %-10s | %s\n", at, name, strings.TrimRight(line, "\n")))
		}
	}
	slices.SortStableFunc(lines, func(a, b string) int { return strings.Compare(a[:strings.Index(a, "|")], b[:strings.Index(b, "|")]) })
	return lines
}

// checkLosses returns an error if the text from lostFile names an application.
func checkLosses(lost string) error {
	if lost == "" {
		return nil
	}
	return fmt.Errorf("applications were cancelled by a fault that should be harmless: %s", strings.ReplaceAll(strings.TrimSpace(lost), "\n", ", "))
}
