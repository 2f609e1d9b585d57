package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"lock_gulmd/cmd/internal/tool"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/timing"
)

// followPause is the wait before another server is asked when one that was followed has stopped.
const followPause = time.Second

func eventsCommand(env *tool.Env) *cobra.Command {
	follow := false
	cmd := &cobra.Command{
		Use:     "events [HOST]",
		Example: "  gulm_tool events --follow",
		Short:   "Show recent cluster events",
		Long: `Shows the last 1,000 events, oldest first: elections, lock server starts, node logins, failures and
fences, journal recovery, fencing pauses, killed jobs and configuration changes. Every lock server
stores the events, so no master is needed. A node counts as logged in while any of its processes
is, including its lock server.

With --json, prints one object with the keys server and events. Each event has index, stamp_ms,
kind, description, node, incarnation, lockspace, jid, by, text and lock. With --follow, prints one
object per event and line.`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if follow {
				return followEvents(cmd.Context(), env, args)
			}
			return listEvents(cmd.Context(), env, args)
		},
	}
	cmd.Flags().BoolVarP(&follow, "follow", "f", false, "keep printing new events")
	return cmd
}

// listEvents prints the events of the server that has applied most of the log.
func listEvents(ctx context.Context, env *tool.Env, hosts []string) error {
	ctx, cancel := env.Limit(ctx)
	defer cancel()
	var all []*gulmv1.ClusterEvent
	server, serving, err := askEvents(ctx, env, hosts, &gulmv1.EventsRequest{}, func(events []*gulmv1.ClusterEvent) error {
		all = append(all, events...)
		return nil
	})
	if err != nil {
		return fmt.Errorf("list events: %w", err)
	}
	if env.JSON {
		return env.PrintJSON(eventsJSON{Server: server, Events: wireList(all)})
	}

	for _, e := range all {
		printEvent(env.Stdout, e)
	}
	last := tool.Count(uint64(len(all)), "event")
	if !serving {
		last += ", as " + server + " knows them; there is no master"
	}
	_, err = fmt.Fprintln(env.Stdout, last)
	return err
}

// followEvents prints events until ctx ends. When a server stops, it goes on with another one.
func followEvents(ctx context.Context, env *tool.Env, hosts []string) error {
	req := &gulmv1.EventsRequest{Follow: true}
	for {
		_, _, err := askEvents(ctx, env, hosts, req, func(events []*gulmv1.ClusterEvent) error {
			for _, e := range events {
				req.AfterIndex = e.GetIndex()
				if !env.JSON {
					printEvent(env.Stdout, e)
					continue
				}
				if err := env.PrintJSONLine(wireJSON(e)); err != nil {
					return err
				}
			}
			return nil
		})
		gone := errors.Is(err, gulmerr.ErrUnavailable) || errors.Is(err, gulmerr.ErrShuttingDown) || errors.Is(err, gulmerr.ErrNotMaster)
		switch {
		case ctx.Err() != nil:
			return nil
		case !gone || req.AfterIndex == 0:
			return err
		}
		if !timing.Sleep(ctx, followPause) {
			return nil
		}
	}
}

// askEvents passes the events of the server that has applied most of the log to take. It returns that
// server's name, and whether a master serves.
func askEvents(
	ctx context.Context, env *tool.Env, hosts []string, req *gulmv1.EventsRequest, take func([]*gulmv1.ClusterEvent) error,
) (server string, serving bool, err error) {
	v, err := askServers(ctx, env, hosts)
	if err != nil {
		return "", false, err
	}
	if v.Best == nil {
		return "", false, v.problem()
	}
	c, err := env.Cluster(hosts...)
	if err != nil {
		return "", false, err
	}
	return v.Best.GetServer(), v.Serving != nil, c.Ask(ctx, v.bestServer(), func(ctx context.Context, conn *grpc.ClientConn) error {
		return receiveEvents(ctx, conn, req, take)
	})
}

func receiveEvents(ctx context.Context, conn *grpc.ClientConn, req *gulmv1.EventsRequest, take func([]*gulmv1.ClusterEvent) error) error {
	stream, err := gulmv1.NewAdminServiceClient(conn).Events(ctx, req)
	if err != nil {
		return err
	}
	for {
		reply, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err == nil {
			err = take(reply.GetEvents())
		}
		if err != nil {
			return err
		}
	}
}

func printEvent(w io.Writer, e *gulmv1.ClusterEvent) {
	fmt.Fprintf(w, "%s  %s\n", tool.Stamp(e.GetStampMs()), tool.Line(e.GetDescription()))
}

// eventsJSON is the object of "gulm_tool events --json".
type eventsJSON struct {
	// Server is the one whose answer this is.
	Server string      `json:"server"`
	Events []eventJSON `json:"events"`
}
