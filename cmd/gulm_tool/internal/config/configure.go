package config

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"lock_gulmd/ccs"
	"lock_gulmd/cmd/gulm_tool/internal/cert"
	"lock_gulmd/cmd/internal/tool"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

// maxShown is how many changes are shown to people.
const maxShown = 100

// configurer changes the configuration of the cluster. All commands that do so have it, with its flags.
type configurer struct {
	env     *tool.Env
	comment string
	yes     bool
	// cure is the remedy for files with faults.
	cure string
	// added are the machines that the change adds, and that need a bundle.
	added []cert.Machine

	cluster *tool.Cluster
	// needsMaster: fetch waits for an election instead of asking a standby.
	needsMaster bool
	// warned are the warnings that were printed.
	warned []string
}

// addFlags adds the flags of a command that changes the configuration. Such a command has no use for the view of a standby.
func (c *configurer) addFlags(cmd *cobra.Command) *cobra.Command {
	c.needsMaster = true
	cmd.Flags().StringVarP(&c.comment, "message", "m", "", "`TEXT` to record in the history")
	cmd.Flags().BoolVar(&c.yes, "yes", false, "do not ask for confirmation")
	return cmd
}

// connect finds the lock servers.
func (c *configurer) connect() (err error) {
	c.cluster, err = c.env.Cluster()
	return err
}

// fetch returns a version of the configuration, the present one for 0.
func (c *configurer) fetch(ctx context.Context, version uint64) (*gulmv1.ConfigurationReply, error) {
	ctx, cancel := c.env.Limit(ctx)
	defer cancel()
	var reply *gulmv1.ConfigurationReply
	err := c.cluster.Master(ctx, tool.Call{Again: true, Standby: !c.needsMaster, Do: func(ctx context.Context, conn *grpc.ClientConn) (err error) {
		reply, err = gulmv1.NewAdminServiceClient(conn).Configuration(ctx, &gulmv1.ConfigurationRequest{Version: version})
		return err
	}})
	if errors.Is(err, gulmerr.ErrWrongState) {
		err = &tool.Advised{Err: err, Advice: "gulm_tool config history shows the versions that are kept"}
	}
	return reply, err
}

// ask sends a configuration to the master, which applies it unless it is a dry run.
func (c *configurer) ask(ctx context.Context, request *gulmv1.ConfigureRequest) (*gulmv1.ConfigureReply, error) {
	ctx, cancel := c.env.Limit(ctx)
	defer cancel()
	request = proto.Clone(request).(*gulmv1.ConfigureRequest)
	request.Operator = tool.Operator() // without certificates, even a dry run needs it
	request.Files = &gulmv1.ConfigurationFiles{Packed: sourceOf(request.GetFiles()).Pack()}
	var reply *gulmv1.ConfigureReply
	err := c.cluster.Master(ctx, tool.Call{Again: request.GetDryRun(), Do: func(ctx context.Context, conn *grpc.ClientConn) (err error) {
		reply, err = gulmv1.NewAdminServiceClient(conn).Configure(ctx, request)
		return err
	}})
	switch {
	case errors.Is(err, gulmerr.ErrInvalid):
		err = &tool.Advised{Err: err, Advice: cmp.Or(c.cure, "correct the files; the configuration of the cluster stays as it is")}
	case !request.GetDryRun():
		err = tool.AdviseIfDoubtful(err, "it is unknown whether it took effect: gulm_tool config history shows it")
	}
	return reply, tool.WithoutAdvice(err)
}

// edit changes the texts of the present configuration and applies them.
func (c *configurer) edit(ctx context.Context, comment string, edit func(ccs.Source) (ccs.Source, error)) error {
	_, err := c.editTo(ctx, comment, edit)
	return err
}

// editTo does the same, and returns the version that is in force then.
func (c *configurer) editTo(ctx context.Context, comment string, edit func(ccs.Source) (ccs.Source, error)) (uint64, error) {
	now, err := c.fetchOne(ctx, 0)
	if err != nil {
		return 0, err
	}
	if config, err := ccs.Parse(sourceOf(now.GetFiles())); err == nil && config.LeasesOnly() {
		c.cure = "correct the command; the configuration of the cluster stays as it is" // the usual advice asks for --fence
	}
	edited, err := edit(sourceOf(now.GetFiles()))
	if err != nil {
		return 0, &tool.Advised{Err: gulmerr.New(gulmerr.ErrInvalid, "%v", err)}
	}
	return c.apply(ctx, &gulmv1.ConfigureRequest{Base: now.GetVersion().GetVersion(), Files: filesOf(edited), Comment: comment})
}

// apply shows what a configuration changes, asks for confirmation, and applies it. It returns the version
// that is in force then. The comment of the operator replaces that of the request.
func (c *configurer) apply(ctx context.Context, request *gulmv1.ConfigureRequest) (uint64, error) {
	if c.comment != "" {
		request.Comment = c.comment
	}
	request.DryRun = true
	plan, err := c.ask(ctx, request)
	if err != nil {
		return 0, err
	}
	if refused := countRefused(plan.GetChanges()); refused > 0 {
		err := c.report(plan)
		if err == nil {
			err = &tool.Advised{Err: gulmerr.New(gulmerr.ErrWrongState, "%s refused: nothing was applied", tool.Count(uint64(refused), "change"))}
		}
		return plan.GetVersion(), err
	}

	changes := len(plan.GetChanges()) > 0 // otherwise at most the comments differ
	if changes && (!c.env.JSON || !c.yes) {
		if err := printChanges(c.messages(), plan.GetChanges()); err != nil {
			return 0, err
		}
	}
	c.warn(plan)
	if changes && !c.yes {
		if err := tool.Confirm(c.env.Stdin, c.messages(), "apply this"); err != nil {
			return 0, err
		}
	}
	return c.commit(ctx, request, changes)
}

// commit applies a confirmed request, updates the operator's directory and prints the result. changes is false if
// at most comments differ.
func (c *configurer) commit(ctx context.Context, request *gulmv1.ConfigureRequest, changes bool) (uint64, error) {
	dir, err := c.openDirectory(ctx)
	if err != nil {
		return 0, err
	}
	request.DryRun = false
	done, err := c.ask(ctx, request)
	if err != nil {
		return 0, err
	}
	c.warn(done)
	version := done.GetVersion()
	if version == request.GetBase() {
		return version, c.report(done)
	}
	if !c.env.JSON {
		hint := ""
		if !changes {
			hint = ", and differs in comments only"
		}
		fmt.Fprintf(c.env.Stdout, "version %d is active%s\n", version, hint)
	}
	bundles := c.updateDirectory(ctx, dir)
	if !c.env.JSON {
		return version, bundles.Print(c.env.Stdout)
	}
	out := changesToJSON(done, true)
	out.Bundles = bundles
	return version, c.env.PrintJSON(out)
}

// warn prints the new warnings of a configuration, each once.
func (c *configurer) warn(reply *gulmv1.ConfigureReply) {
	for _, w := range reply.GetWarnings() {
		if !slices.Contains(c.warned, w) {
			c.warned = append(c.warned, w)
			fmt.Fprintf(c.env.Stderr, "warning: %s\n", tool.Line(w))
		}
	}
}

// messages returns where texts for people go.
func (c *configurer) messages() io.Writer {
	if c.env.JSON {
		return c.env.Stderr
	}
	return c.env.Stdout
}

// report prints changes that are not made.
func (c *configurer) report(plan *gulmv1.ConfigureReply) error {
	defer c.warn(plan)
	if c.env.JSON {
		return c.env.PrintJSON(changesToJSON(plan, false))
	}
	if len(plan.GetChanges()) == 0 {
		_, err := fmt.Fprintf(c.env.Stdout, "nothing differs from version %d, which stays active\n", plan.GetVersion())
		return err
	}
	return printChanges(c.env.Stdout, plan.GetChanges())
}

func countRefused(changes []*gulmv1.ConfigurationChange) (n int) {
	for _, x := range changes {
		if x.GetRefusal() != "" {
			n++
		}
	}
	return n
}

// printChanges prints what is added (+), removed (-) or changed (~), and below it when that takes effect.
func printChanges(w io.Writer, changes []*gulmv1.ConfigurationChange) error {
	for _, x := range changes[:min(len(changes), maxShown)] {
		sign, value := "~", x.GetBefore()+" -> "+x.GetAfter()
		switch {
		case x.GetBefore() == "":
			sign, value = "+", x.GetAfter()
		case x.GetAfter() == "":
			sign, value = "-", x.GetBefore()
		}
		fmt.Fprintf(w, "%s %s: %s\n", sign, tool.Line(x.GetKey()), tool.Line(value))
		switch {
		case x.GetRefusal() != "":
			fmt.Fprintf(w, "    %s: %s\n", tool.Paint(w, tool.Red, "REFUSED"), tool.Line(x.GetRefusal()))
		case x.GetEffect() != "":
			fmt.Fprintf(w, "    %s\n", tool.Line(x.GetEffect()))
		}
	}
	if more := len(changes) - maxShown; more > 0 {
		_, err := fmt.Fprintf(w, "and %s; --json has all\n", tool.Count(uint64(more), "more change"))
		return err
	}
	return nil
}

// ChangesJSON is the object of all commands that change the configuration, and of "config diff".
type ChangesJSON struct {
	// Version is in force now.
	Version uint64 `json:"version"`
	// Applied: the changes are made, and led to this version.
	Applied bool         `json:"applied"`
	Changes []changeJSON `json:"changes"`
	// Warnings are those that the previous version did not have.
	Warnings []string `json:"warnings"`
	// Bundles are those of added machines.
	Bundles cert.Bundles `json:"bundles,omitempty"`
}

type changeJSON struct {
	Key    string `json:"key"`
	Before string `json:"before"`
	After  string `json:"after"`
	Effect string `json:"effect"`
	// Refusal is why the change cannot be made, empty if it can.
	Refusal string `json:"refusal"`
}

func changesToJSON(reply *gulmv1.ConfigureReply, applied bool) ChangesJSON {
	out := ChangesJSON{Version: reply.GetVersion(), Applied: applied, Warnings: reply.GetWarnings()}
	for _, x := range reply.GetChanges() {
		out.Changes = append(out.Changes, changeJSON{x.GetKey(), x.GetBefore(), x.GetAfter(), x.GetEffect(), x.GetRefusal()})
	}
	return out
}

func sourceOf(f *gulmv1.ConfigurationFiles) ccs.Source {
	return ccs.Source{Cluster: []byte(f.GetCluster()), Nodes: []byte(f.GetNodes()), Fence: []byte(f.GetFence())}
}

func filesOf(src ccs.Source) *gulmv1.ConfigurationFiles {
	return &gulmv1.ConfigurationFiles{Cluster: string(src.Cluster), Nodes: string(src.Nodes), Fence: string(src.Fence)}
}

// orText returns the text of an operator in one line, or what stands for a missing one.
func orText(text, missing string) string {
	if strings.TrimSpace(text) == "" {
		return missing
	}
	return tool.Line(text)
}
