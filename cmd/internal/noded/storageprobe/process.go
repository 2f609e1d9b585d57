package storageprobe

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"os/exec"
)

// process is the daemon's end of the reading process.
type process struct {
	requests, replies *os.File
	decoder           *json.Decoder
}

// startProcess runs the binary of this process, even if an upgrade has replaced its file.
func startProcess() (*process, error) {
	stdin, requests, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer stdin.Close()
	replies, stdout, err := os.Pipe()
	if err != nil {
		return nil, errors.Join(err, requests.Close())
	}
	defer stdout.Close()
	p := &process{requests: requests, replies: replies, decoder: json.NewDecoder(replies)}
	cmd := &exec.Cmd{Path: "/proc/self/exe", Args: []string{processName, Hook}, Env: []string{"GOMAXPROCS=1"}, Dir: "/", Stdin: stdin, Stdout: stdout}
	if err := cmd.Start(); err != nil {
		p.close()
		return nil, err
	}
	go func() { _ = cmd.Wait() }() // not awaited: the process may never exit
	return p, nil
}

// ask waits for the reply until ctx ends. After an error the process is of no further use.
func (p *process) ask(ctx context.Context, q request) (faults []fault, err error) {
	defer context.AfterFunc(ctx, p.close)()
	if err := json.NewEncoder(p.requests).Encode(q); err != nil {
		return nil, err
	}
	err = p.decoder.Decode(&faults)
	return faults, err
}

// close tells the process to exit once its reads have returned.
func (p *process) close() {
	_ = p.requests.Close()
	_ = p.replies.Close()
}
