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

// AllEmpty reports whether all servers have shown empty disks, none has belonged to
// a cluster, and the configuration is fit for a new one.
func (r *Registry) AllEmpty() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, p := range r.cfg.Others() {
		s, known := r.sights[p.Name]
		if !known || s.Hello.Former != "" || MayFound(p.Name, s, false) != nil {
			return false
		}
	}
	return !r.hasRun() && r.cfg.Unfit == ""
}

// Wait is one reason why a server belongs to no cluster yet.
type Wait struct {
	// Text says it to operators, with the remedy.
	Text string
	// Awaited is the server whose answer is missing, "" for another reason.
	Awaited string
}

// Texts returns the sentences of waits.
func Texts(waits []Wait) (texts []string) {
	for _, w := range waits {
		texts = append(texts, w.Text)
	}
	return texts
}

// Waits returns what this server waits for while it belongs to no cluster.
func (r *Registry) Waits() []Wait {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.IsMember() {
		return nil
	}

	var out []Wait
	var former []string
	if r.hasRun() {
		former = append(former, r.cfg.Server)
	}

	const bootstraps = "the cluster bootstraps when all servers have an empty data directory"
	for _, p := range r.cfg.Others() {
		s, known := r.sights[p.Name]
		switch {
		case known && s.Hello.Roster.Cluster != "":
			return []Wait{{Text: newDiskText(s.Hello.Roster, r.cfg.Server)}}
		case (!known || s.Err != nil) && len(former) > 0:
			out = append(out, answerWait(p.Name, ": it may still have the data"))
		case !known:
			out = append(out, answerWait(p.Name, ": "+bootstraps))
		case s.Err != nil:
			remedy := "without it: gulm_tool bootstrap --without " + text.ShellWord(p.Name)
			out = append(out, answerWait(p.Name, fmt.Sprintf(" (%v): %s; %s", s.Err, bootstraps, remedy)))
		case s.Refusal.Code != handshake.VerdictUnfounded:
			out = append(out, Wait{Text: s.Refusal.Text})
		case s.Hello.Former != "":
			former = append(former, p.Name)
		}
	}

	if len(former) > 0 {
		slices.Sort(former) // so that all servers say the same
		out = slices.Insert(out, 0, Wait{Text: (&FormerClusterError{Cluster: r.cfg.Cluster, Servers: former}).Error()})
	} else if r.cfg.Unfit != "" {
		out = slices.Insert(out, 0, Wait{Text: r.cfg.Unfit})
	}
	return out
}

// answerWait is the wait for a server that does not answer. rest ends its sentence.
func answerWait(server, rest string) Wait {
	return Wait{Text: "server " + server + " to answer" + rest, Awaited: server}
}
