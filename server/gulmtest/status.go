package gulmtest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"syscall"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/internal/master"
)

// Status asks a server for its status, as gulm_tool does from the server's own machine.
func (c *Cluster) Status(name string) (reply *gulmv1.StatusReply, err error) {
	err = c.ask(name, func(ctx context.Context, admin gulmv1.AdminServiceClient) error {
		reply, err = admin.Status(ctx, &gulmv1.StatusRequest{})
		return err
	})
	return reply, err
}

// Diagnose asks all servers for their status, each from its own machine, and judges the answers as gulm_tool does.
func (c *Cluster) Diagnose() *diagnosis.Cluster {
	var answers []diagnosis.Answer
	names := c.config().Lock.Servers
	if master := c.Master(); master != "" && !slices.Contains(names, master) { // it is to be removed
		names = append(slices.Clip(names), master)
	}
	for _, name := range names {
		a := diagnosis.Answer{Name: name, Err: syscall.ECONNREFUSED}
		if c.Server(name) != nil {
			a.Status, a.Err = c.Status(name)
		}
		answers = append(answers, a)
	}
	return diagnosis.New(answers)
}

// ask calls a server as gulm_tool does from the server's own machine.
func (c *Cluster) ask(name string, call func(context.Context, gulmv1.AdminServiceClient) error) error {
	dial := c.Net.Host(name).Dialer()
	conn, err := grpc.NewClient("passthrough:///"+name+":"+corePort, grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) { return dial(ctx, address) }))
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	return call(ctx, gulmv1.NewAdminServiceClient(conn))
}

// forwards reports whether the master has a stream that a standby forwards to it.
func (c *Cluster) forwards(standby string) bool {
	reply, err := c.Status(c.Master())
	if err != nil {
		return false
	}
	for _, n := range reply.GetNodes() {
		for _, s := range n.GetSessions() {
			if s.GetForwardedBy() == standby {
				return true
			}
		}
	}
	return false
}

// describe says in what state every server is and what it waits for, for tests that fail.
func (c *Cluster) describe() string {
	var text strings.Builder
	for _, name := range c.Config.Lock.Servers {
		s := c.Server(name)
		if s == nil {
			fmt.Fprintf(&text, "\n%s is down", name)
			continue
		}
		log := s.Status()
		fmt.Fprintf(&text, "\n%s is %v in term %d, disk doubtful: %v %s", name, s.Role(), log.Term, log.Doubtful, log.DoubtReason)

		reply, err := c.Status(name)
		if err != nil {
			fmt.Fprintf(&text, ", gives no status: %v", err)
			continue
		}
		for _, w := range reply.GetWaitingFor() {
			fmt.Fprintf(&text, "\n    waits for %s", w)
		}
		for _, n := range reply.GetNodes() {
			fmt.Fprintf(&text, "\n    %s is %v", n.GetName(), n.GetState())
		}
		if s.Role() == master.Serving {
			text.WriteString(c.contended(name))
		}
	}
	return text.String()
}

// contended lists the resources and files for which requests wait.
func (c *Cluster) contended(server string) (text string) {
	err := c.ask(server, func(ctx context.Context, admin gulmv1.AdminServiceClient) error {
		stream, err := admin.Locks(ctx, &gulmv1.LocksRequest{Contended: true})
		for err == nil {
			var reply *gulmv1.LocksReply
			if reply, err = stream.Recv(); err == nil {
				text += fmt.Sprintf("\n    %v", reply)
			}
		}
		if errors.Is(err, io.EOF) {
			err = nil
		}
		return err
	})
	if err != nil {
		text += fmt.Sprintf("\n    no list of locks: %v", err)
	}
	return text
}
