package rpc

import (
	"time"

	"google.golang.org/grpc"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/names"
	"lock_gulmd/server/internal/state"
)

// eventPeriod is how often a server looks for new events for those who follow them.
const eventPeriod = 250 * time.Millisecond

// RecentEvents returns the events that this server's state keeps, the oldest first.
func (e *Edge) RecentEvents() (all []*gulmv1.ClusterEvent) {
	events := e.cfg.Machine.EventsAfter(0)
	for i := range events {
		all = append(all, eventToWire(&events[i]))
	}
	return all
}

func eventToWire(x *state.Event) *gulmv1.ClusterEvent {
	job, _ := names.SplitJob(x.Lock)
	return &gulmv1.ClusterEvent{
		Index: x.Index, StampMs: x.Stamp, Kind: x.Kind.String(), Description: x.Describe(), Node: x.Node, Incarnation: x.Incarnation,
		Lockspace: x.Lockspace, Jid: x.JID, By: x.By, Text: x.Text, Lock: job,
	}
}

// Events sends the events that this server's state keeps, and then new ones if the caller follows them.
func (e *Edge) Events(req *gulmv1.EventsRequest, stream grpc.ServerStreamingServer[gulmv1.EventsReply]) error {
	look := time.NewTicker(eventPeriod)
	defer look.Stop()
	for after := req.GetAfterIndex(); ; {
		events := e.cfg.Machine.EventsAfter(after)
		reply := &gulmv1.EventsReply{}
		for i := range events {
			after = events[i].Index
			reply.Events = append(reply.Events, eventToWire(&events[i]))
		}
		if len(events) > 0 {
			if err := stream.Send(reply); err != nil {
				return err
			}
		}
		if !req.GetFollow() {
			return nil
		}

		select {
		case <-look.C:
		case <-e.closing.Done():
			return e.notMaster()
		case <-stream.Context().Done():
			return stream.Context().Err()
		}
	}
}
