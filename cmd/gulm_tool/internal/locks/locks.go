// Package locks implements "gulm_tool locks": holders, waiting requests, byte ranges, wait chains and deadlocks.
package locks

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"lock_gulmd/client/machine"
	"lock_gulmd/cmd/internal/tool"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/names"
	"lock_gulmd/proto/transport"
	"lock_gulmd/server/diagnosis"
)

// DefaultLimit is how many resources are listed unless --limit says otherwise.
const DefaultLimit = 1000

// Command builds "gulm_tool locks".
func Command(env *tool.Env) *cobra.Command {
	var req gulmv1.LocksRequest
	prefix, file := "", ""
	cmd := &cobra.Command{
		Use:     "locks [NAME]",
		Example: "  gulm_tool locks --blocked --lockspace farm7:data",
		Short:   "List locks, waiting requests and what blocks them",
		Long: `Lists each resource with its locks and waiting requests, as seen by the master, sorted by lockspace
and name. With NAME, lists only the resources with exactly that name. Resource names are arbitrary
bytes and are therefore quoted. A lock is identified as NODE/SESSION/LOCK. A waiting request with no
conflicting holder is queued behind earlier requests.

Each job has one line, whatever its slots. It is running, waiting, finished (only its minimum hold
keeps the lock) or retained (its node has failed). Waiting jobs are in the order of the queue. A
leader has the value that it announces.

Byte-range locks follow, by file; their owners are identified as NODE/SESSION/NUMBER. With
--blocked, wait chains then follow each waiting request through locks and ranges to its root cause.
Deadlocks and their cycles are listed last.

Cluster file systems, Cluster MD and Cluster LVM use kernel DLM locks. The node daemons report these
as NODE/kernel/NUMBER. A node caches such a lock until another node requests it, even if no process
is using the file. Use --file to find out who holds a file.

With --json, prints one object with the keys resources, range_files, truncated, left_out, missing,
deadlocks (text, node, session, lock) and more_deadlocks. A resource has lockspace, name (quoted),
plain_name (not quoted; null unless it is UTF-8), name_hex, stands_for, policy, lease_ms and locks.
A lock has id, node, session, lock, queue, granted, requested, token, age_ms, retained, blocked_by,
behind, more_blockers, held_for, owner, timeout_ms, cached (possibly unused), process, pid and
program (pid, user, on_end, stopped). That of a job also has job (its state) and slots, and that
of a leader has value.`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			req.Prefix = []byte(prefix)
			if len(args) > 0 {
				if args[0] == "" || prefix != "" || file != "" {
					return tool.Usage("NAME cannot be empty, or be combined with --prefix or --file")
				}
				req.Prefix, req.WholeName = []byte(args[0]), true
			}
			if file != "" {
				var err error
				if req.Lockspace, req.Inode, err = findFile(file); err != nil {
					return err
				}
			}
			return showLocks(cmd.Context(), env, &req)
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&req.Lockspace, "lockspace", "", "only lockspace `L`")
	flags.StringVar(&prefix, "prefix", "", "only resources whose name begins with `P`")
	flags.StringVar(&file, "file", "", "only locks on `PATH`, a file in a locally mounted cluster file system")
	cmd.MarkFlagsMutuallyExclusive("file", "lockspace")
	cmd.MarkFlagsMutuallyExclusive("file", "prefix")
	flags.BoolVar(&req.Contended, "contended", false, "only resources with waiting requests, and their wait chains")
	flags.BoolVar(&req.Contended, "blocked", false, "the same as --contended")
	flags.StringVar(&req.Node, "node", "", "only resources on which node `NODE` has a lock or a request")
	flags.Uint32Var(&req.Limit, "limit", DefaultLimit, "at most `N` resources, 0 for the server's maximum")
	return cmd
}

// List is the master's whole answer.
type List struct {
	diagnosis.Folded
	// blocked says that it has only what requests wait for, and is printed with their wait chains.
	blocked   bool
	files     []*gulmv1.RangeFile
	truncated bool
	// leftOut is how many resources and files a truncated list has no room for.
	leftOut       uint64
	deadlocks     []*gulmv1.Deadlock
	moreDeadlocks bool
	// missing says which locks of the kernels' DLM are not in the list, and why.
	missing []string
	// sessions are those of all nodes, by number.
	sessions map[uint64]*gulmv1.Session
}

func showLocks(ctx context.Context, env *tool.Env, req *gulmv1.LocksRequest) error {
	c, err := env.Cluster()
	if err != nil {
		return err
	}
	ctx, cancel := env.Limit(ctx)
	defer cancel()
	transport.RepairTexts(req)

	var list *List
	err = c.Master(ctx, tool.Call{Again: true, Standby: true, Do: func(ctx context.Context, conn *grpc.ClientConn) (err error) {
		if list, err = Receive(ctx, conn, req); err != nil || len(list.Resources) == 0 {
			return err
		}
		list.sessions, err = receiveSessions(ctx, conn, list.sessionsRequest())
		return err
	}})
	if err != nil {
		return fmt.Errorf("list locks: %w", err)
	}
	return list.show(env)
}

func (l *List) show(env *tool.Env) error {
	if env.JSON {
		return l.printJSON(env)
	}
	w, flush := tool.Buffered(env.Stdout)
	return cmp.Or(printLocks(w, l), flush())
}

// Receive receives the list, which comes in several messages.
func Receive(ctx context.Context, conn *grpc.ClientConn, req *gulmv1.LocksRequest) (*List, error) {
	stream, err := gulmv1.NewAdminServiceClient(conn).Locks(ctx, req)
	if err != nil {
		return nil, err
	}

	list := &List{blocked: req.GetContended()}
	for {
		reply, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			list.Folded, list.files = diagnosis.FoldJobs(arrange(list.Resources, req)), arrange(list.files, req)
			return list, nil
		}
		if err != nil {
			return nil, err
		}
		list.Resources = append(list.Resources, reply.GetResources()...)
		list.files = append(list.files, reply.GetRangeFiles()...)
		list.truncated = list.truncated || reply.GetTruncated()
		list.leftOut += reply.GetLeftOut()
		list.deadlocks = append(list.deadlocks, reply.GetDeadlocks()...)
		list.moreDeadlocks = list.moreDeadlocks || reply.GetMoreDeadlocks()
		list.missing = append(list.missing, reply.GetMissing()...)
	}
}

func printLocks(w io.Writer, list *List) error {
	for _, r := range list.Resources {
		fmt.Fprintf(w, "%s%s\n", ResourceName(r), policyWords(r))
		printTable := list.printQueues
		if diagnosis.IsJobLock(r) {
			printTable = list.printJobs
		}
		if err := printTable(w, r); err != nil {
			return err
		}
		list.printEndHold(w, r)
		fmt.Fprintln(w)
	}
	if err := printRanges(w, list.files); err != nil {
		return err
	}

	if list.blocked {
		if err := newChains(w, list).print(); err != nil {
			return err
		}
	}
	if _, err := fmt.Fprintln(w, list.summary()); err != nil {
		return err
	}
	for _, why := range list.missing {
		fmt.Fprintf(w, "!! NOT COMPLETE: %s\n", tool.Line(why))
	}
	return printDeadlocks(w, list.deadlocks, list.moreDeadlocks)
}

// printQueues prints a line for each lock and request of a resource.
func (l *List) printQueues(w io.Writer, r *gulmv1.Resource) error {
	rows := [][]string{{"LOCK", "QUEUE", "MODE", "AGE", "TOKEN", "PROCESS", "NOTE"}}
	index := indexLocks(r)
	for _, x := range r.GetLocks() {
		rows = append(rows, []string{
			lockID(x), tool.Queue(x.GetQueue()), modes(x), tool.Ago(x.GetAgeMs()), token(x),
			l.program(x), strings.Join(lockNotes(index, x), "; "),
		})
	}
	return tool.Table(w, "  ", rows, "TOKEN")
}

// ResourceName returns the lockspace and the name of a resource. Names of the kernel's DLM are for programs, so what they
// stand for takes their place.
func ResourceName(r *gulmv1.Resource) string {
	name := names.QuoteJob(string(r.GetName()))
	if r.GetStandsFor() != "" {
		name = tool.Line(r.GetStandsFor())
	}
	return tool.Line(r.GetLockspace()) + " " + name
}

// program names the process that a lock belongs to; "-" if its session has ended.
func (l *List) program(x *gulmv1.Lock) string {
	if x.GetPid() != 0 {
		return fmt.Sprintf("pid %d", x.GetPid())
	}
	if s := l.sessions[x.GetSession()]; s != nil {
		return ProgramWords(s)
	}
	return "-"
}

// summary returns how much the list has, and how to see what it has no room for.
func (l *List) summary() string {
	text, others := l.jobSummary()
	if text == "" {
		text = tool.Count(uint64(others), "resource")
	} else if others > 0 {
		text += ", " + tool.Count(uint64(others), "other resource")
	}
	if len(l.files) > 0 {
		text += ", " + tool.Count(uint64(len(l.files)), "file") + " with ranges"
	}
	if !l.truncated {
		return text
	}
	more := "there are more"
	if l.leftOut > 0 {
		more = strconv.FormatUint(l.leftOut, 10) + " more are omitted"
	}
	return text + "; " + more + ": raise --limit, or narrow it with --lockspace, --prefix, --node or --blocked"
}

// lockNames are the parts of the name of a lock.
type lockNames interface {
	GetNode() string
	GetSession() uint64
	GetLock() uint64
}

// lockID names a lock: session numbers are the cluster's, lock numbers the
// session's. Those of the kernel's DLM are as in its files of debugfs, also if the lock servers manage them: they end with the
// kernel's number.
func lockID(l lockNames) string {
	if number, isKernel := kernelNumber(l.GetSession(), l.GetLock()); isKernel {
		return fmt.Sprintf("%s/kernel/%x", tool.Line(l.GetNode()), number)
	}
	return fmt.Sprintf("%s/%d/%d", tool.Line(l.GetNode()), l.GetSession(), l.GetLock())
}

// kernelNumber returns the kernel's number of a lock, if it is one of the kernel's DLM; see gulm.v1.Lock.
func kernelNumber(session, lock uint64) (number uint32, isKernel bool) {
	if session != 0 && lock < machine.FirstOwnNumber {
		return 0, false
	}
	return uint32(lock), true
}

// modes returns the granted and the requested mode of a lock, as far as it has them.
func modes(l *gulmv1.Lock) string {
	switch l.GetQueue() {
	case gulmv1.Queue_QUEUE_CONVERTING:
		return tool.Mode(l.GetGranted()) + " -> " + tool.Mode(l.GetRequested())
	case gulmv1.Queue_QUEUE_WAITING:
		return tool.Mode(l.GetRequested())
	}
	return tool.Mode(l.GetGranted())
}

func token(l *gulmv1.Lock) string {
	if l.GetToken() == 0 {
		return "-"
	}
	return strconv.FormatUint(l.GetToken(), 10)
}

// lockNotes returns what a lock is retained for and what blocks it.
func lockNotes(index lockIndex, l *gulmv1.Lock) []string {
	var notes []string
	if note := holderNote(l); note != "" {
		notes = append(notes, note)
	}

	by, behind := index.blockers(l)
	var list []string
	for _, b := range by {
		retained := ""
		if b.GetRetained() {
			retained = ", retained"
		}
		list = append(list, fmt.Sprintf("%s (%s%s)", lockID(b), tool.Mode(b.GetGranted()), retained))
	}
	if len(list) > 0 {
		notes = append(notes, "blocked by "+strings.Join(list, ", "))
	}
	if behind != nil {
		notes = append(notes, "behind "+lockID(behind)+" in the queue")
	}
	return notes
}

// holderNote returns why a lock is still held, if that is not obvious.
func holderNote(l *gulmv1.Lock) string {
	switch {
	case l.GetRetained():
		return retainedNote(l.GetNode(), l.GetHeldFor())
	case l.GetCached():
		return "cached"
	case l.GetNeedsRoom() > 0:
		return roomNote(l)
	}
	return ""
}

// roomNote returns why a delegation of inodes is not returned.
func roomNote(l *gulmv1.Lock) string {
	return fmt.Sprintf("waits for room to report %d delegated locks (max_locks, max_resources)", l.GetNeedsRoom())
}

// retainedNote returns what a retained lock or range of a node waits for; heldFor is the text of
// the servers, if any.
func retainedNote(node, heldFor string) string {
	if names.IsHeldForFence(node, heldFor) {
		return "retained until " + tool.Line(node) + " is fenced"
	}
	return "retained for " + tool.Line(heldFor)
}

// JSON is the object of "gulm_tool locks --json"; see json.go.
type JSON struct {
	// Resources must be the first field; see printJSON.
	Resources []resourceJSON `json:"resources"`
	// RangeFiles are files with byte ranges; see ranges.go.
	RangeFiles []rangeFileJSON `json:"range_files"`
	// Truncated: --limit cut the list.
	Truncated bool `json:"truncated"`
	// LeftOut is how many resources and files it cut off.
	LeftOut uint64 `json:"left_out"`
	// Deadlocks are all of the cluster; see deadlocks.go.
	Deadlocks     []deadlockJSON `json:"deadlocks"`
	MoreDeadlocks bool           `json:"more_deadlocks"`
	// Missing says which locks of the kernels' DLM are not in the list, and why.
	Missing []string `json:"missing"`
}

// nameJSON is the name of a resource or file, which is arbitrary bytes.
type nameJSON struct {
	// Name is quoted, as in the tables.
	Name    string `json:"name"`
	NameHex string `json:"name_hex"`
	// PlainName is nil unless the name is UTF-8: with replacement characters it could equal another lock's name.
	PlainName *string `json:"plain_name"`
}

func nameToJSON(name []byte) nameJSON {
	out := nameJSON{Name: tool.Bytes(name), NameHex: hex.EncodeToString(name)}
	if utf8.Valid(name) {
		out.PlainName = new(string(name))
	}
	return out
}

// resourceJSON is one resource.
type resourceJSON struct {
	Lockspace string `json:"lockspace"`
	nameJSON
	Locks []lockJSON `json:"locks"`
	// StandsFor is what a resource of the kernel's DLM stands for, such as "inode 4660".
	StandsFor string `json:"stands_for"`
	policyJSON
}

// lockJSON is one lock. BlockedBy are the ids of the locks that it conflicts
// with, Behind is the id of the one that it queues behind, or empty.
type lockJSON struct {
	ID        string   `json:"id"`
	Node      string   `json:"node"`
	Session   uint64   `json:"session"`
	Lock      uint64   `json:"lock"`
	Queue     string   `json:"queue"`
	Granted   string   `json:"granted"`
	Requested string   `json:"requested"`
	Token     uint64   `json:"token"`
	AgeMs     int64    `json:"age_ms"`
	Retained  bool     `json:"retained"`
	BlockedBy []string `json:"blocked_by"`
	Behind    string   `json:"behind"`
	// MoreBlockers: BlockedBy is not complete.
	MoreBlockers bool `json:"more_blockers"`
	// HeldFor is what a retained lock waits for.
	HeldFor   string `json:"held_for"`
	Owner     uint64 `json:"owner"`
	TimeoutMs uint32 `json:"timeout_ms"`
	// Cached: its session may keep it without a use.
	Cached bool `json:"cached"`
	// Process and Program are as in nodeinfo; empty if the session has ended.
	Process string       `json:"process"`
	Program *ProgramJSON `json:"program"`
	// PID is the process that has requested a lock of the kernel's DLM last. Such a lock has session 0.
	PID uint32 `json:"pid"`
	// NeedsRoom is how many locks the holder of a delegation of inodes cannot report because of a limit.
	NeedsRoom uint32 `json:"needs_room,omitempty"`
	// Job is the state of a job. Slots are those that it holds, unless only the first slot is in use.
	Job   diagnosis.JobState `json:"job,omitempty"`
	Slots []int              `json:"slots,omitempty"`
	// Value is what a leader announces.
	Value string `json:"value,omitempty"`
}

func (l *List) printJSON(env *tool.Env) error {
	rest := JSON{
		RangeFiles: rangesToJSON(l.files), Truncated: l.truncated, LeftOut: l.leftOut,
		Deadlocks: deadlocksToJSON(l.deadlocks), MoreDeadlocks: l.moreDeadlocks,
		Missing: l.missing,
	}
	return env.PrintJSONList(rest, len(l.Resources), func(i int) any { return l.resourceToJSON(l.Resources[i]) })
}

func (l *List) resourceToJSON(r *gulmv1.Resource) *resourceJSON {
	out := &resourceJSON{r.GetLockspace(), nameToJSON(r.GetName()), make([]lockJSON, 0, len(r.GetLocks())), r.GetStandsFor(), policyToJSON(r)}
	index, ofJobs := indexLocks(r), diagnosis.IsJobLock(r)
	for _, x := range r.GetLocks() {
		entry := lockToJSON(index, x, l.sessions[x.GetSession()])
		if ofJobs {
			entry.Job, entry.Slots, entry.Value = l.stateOfJob(x), l.Slots(x), leaderValue(x)
		}
		out.Locks = append(out.Locks, entry)
	}
	return out
}

func lockToJSON(index lockIndex, l *gulmv1.Lock, s *gulmv1.Session) lockJSON {
	out := lockJSON{
		ID: lockID(l), Node: l.GetNode(), Session: l.GetSession(), Lock: l.GetLock(), Queue: tool.Queue(l.GetQueue()),
		Granted: tool.Mode(l.GetGranted()), Requested: tool.Mode(l.GetRequested()), Token: l.GetToken(), AgeMs: l.GetAgeMs(),
		Retained: l.GetRetained(), MoreBlockers: l.GetMoreBlockers(), HeldFor: l.GetHeldFor(),
		Owner: l.GetOwner(), TimeoutMs: l.GetTimeoutMs(), Cached: l.GetCached(),
		Process: s.GetProcess(), Program: ProgramToJSON(s), PID: l.GetPid(), NeedsRoom: l.GetNeedsRoom(),
	}
	by, behind := index.blockers(l)
	for _, b := range by {
		out.BlockedBy = append(out.BlockedBy, lockID(b))
	}
	if behind != nil {
		out.Behind = lockID(behind)
	}
	return out
}
