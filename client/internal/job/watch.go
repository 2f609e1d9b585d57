package job

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"google.golang.org/grpc"

	"lock_gulmd/client/internal/route"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/timing"
)

// Watch reports each answer of the master about the leader of an election, on one stream after the other, until ctx ends or an error is
// final. It needs no session.
func Watch(ctx context.Context, cfg *route.Config, lockspace, name string, report func(Sighting)) error {
	f := &follower{lockspace: lockspace, name: name, report: report}
	servers, waits := route.New(cfg), route.NewWaitLog(cfg, "watch leader")
	r, pause := route.Route{}, route.Pauses{Min: cfg.PauseMin, Max: cfg.PauseMax}
	limited := route.Pauses{Min: cfg.PauseMin, Max: max(cfg.PauseMax, longestLimitPause)}
	for {
		before := f.answers
		err := f.attempt(ctx, servers, &r, cfg.CallLimit)
		if f.answers > before {
			r.Timeouts, r.Redirects, waits = 0, 0, route.NewWaitLog(cfg, "watch leader")
			pause.Reset()
			limited.Reset()
		}
		if !errors.Is(err, gulmerr.ErrLimit) && !route.IsTemporary(err) {
			return err
		}
		if ctx.Err() == nil {
			waits.Report(err)
		}
		next := &pause
		if errors.Is(err, gulmerr.ErrLimit) {
			next = &limited
		}
		if !r.Redirected && !next.Wait(ctx) || ctx.Err() != nil {
			return context.Cause(ctx)
		}
	}
}

// follower asks the master for the leader, without a session.
type follower struct {
	lockspace, name string
	report          func(Sighting)
	// answers counts the replies of all streams.
	answers int
}

// longestLimitPause bounds the pause of a follower that a limit rejects. Thousands may be beyond it, and each attempt is a connection.
const longestLimitPause = 30 * time.Second

var errSilentMaster = gulmerr.New(gulmerr.ErrUnavailable, "the master does not answer")

// attempt follows on one connection until that fails. limit is the usual time for the first answer.
func (f *follower) attempt(ctx context.Context, servers *route.Locator, r *route.Route, limit time.Duration) error {
	search := servers.NewSearch()
	defer search.Reset()
	link, err := search.Choose(ctx, r)
	if err != nil {
		return err
	}
	search.Suspend()
	err = f.follow(ctx, link.Conn, r.Stretch(limit)+link.Took)
	if f.answers > 0 { // the search for the master at the start is no news
		f.report(Sighting{Leader: Leader{Unsure: true}})
	}
	if errors.Is(err, errSilentMaster) {
		r.Timeouts++
	}
	search.Drop(link)
	servers.AfterFailure(r, link.Way, err)
	return err
}

// follow reports the replies of one stream. Each counts from when its question was sent, so one that was delayed in a buffer, or
// while this process was stopped, is not taken for news. It gives up on a master that has not answered when the last reply runs out.
func (f *follower) follow(ctx context.Context, conn *grpc.ClientConn, limit time.Duration) error {
	var asker sync.WaitGroup
	defer asker.Wait()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	silence := time.AfterFunc(limit, func() { cancel(errSilentMaster) })
	defer silence.Stop()
	stream, err := gulmv1.NewLeaderServiceClient(conn).Watch(ctx)
	if err != nil {
		return cmp.Or(context.Cause(ctx), gulmerr.FromStatus(err))
	}

	// One question is open at a time: due says when to ask the next one, and sent when that was done.
	due, sent := make(chan time.Time, 1), make(chan time.Time, 1)
	due <- time.Now()
	question := &gulmv1.LeaderRequest{Lockspace: []byte(f.lockspace), Name: []byte(f.name)}
	asker.Go(func() { askWhenDue(ctx, due, sent, func() { _ = stream.Send(question) }) }) // Recv returns the reason of a failure

	var answered uint64
	var until time.Time
	for {
		reply, err := stream.Recv()
		if err != nil {
			return cmp.Or(context.Cause(ctx), gulmerr.FromStatus(err))
		}
		if reply.GetAnswered() > answered && len(sent) > 0 {
			asked, valid := <-sent, time.Duration(reply.GetValidMs())*time.Millisecond
			answered, until = reply.GetAnswered(), asked.Add(valid)
			due <- asked.Add(valid / 2)
			silence.Reset(max(time.Until(until), valid/2))
		}
		f.answers++
		leader := Leader{Token: reply.GetToken(), Node: reply.GetNode(), Value: string(reply.GetValue()), Unsure: reply.GetUnsure()}
		f.report(Sighting{Leader: leader, Until: until})
	}
}

// askWhenDue calls ask at each time that it gets from due, until ctx ends. Before that it sends the present time to sent.
func askWhenDue(ctx context.Context, due <-chan time.Time, sent chan<- time.Time, ask func()) {
	for {
		select {
		case <-ctx.Done():
			return
		case at := <-due:
			if !timing.Sleep(ctx, time.Until(at)) {
				return
			}
			sent <- time.Now()
			ask()
		}
	}
}
