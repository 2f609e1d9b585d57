package systemd

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"lock_gulmd/cmd/internal/line"
	"lock_gulmd/proto/text"
)

// starters are the properties that name what can start a unit. systemd knows only those of the units that it has loaded.
var starters = []string{"TriggeredBy", "WantedBy", "RequiredBy", "BoundBy", "UpheldBy", "OnFailureOf", "OnSuccessOf", "BusName"}

var (
	commands  = []string{"ExecCondition", "ExecStartPre", "ExecStart", "ExecStartPost", "ExecStop", "ExecStopPost"}
	takesLock = regexp.MustCompile(`\bgulm_(tool\s+)?run\b`)
	// early matches what a shutdown stops only after the template, which waits for its service.
	early = regexp.MustCompile(`(^| )((sysinit|basic|network(-pre|-online)?|(local|remote)-fs(-pre)?)\.target|gulm_noded\.service)( |$)`)
)

// CheckMachine returns a *line.Failure unless Show proves something about the units that a process starts.
func CheckMachine(pid int) error {
	own, err := os.Readlink("/proc/self/ns/pid")
	if its, _ := os.Readlink(fmt.Sprintf("/proc/%d/ns/pid", pid)); err != nil || its != own {
		return reject("use gulm_run inside the unit", "--unit cannot be used in a container, since the node daemon would ask another systemd")
	}
	if _, err := os.Stat(filepath.Join(cgroupRoot, "cgroup.controllers")); err != nil {
		return reject("boot with systemd.unified_cgroup_hierarchy=1", "--unit needs the unified cgroup hierarchy: %v", err)
	}
	return nil
}

// Check returns a *line.Failure if the unit could work without its lock, or keeps it without working. isLocked says that this machine has that.
func (s State) Check(isLocked bool) error {
	u, name, p := s.unit, text.ShellWord(string(s.unit)), s.properties
	switch _, isOver := s.Remains(); {
	case !isLocked && !isOver:
		return reject("on all hosts without the lock, run systemctl disable --now "+name, "%s runs without its lock", u)
	case isLocked && isOver && !s.IsCleanedUp():
		return reject("remove its mounts and addresses there; then systemctl reset-failed "+name+" releases the lock",
			"%s keeps its lock, since its ExecStopPost= is not known to have succeeded", u)
	case p["LoadState"] != "loaded":
		return reject("name a service that systemd can start", "%s cannot be started: it is %s", u, p["LoadState"])
	case p["Id"] != string(u): // hosts that use two names would take two locks
		return reject("use that name on all hosts", "%s is another name of %s", u, p["Id"])
	case p["ConsistsOf"] != "":
		return reject("name the unit that does the work, such as the instance postgresql@15-main",
			"the lock of %s would not cover the units that are PartOf= it: %s", u, p["ConsistsOf"])
	case strings.HasPrefix(p["UnitFileState"], "enabled"):
		return reject("on all hosts, run systemctl disable "+name, "%s is enabled, so a boot would start it without its lock", u)
	case p["CanStop"] != "yes":
		return reject("remove RefuseManualStop= from it", "%s cannot be stopped", u)
	case early.MatchString(p["Before"]):
		return reject("remove that from its Before=", "%s would block a shutdown: it stops only after %s", u, strings.TrimSpace(early.FindString(p["Before"])))
	}
	for _, property := range starters {
		if p[property] != "" {
			return reject("remove that dependency, or mask the other unit", "%s can be started without its lock: %s=%s", u, property, p[property])
		}
	}
	for _, property := range commands {
		if takesLock.MatchString(p[property]) {
			return reject("stop it on all hosts, and let it run its command directly", "%s takes a lock itself, in %s=", u, property)
		}
	}
	return nil
}

func reject(advice, format string, args ...any) error {
	return &line.Failure{Status: line.StatusFailed, Reason: fmt.Sprintf(format, args...), Advice: advice}
}
