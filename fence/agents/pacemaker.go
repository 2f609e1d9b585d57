package agents

import (
	"bytes"
	"context"
	_ "embed"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"strings"
)

//go:embed pacemaker.xml
var metadata string

const usage = `fence_pacemaker: a fence agent that delegates fencing to Pacemaker.
It reads its parameters as key=value lines from standard input:
  action    off, on, reboot, monitor or metadata (default reboot)
  nodename  the node to fence
  plug      its name in Pacemaker, if different
It runs stonith_admin, which requires root or membership of the group haclient.
Options: -h shows this help, -o metadata prints the XML metadata.
`

// Pacemaker runs the agent once and returns its exit status: 0 done, 1 failed or unknown. args are the command line
// without the program's name; a fencer gives none.
func Pacemaker(ctx context.Context, stdin io.Reader, stdout, stderr io.Writer, args []string) int {
	if code, done := Switches(args, usage, metadata, stdout, stderr); done {
		return code
	}
	if err := runPacemaker(ctx, stdin, stdout); err != nil {
		fmt.Fprintf(stderr, "Failed: %v\n", err)
		return ExitError
	}
	return ExitOK
}

// runPacemaker carries out the action of the input.
func runPacemaker(ctx context.Context, stdin io.Reader, stdout io.Writer) error {
	in := map[string]string{"action": "reboot"}
	set := func(key, value string) error {
		in[key] = value
		return nil
	}
	if err := ReadInput(stdin, set); err != nil {
		return err
	}
	if in["action"] == "metadata" {
		fmt.Fprint(stdout, metadata)
		return nil
	}
	node := in["plug"]
	if node == "" {
		node = in["nodename"]
	}
	if node == "" {
		return errors.New("neither nodename nor plug is given")
	}

	var err error
	switch in["action"] {
	case "off":
		err = askPacemaker(ctx, node, "--fence", "off")
	case "reboot":
		err = askPacemaker(ctx, node, "--reboot", "reboot")
	case "on":
		_, err = admin(ctx, "--unfence="+node)
	case "monitor":
		_, err = admin(ctx, "--list="+node)
	default:
		return fmt.Errorf("action %q is not one of off, on, reboot, monitor, metadata", in["action"])
	}
	if err == nil {
		fmt.Fprintf(stdout, "Success: %s of %s by Pacemaker\n", in["action"], node)
	}
	return err
}

// askPacemaker returns nil if Pacemaker has recorded an action on the node that it had not recorded before.
func askPacemaker(ctx context.Context, node, option, action string) error {
	before, err := history(ctx, node, action)
	if err != nil {
		return err
	}
	if _, err := admin(ctx, option+"="+node); err != nil {
		return err
	}
	after, err := history(ctx, node, action)
	if err != nil {
		return err
	}
	for e := range after {
		if !before[e] {
			return nil
		}
	}
	return fmt.Errorf("pacemaker reports success, but has not recorded a new fence of %s", node)
}

// event is a fence that Pacemaker has recorded.
type event struct {
	Status    string `xml:"status,attr"`
	Action    string `xml:"action,attr"`
	Target    string `xml:"target,attr"`
	Client    string `xml:"client,attr"`
	Origin    string `xml:"origin,attr"`
	Completed string `xml:"completed,attr"`
}

// history returns the successful actions of one kind on a node. Two of one second for the same client are one.
func history(ctx context.Context, node, action string) (map[event]bool, error) {
	out, err := admin(ctx, "--history="+node, "--verbose", "--output-as=xml")
	if err != nil {
		return nil, err
	}
	var result struct {
		Events []event `xml:"list>fence_event"`
	}
	if err := xml.Unmarshal(out, &result); err != nil {
		return nil, fmt.Errorf("history of stonith_admin cannot be read: %w", err)
	}
	events := map[event]bool{}
	for _, e := range result.Events {
		if e.Status == "success" && e.Action == action && strings.EqualFold(e.Target, node) {
			events[e] = true
		}
	}
	return events, nil
}

// admin runs Pacemaker's command and returns its output.
func admin(ctx context.Context, args ...string) ([]byte, error) {
	cmd := exec.CommandContext(ctx, "stonith_admin", args...)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("stonith_admin %s: %w: %s", strings.Join(args, " "), err, bytes.TrimSpace(append(out, stderr.Bytes()...)))
	}
	return out, nil
}
