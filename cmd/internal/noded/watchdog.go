package noded

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"

	"lock_gulmd/client"
	nodelogin "lock_gulmd/client/machine"
	"lock_gulmd/cmd/internal/noded/programs"
	"lock_gulmd/cmd/internal/settings"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/timing"
)

func (s *Settings) watchdog() nodelogin.Watchdog {
	return nodelogin.Watchdog{Path: s.Watchdog, Timeout: s.WatchdogTimeout}
}

// checkWatchdog notes the faults of the watchdog for --check, and writes its warnings. It does not open the device, which would arm it.
func (s *Settings) checkWatchdog(l *settings.Loader, w io.Writer) {
	warn := func(format string, args ...any) { fmt.Fprintf(w, "gulm_noded: warning: "+format+"\n", args...) }
	if text := s.noProofWarning(); text != "" {
		warn("%s", text)
	}
	if s.Watchdog == "" {
		if s.WatchdogFeedIdle {
			warn("watchdog_feed_idle has no effect without watchdog")
		}
		return
	}
	info, err := s.watchdog().Inspect()
	if errors.Is(err, fs.ErrNotExist) {
		l.Add(settings.Mistake, "watchdog: %v; the daemon exits without it, so load its driver or correct watchdog in gulm_noded.toml", err)
		return
	}
	if err != nil {
		l.Add(settings.Mistake, "watchdog %s will not be armed, so fence_watchdog cannot fence this node: %v", s.Watchdog, err)
		return
	}
	if info.Warning != "" {
		warn("watchdog %s: %s", s.Watchdog, info.Warning)
	}
	if len(s.Servers) == 1 {
		when := "even if it holds no lock (see watchdog_feed_idle)"
		if s.WatchdogFeedIdle {
			when = "if it has a logged-in application or a mounted file system"
		}
		warn("servers names one lock server: if it is the only one, stopping it resets this machine after at most %v (with the default expiry time), %s",
			timing.LostSilence(timing.DefaultExpiry)+info.ResetWithin, when)
	}
}

// holds reports whether an application or the kernel may have been granted something. An application counts from before it learns its
// session until the servers have ended that.
func (d *nodeDaemon) holds() bool {
	hasSession := func(r *programs.Record) bool { return d.programs.Session(r) != 0 }
	return slices.ContainsFunc(d.programs.List(), hasSession) || d.leftHolding || d.dlm != nil && d.dlm.Holds()
}

// checkAdmission holds the login of an application back that would get this idle machine reset.
func (f *forwarder) checkAdmission() error {
	if f.feedsIdle && f.node.State() != client.StateSafe {
		return gulmerr.New(gulmerr.ErrUnavailable, "node daemon has no answer from the lock servers")
	}
	return nil
}
