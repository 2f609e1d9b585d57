package roster

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"lock_gulmd/proto/text"
	"lock_gulmd/server/internal/replica/handshake"
)

// This file is about a disk that belongs to no cluster yet.

// FormerClusterError refuses a founding: there are only empty folders, but these servers
// have belonged to a cluster, whose data may be on a disk that is not mounted.
type FormerClusterError struct {
	Cluster string
	Servers []string
}

// Error implements error.
func (e *FormerClusterError) Error() string {
	return fmt.Sprintf("the data directory is empty, but cluster %s had data there, on %s: mount the right disk and restart the server; "+
		"if all data is lost, restore a backup with gulm_tool recover --from-file FILE; without one, stop every node and reinitialize with gulm_tool bootstrap",
		e.Cluster, strings.Join(e.Servers, ", "))
}

// MayFound returns an error if what a server has shown forbids the founding.
func MayFound(server string, s Sight, without bool) error {
	switch {
	case s.Err != nil && without:
		return nil
	case s.Err != nil:
		return fmt.Errorf("server %s does not answer (%w): start it, or leave it out with --without %s", server, s.Err, server)
	case s.Hello.Roster.Cluster != "":
		return fmt.Errorf("server %s has the data of a cluster: admit the other servers with gulm_tool server replace NAME, or stop it and move its data directory away", server)
	case s.Refusal.Code != handshake.VerdictUnfounded:
		return errors.New(s.Refusal.Text)
	case without:
		return fmt.Errorf("server %s answers: bootstrap the cluster without leaving it out", server)
	}
	return nil
}

// AllEmpty reports whether all servers have shown empty disks, and none has belonged to
// a cluster.
func (r *Registry) AllEmpty() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, p := range r.cfg.Others() {
		s, known := r.sights[p.Name]
		if !known || s.Hello.Former != "" || MayFound(p.Name, s, false) != nil {
			return false
		}
	}
	return !r.hasRun()
}

// Waits says, in sentences for operators, what this server waits for while it belongs to
// no cluster.
func (r *Registry) Waits() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.IsMember() {
		return nil
	}

	var out, former []string
	if r.hasRun() {
		former = append(former, r.cfg.Server)
	}

	for _, p := range r.cfg.Others() {
		s, known := r.sights[p.Name]
		switch {
		case known && s.Hello.Roster.Cluster != "":
			return []string{newDiskText(s.Hello.Roster, r.cfg.Server)}
		case (!known || s.Err != nil) && len(former) > 0:
			out = append(out, answerWait(p.Name)+": it may still have the data")
		case !known:
			out = append(out, answerWait(p.Name)+": the cluster bootstraps when all servers have an empty data directory")
		case s.Err != nil:
			out = append(out, fmt.Sprintf("%s (%v): the cluster bootstraps when all servers have an empty data directory; without it: gulm_tool bootstrap --without %s", answerWait(p.Name), s.Err, text.ShellWord(p.Name)))
		case s.Refusal.Code != handshake.VerdictUnfounded:
			out = append(out, s.Refusal.Text)
		case s.Hello.Former != "":
			former = append(former, p.Name)
		}
	}

	if len(former) > 0 {
		slices.Sort(former) // so that all servers say the same
		out = slices.Insert(out, 0, (&FormerClusterError{Cluster: r.cfg.Cluster, Servers: former}).Error())
	}
	return out
}

// answerWait begins the sentences of Status.Waits about a server that does not answer. Tools up to release 0.4.0
// choose their remedy by these words.
func answerWait(server string) string { return "server " + server + " to answer" }

// AwaitedServer returns the server of an answerWait, and false for another sentence.
func AwaitedServer(wait string) (server string, ok bool) {
	server, _, _ = strings.Cut(strings.TrimPrefix(wait, "server "), " ")
	return server, strings.HasPrefix(wait, answerWait(server))
}
