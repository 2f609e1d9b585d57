package demo

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"time"

	"lock_gulmd/cmd/internal/dev/localcluster"
)

// child is a node of the demo, which takes commands and sends messages.
type child struct {
	*localcluster.Process
	stdin    io.WriteCloser
	messages chan message // closed when its output ends
}

// message is one line that a node writes to standard output.
type message struct {
	// At is unix milliseconds.
	At    int64  `json:"at"`
	What  string `json:"what"`
	Token uint64 `json:"token,omitempty"`
	Text  string `json:"text,omitempty"`
	// Journal is the number of a journal, Records how many records were restored from
	// it.
	Journal int `json:"journal,omitempty"`
	Records int `json:"records,omitempty"`
	// Pending is what the node's journal contains when it stops.
	Pending []intent `json:"pending,omitempty"`
}

// startChild starts a node. It writes messages to standard output; all other output goes to its log.
func (c *cluster) startChild(name, binary string, args ...string) (*child, error) {
	cmd := exec.Command(c.Binary(binary), args...)
	stdin, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	// The pipe of StdoutPipe would be closed at the exit, before the last messages are read.
	out, written, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer written.Close() // the child has its own copy
	cmd.Stdout = written
	p := &child{stdin: stdin, messages: make(chan message, 1024)}
	go p.readMessages(out)
	if p.Process, err = c.Start(name, cmd); err != nil {
		return nil, err
	}
	c.children[name] = p
	return p, nil
}

// readMessages passes the messages of a node on until its output ends.
func (p *child) readMessages(out io.ReadCloser) {
	defer close(p.messages)
	defer out.Close()
	for scanner := bufio.NewScanner(out); scanner.Scan(); {
		var m message
		if json.Unmarshal(scanner.Bytes(), &m) == nil {
			p.messages <- m
		}
	}
}

// send sends a node a command.
func (p *child) send(command string) error {
	_, err := io.WriteString(p.stdin, command+"\n")
	return err
}

// request sends a node a command and waits for the message that answers it.
func (p *child) request(command, answer string) (message, error) {
	if err := p.send(command); err != nil {
		return message{}, err
	}
	return p.waitFor(answer)
}

// waitFor waits until the node sends one of the messages, and discards others.
func (p *child) waitFor(what ...string) (message, error) {
	timer := time.NewTimer(stepLimit)
	defer timer.Stop()
	for {
		select {
		case m, ok := <-p.messages:
			switch {
			case !ok:
				return message{}, fmt.Errorf("%s ended before the message %q", p.Name, what)
			case slices.Contains(what, m.What):
				return m, nil
			case m.What == "failed", m.What == "lost":
				return message{}, fmt.Errorf("%s: %s", p.Name, m.Text)
			}
		case <-timer.C:
			return message{}, fmt.Errorf("%s did not send the message %q within %v", p.Name, what, stepLimit)
		}
	}
}

// waitForEnd waits for the child to end.
func (p *child) waitForEnd(limit time.Duration) error {
	timer := time.NewTimer(limit)
	defer timer.Stop()
	select {
	case <-p.Done():
		return nil
	case <-timer.C:
		return fmt.Errorf("%s did not end within %v", p.Name, limit)
	}
}
