package soak

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"slices"
	"strings"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

const (
	// recoveryLimit is how soon after a fault the cluster must work again. It covers an expiry, a fence, a boot
	// and fence_settle_time, and is far below fence_start_delay.
	recoveryLimit = time.Minute
	pollPeriod    = 200 * time.Millisecond
)

// await calls check until it returns nil, for at most limit.
func (s *soak) await(ctx context.Context, limit time.Duration, what string, check func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	return s.Wait(ctx, what, func(ctx context.Context) error {
		err := check(ctx)
		if err != nil {
			_ = sleep(ctx, pollPeriod) // each status request is a TLS handshake
		}
		return err
	})
}

// awaitRecovery is the liveness check. Once it has passed, no machine has an excuse for a fence.
func (s *soak) awaitRecovery(ctx context.Context) error {
	var since int64 // the size of the shared disk when the cluster was last seen unhealthy
	report := time.Tick(10 * time.Second)
	err := s.await(ctx, recoveryLimit+s.extraTime, "the cluster to recover", func(ctx context.Context) error {
		err := s.checkCluster(ctx)
		if err == nil && since > 0 {
			err = s.checkProgress(since, s.writers)
		} else {
			var sizeErr error
			since, sizeErr = s.sharedSize()
			err = cmp.Or(err, sizeErr, errors.New("no grant was seen yet"))
		}
		select {
		case <-report:
			s.logf("  recovering: %v", err)
		default:
		}
		return err
	})
	if err != nil {
		return err
	}
	for _, m := range s.machines {
		if m != s.away || m.isNode() {
			m.excuse(false)
		}
	}
	s.logLoss.Store(false)
	s.extraTime = 0
	return nil
}

// checkCluster returns an error unless all machines are up, and the master reports a healthy cluster.
func (s *soak) checkCluster(ctx context.Context) error {
	var down []error
	for _, m := range s.members() {
		down = append(down, m.checkUp())
	}
	status, err := s.MasterStatus(ctx)
	if err == nil {
		err = checkStatus(status, s.voters())
	}
	if err == nil && s.away == nil {
		err = s.Ready(ctx)
	}
	return errors.Join(errors.Join(down...), err)
}

// checkStatus returns an error unless a master grants locks, counts the votes of voters, and has no fence to do.
func checkStatus(status *gulmv1.StatusReply, voters []string) error {
	var problems []string
	for _, name := range voters {
		if !slices.ContainsFunc(status.GetServers(), func(s *gulmv1.ServerStatus) bool {
			return s.GetName() == name && s.GetReachable() && !s.GetNoVote()
		}) {
			problems = append(problems, name+" does not vote")
		}
	}
	for _, fence := range status.GetPendingFences() {
		problems = append(problems, "the fence of "+fence.GetNode()+" is pending")
	}
	if status.GetInDoubt() {
		problems = append(problems, "committed entries may be lost")
	}
	if len(problems) > 0 {
		return fmt.Errorf("%s; the master %s waits for %q", strings.Join(problems, ", "), status.GetServer(), status.GetWaitingFor())
	}
	return nil
}

func (s *soak) sharedSize() (int64, error) {
	info, err := os.Stat(s.Path(sharedFile))
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}

// checkProgress returns an error unless each of the writers has got a lock since the shared disk had that size.
func (s *soak) checkProgress(since int64, writers []string) error {
	disk, err := os.Open(s.Path(sharedFile))
	if err != nil {
		return err
	}
	defer func() { _ = disk.Close() }()
	return checkWriters(io.NewSectionReader(disk, since, math.MaxInt64-since), writers)
}

// checkWriters returns an error unless each of the services has begun a write. The first line may be a part of one.
func checkWriters(disk io.Reader, services []string) error {
	text, err := io.ReadAll(disk)
	if err != nil {
		return err
	}
	_, lines, _ := strings.Cut(string(text), "\n")
	waiting := slices.Clone(services)
	err = readRecords(strings.NewReader(lines), func(r record) error {
		waiting = slices.DeleteFunc(waiting, func(name string) bool { return r.phase == "begin" && name == serviceOf(r.writer) })
		return nil
	})
	if err == nil && len(waiting) > 0 {
		err = fmt.Errorf("no lock is granted to %s", strings.Join(waiting, ", "))
	}
	return err
}

// inDoubt reports whether a master is recovering from a possible loss of log entries.
func (s *soak) inDoubt(ctx context.Context) bool {
	return slices.ContainsFunc(serverNames, func(name string) bool {
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		status, _ := s.machines[name].Status(ctx) // one that does not answer is no such master
		return status.GetInDoubt()
	})
}
