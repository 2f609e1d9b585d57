//go:build e2e

package client_test

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"log/slog"
	"maps"
	"net"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/client/internal/live"
	"lock_gulmd/cmd/devtest"
	"lock_gulmd/server/gulmtest"
)

// The tables of this file have a row for each option and setting. A row lists the calls or logins that honour it, and all others
// must fail with ErrInvalid and a remedy. Other tests check what the options do.

const (
	newLocks    = "Lock TryLock LockSet TryLockSet StartLock "
	conversions = "Convert TryConvert StartConvert "
	requests    = newLocks + conversions
	releases    = "Unlock UnlockWait StartUnlock Weaken "
	rangeCalls  = "RangeLock Flock "

	jobs = "RunLocked Lead "

	daemonLogins = "daemon/Dial daemon/RunLocked daemon/Lead "
	directLogins = "direct/Dial direct/RunLocked direct/Lead "
	logins       = daemonLogins + directLogins
	allDirect    = directLogins + "direct/WatchLeader "
	anyUse       = daemonLogins + "daemon/WatchLeader " + allDirect
)

var lockOptions = map[string]struct {
	option     client.Option
	honouredBy string
}{
	"NotifyHolders":    {client.NotifyHolders, requests},
	"NoBlocking":       {client.NoBlocking, newLocks},
	"Value":            {client.Value, requests + releases},
	"SpoilValue":       {client.SpoilValue, conversions + releases},
	"QueueBehind":      {client.QueueBehind, conversions},
	"DemoteOnDeadlock": {client.DemoteOnDeadlock, "Convert StartConvert"},
	"Persistent":       {client.Persistent, requests},
	"NoVictim":         {client.NoVictim, requests + rangeCalls},
	"Expedite":         {client.Expedite, "Lock StartLock"},
	"AtHead":           {client.AtHead, requests},
	"AnyOrder":         {client.AnyOrder, requests},
	"AdoptOrphan":      {client.AdoptOrphan, newLocks},
	"DuringRecovery":   {client.DuringRecovery, requests},
	"OrShared":         {client.OrShared, requests},
	"OrDeferred":       {client.OrDeferred, requests},
	"WithOwner":        {client.WithOwner(7), requests},
	"WithOwner(0)":     {client.WithOwner(0), ""},
	"WithTimeout":      {client.WithTimeout(time.Minute), requests + rangeCalls},
	"TellWait":         {client.TellWait(), "StartLock StartConvert"},
}

var runOptions = map[string]struct {
	option     client.RunOption
	honouredBy string
}{
	"WithConfig":      {nil, jobs + "WatchLeader"}, // every call has it
	"WithLockspace":   {client.WithLockspace("other", client.JoinOptions{}), jobs + "WatchLeader"},
	"WithMode":        {client.WithMode(client.PR), "RunLocked"},
	"WithWait":        {client.WithWait(time.Minute), jobs},
	"WithOnWait":      {client.WithOnWait(func(string) {}), jobs},
	"WithSlots":       {client.WithSlots(2), "RunLocked"},
	"WithAnnounce":    {client.WithAnnounce("db1"), jobs},
	"WithMinHold":     {client.WithMinHold(time.Millisecond), jobs},
	"WithCommandOnly": {client.WithCommandOnly(), jobs},
	"WithMaxTime":     {client.WithMaxTime(time.Hour), jobs}, // it is about commands, which fail after a direct login
	"WithMaxTime(-1)": {client.WithMaxTime(-1), ""},
}

// joinOptions are honoured by Join and the jobs, and rejected by WatchLeader.
var joinOptions = map[string]client.JoinOptions{
	"Policy":     {Policy: client.PolicyManual},
	"Lease":      {Policy: client.PolicyLease, Lease: time.Hour},
	"Exclusive":  {Exclusive: true},
	"Existing":   {Existing: true},
	"KeepValues": {KeepValues: true},
	"FairRanges": {FairRanges: true},
	"ValueLen":   {ValueLen: 8},
	"Cache":      {Cache: &client.Cache{}},
	"OnBlocking": {OnBlocking: func(*client.Lock, client.Mode) {}},
	"OnResult":   {OnResult: func(*client.Lock, error) {}},
}

var settings = map[string]struct {
	set        func(*client.Config)
	honouredBy string
}{
	"OnEnd":           {func(c *client.Config) { c.OnEnd = client.FenceNode }, logins},
	"OnEnd KeepLocks": {func(c *client.Config) { c.OnEnd = client.KeepLocks }, daemonLogins},
	"OnEnd unknown":   {func(c *client.Config) { c.OnEnd = client.FenceNode + 1 }, ""},
	"Lease":           {func(c *client.Config) { c.Lease = time.Hour }, daemonLogins},
	"Locked":          {func(c *client.Config) { c.Locked = true }, logins},
	"Probes":          {func(c *client.Config) { c.Probes = []client.Probe{client.RoundTripProbe()} }, directLogins},
	"Cluster":         {func(c *client.Config) { c.Cluster = cmp.Or(c.Cluster, "farm") }, allDirect},
	"Node":            {func(c *client.Config) { c.Node = cmp.Or(c.Node, "n1") }, allDirect},
	"Servers":         {func(c *client.Config) { c.Servers = append(slices.Clone(c.Servers), "127.0.0.1:1")[:1] }, allDirect},
	"BootID":          {func(c *client.Config) { c.BootID = cmp.Or(c.BootID, "boot") }, allDirect},
	"Machine":         {func(c *client.Config) { c.Machine = cmp.Or(c.Machine, "serial") }, allDirect},
	"Container":       {func(c *client.Config) { c.Container = new(false) }, allDirect},
	"Unimportant":     {func(c *client.Config) { c.Unimportant = true }, allDirect},
	"ProbeLimit":      {func(c *client.Config) { c.ProbeLimit = time.Minute }, allDirect},
	"TLS": {func(c *client.Config) {
		if c.Servers == nil { // the simulated lock servers have no certificates
			c.TLS = &tls.Config{}
		}
	}, allDirect},
	"Dialer": {func(c *client.Config) {
		if c.Dialer == nil {
			c.Dialer = func(ctx context.Context, path string) (net.Conn, error) {
				return new(net.Dialer).DialContext(ctx, "unix", path)
			}
		}
	}, anyUse},
	"Socket":      {func(*client.Config) {}, anyUse}, // both configurations have it
	"Process":     {func(c *client.Config) { c.Process = "billing" }, anyUse},
	"SinceBoot":   {func(c *client.Config) { c.SinceBoot = live.SinceBoot }, anyUse},
	"Log":         {func(c *client.Config) { c.Log = slog.New(slog.DiscardHandler) }, anyUse},
	"MaxInFlight": {func(c *client.Config) { c.MaxInFlight = 2 }, anyUse},
	"BatchLimit":  {func(c *client.Config) { c.BatchLimit = 2 }, anyUse},
	"PauseMin":    {func(c *client.Config) { c.PauseMin = time.Millisecond }, anyUse},
	"PauseMax":    {func(c *client.Config) { c.PauseMax = time.Minute }, anyUse},
	"CallLimit":   {func(c *client.Config) { c.CallLimit = time.Minute }, anyUse},
}

// trial is the lockspace of the calls in lockCalls.
type trial struct {
	*testing.T
	space   *client.Lockspace
	results chan error
	// name and mode are those of the next request.
	name string
	mode client.Mode
}

func (x *trial) held() *client.Lock {
	return must[*client.Lock](x.T)(x.space.Lock(x.Context(), x.name, client.PW))
}

func (x *trial) set() []client.SetEntry { return []client.SetEntry{{Name: x.name, Mode: client.EX}} }

func (x *trial) result(err error) error {
	if err != nil {
		return err
	}
	if err = <-x.results; errors.Is(err, client.ErrWaits) { // for the kept lock
		return <-x.results
	}
	return err
}

func errOf(_ any, err error) error { return err }

var lockCalls = map[string]func(*trial, client.Option) error{
	"Lock":       func(x *trial, o client.Option) error { return errOf(x.space.Lock(x.Context(), x.name, x.mode, o)) },
	"TryLock":    func(x *trial, o client.Option) error { return errOf(x.space.TryLock(x.Context(), x.name, x.mode, o)) },
	"LockSet":    func(x *trial, o client.Option) error { return errOf(x.space.LockSet(x.Context(), x.set(), o)) },
	"TryLockSet": func(x *trial, o client.Option) error { return errOf(x.space.TryLockSet(x.Context(), x.set(), o)) },
	"StartLock": func(x *trial, o client.Option) error {
		return x.result(errOf(x.space.StartLock(x.Context(), x.name, x.mode, o)))
	},
	"Convert":    func(x *trial, o client.Option) error { return x.held().Convert(x.Context(), client.EX, o) },
	"TryConvert": func(x *trial, o client.Option) error { return x.held().TryConvert(x.Context(), client.EX, o) },
	"StartConvert": func(x *trial, o client.Option) error {
		return x.result(x.held().StartConvert(x.Context(), client.EX, o))
	},
	"Unlock":      func(x *trial, o client.Option) error { return x.held().Unlock(o.(client.Flag)) },
	"UnlockWait":  func(x *trial, o client.Option) error { return x.held().UnlockWait(x.Context(), o.(client.Flag)) },
	"StartUnlock": func(x *trial, o client.Option) error { return x.result(x.held().StartUnlock(o.(client.Flag))) },
	"Weaken":      func(x *trial, o client.Option) error { return x.held().Weaken(client.NL, nil, o.(client.Flag)) },
	"RangeLock": func(x *trial, o client.Option) error {
		return errOf(x.space.RangeLock(x.Context(), x.name, client.Range{Kind: client.RangeWrite}, o))
	},
	"Flock": func(x *trial, o client.Option) error {
		return errOf(x.space.Flock(x.Context(), x.name, 1, client.RangeWrite, o))
	},
}

var runCalls = map[string]func(ctx context.Context, name string, options ...client.RunOption) error{
	"RunLocked": func(ctx context.Context, name string, options ...client.RunOption) error {
		return client.RunLocked(ctx, name, func(context.Context) error { return nil }, options...)
	},
	"Lead": func(ctx context.Context, name string, options ...client.RunOption) error {
		return client.Lead(ctx, name, func(context.Context, uint64) error { return nil }, options...)
	},
	"WatchLeader": func(ctx context.Context, name string, options ...client.RunOption) error {
		for _, err := range client.WatchLeader(ctx, name, options...) {
			return err
		}
		return errors.New("no result")
	},
}

var remedy = regexp.MustCompile(`\b(use|give|set|remove|pass|want|needs|must be|only|cannot have)\b`)

// checkCell checks the result of a call with the option of a row.
func checkCell(t *testing.T, row, call, honouredBy string, err error) {
	t.Helper()
	if slices.Contains(strings.Fields(honouredBy), call) {
		if err != nil {
			t.Errorf("%s with %s: %v", call, row, err)
		}
	} else if !errors.Is(err, client.ErrInvalid) || !remedy.MatchString(err.Error()) {
		t.Errorf("%s with %s: %v; want ErrInvalid and a remedy", call, row, err)
	}
}

func logIn(t *testing.T, cfg client.Config) *client.Node {
	node := must[*client.Node](t)(client.Dial(t.Context(), cfg))
	t.Cleanup(func() { _ = node.Close() })
	return node
}

func checkLockOptions(t *testing.T, cfg client.Config) {
	node := logIn(t, cfg)
	for kind, cache := range map[string]*client.Cache{"plain": nil, "cache": {}, "write-back": {OnGiveBack: func(string, client.Mode, client.Mode) {}}} {
		x := &trial{T: t, results: make(chan error, 1)}
		x.space = must[*client.Lockspace](t)(node.Join(t.Context(), kind, client.JoinOptions{
			Cache: cache, OnResult: func(_ *client.Lock, err error) { x.results <- err },
		}))
		for name, row := range lockOptions {
			for call, try := range lockCalls {
				if _, isFlag := row.option.(client.Flag); !isFlag && slices.Contains(strings.Fields(releases), call) {
					continue // it does not compile
				}
				if x.name, x.mode = name+call, client.EX; name == "Expedite" {
					x.mode = client.NL
				}
				if err := x.held().Unlock(); err != nil { // a kept lock must not answer for an option that is rejected
					t.Fatal(err)
				}
				err := try(x, row.option)
				if name == "AdoptOrphan" && errors.Is(err, client.ErrNotHeld) { // the servers have looked for one
					err = nil
				}
				honouredBy := row.honouredBy
				if kind == "write-back" {
					honouredBy = strings.TrimSuffix(honouredBy, rangeCalls)
				}
				checkCell(t, name+" in lockspace "+kind, call, honouredBy, err)
			}
		}
		if err := x.space.LeaveForce(t.Context()); err != nil {
			t.Error(err)
		}
	}
	checkCell(t, "nothing", "Logout", "Logout", node.Logout(t.Context()))
}

func checkRunOptions(t *testing.T, cfg client.Config) {
	for name, row := range runOptions {
		options := []client.RunOption{client.WithConfig(cfg)}
		if row.option != nil {
			options = append(options, row.option)
		}
		for call, try := range runCalls {
			checkCell(t, name, call, row.honouredBy, try(t.Context(), name+call, options...))
		}
	}
}

func checkJoinOptions(t *testing.T, cfg client.Config) {
	node := logIn(t, cfg)
	must[*client.Lockspace](t)(node.Join(t.Context(), "exists", client.JoinOptions{}))
	other := logIn(t, cfg)
	for name, options := range joinOptions {
		space := func(call string) string {
			if options.Existing {
				return "exists"
			}
			return name + call
		}
		joined, err := other.Join(t.Context(), space("Join"), options)
		if checkCell(t, name, "Join", "Join", err); err == nil {
			checkCell(t, name, "Leave", "Leave", joined.Leave(t.Context()))
		}
		for call, try := range runCalls {
			checkCell(t, name, call, jobs, try(t.Context(), call, client.WithConfig(cfg), client.WithLockspace(space(call), options)))
		}
	}
	checkCell(t, "Exclusive and Existing", "Join", "", errOf(other.Join(t.Context(), "both", client.JoinOptions{Exclusive: true, Existing: true})))
	checkCell(t, "nothing", "Logout", "Logout", errors.Join(node.Logout(t.Context()), other.Logout(t.Context())))

	var calls atomic.Int32
	writeBack := client.JoinOptions{Cache: &client.Cache{OnGiveBack: func(string, client.Mode, client.Mode) { calls.Add(1) }}}
	for call := range strings.FieldsSeq(jobs) {
		checkCell(t, "OnGiveBack", call, jobs, runCalls[call](t.Context(), call, client.WithConfig(cfg), client.WithLockspace("write-back", writeBack)))
		if calls.Swap(0) != 1 {
			t.Errorf("%s has not called OnGiveBack once", call)
		}
	}
}

func checkSettings(t *testing.T, login string, base client.Config) {
	for name, row := range settings {
		cfg := base
		row.set(&cfg)
		node, err := client.Dial(t.Context(), cfg)
		if err == nil {
			err = node.Logout(t.Context())
		}
		checkCell(t, name, login+"/Dial", row.honouredBy, err)
		for call, try := range runCalls {
			checkCell(t, name, login+"/"+call, row.honouredBy, try(t.Context(), name+call, client.WithConfig(cfg)))
		}
	}
}

// checkCalls is for the calls that depend on the login, and for zero values.
func checkCalls(t *testing.T, login string, cfg client.Config) {
	for onEnd, mounts := range map[client.ProgramEnd]string{client.ReleaseLocks: "direct/Mount", client.FenceNode: "direct/Mount daemon/Mount"} {
		cfg.OnEnd = onEnd
		node := logIn(t, cfg)
		space := must[*client.Lockspace](t)(node.Join(t.Context(), fmt.Sprint("fs", onEnd), client.JoinOptions{}))
		m, err := space.Mount(t.Context(), client.MountOptions{Journals: 1, OnRecover: func(context.Context, client.Recovery) error { return nil }})
		if err == nil {
			err = errors.Join(m.OthersMayMount(t.Context()), m.Unmount(t.Context()))
		} else if !strings.Contains(err.Error(), "Config.OnEnd") {
			t.Errorf("the setting is not named: %v", err)
		}
		checkCell(t, fmt.Sprint("OnEnd ", onEnd), login+"/Mount", mounts, err)

		ctx, noKind, noMode := t.Context(), client.Range{End: 9}, []client.SetEntry{{Name: "a", Mode: client.EX}, {Name: "b"}}
		for call, err := range map[string]error{
			"LockSet":      errOf(space.LockSet(ctx, noMode)),
			"TryLockSet":   errOf(space.TryLockSet(ctx, noMode)),
			"RangeLock":    errOf(space.RangeLock(ctx, "f", noKind)),
			"TryRangeLock": errOf(space.TryRangeLock(ctx, "f", noKind)),
			"RangeTest":    errOf(space.RangeTest(ctx, "f", noKind)),
			"RangeUnlock":  space.RangeUnlock(ctx, "f", noKind),
			"Flock":        errOf(space.Flock(ctx, "f", 1, 0)),
			"TryFlock":     errOf(space.TryFlock(ctx, "f", 1, 0)),
			"FlockTest":    errOf(space.FlockTest(ctx, "f", 1, 0)),
		} {
			checkCell(t, "a zero mode or kind", call, "RangeUnlock", err)
		}
		checkCell(t, "nothing", "Logout", "Logout", node.Logout(ctx))
	}
}

func checkAll(t *testing.T, login string, cfg client.Config) {
	checkLockOptions(t, cfg)
	checkRunOptions(t, cfg)
	checkJoinOptions(t, cfg)
	checkSettings(t, login, cfg)
	checkCalls(t, login, cfg)
}

func TestOptions_BehindTheNodeDaemon(t *testing.T) {
	checkAll(t, "daemon", devtest.Start(t, devtest.Options{}).Node("n1").Config())
}

func TestOptions_InADirectLogin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := gulmtest.NewCluster(t, 1, gulmtest.ClusterOptions{Servers: 1})
		defer c.Close()
		c.StartAll()
		boots := make(chan *gulmtest.Boot, 1)
		c.Node("n1").Boot(func(ctx context.Context, boot *gulmtest.Boot) {
			boots <- boot
			<-ctx.Done()
		})
		var cfg client.Config
		must[*client.Node](t)((<-boots).Dial(t.Context(), func(of *client.Config) { cfg = *of }))
		checkAll(t, "direct", cfg)
	})
}

// declared returns the exported names of the package by their role: constants and functions by their type or result, and calls by
// the type of their last parameter, such as "...Option".
func declared(t *testing.T) map[string][]string {
	names := map[string][]string{}
	for _, path := range must[[]string](t)(filepath.Glob("*.go")) {
		if strings.HasSuffix(path, "_test.go") || path == "internal.go" { // that is not for applications
			continue
		}
		add := func(role ast.Expr, name *ast.Ident) {
			if name.IsExported() {
				names[types.ExprString(role)] = append(names[types.ExprString(role)], name.Name)
			}
		}
		for n := range ast.Preorder(must[*ast.File](t)(parser.ParseFile(token.NewFileSet(), path, nil, 0))) {
			switch n := n.(type) {
			case *ast.ValueSpec:
				if n.Type != nil {
					add(n.Type, n.Names[0])
				}
			case *ast.FuncDecl:
				if results := n.Type.Results; results.NumFields() == 1 {
					add(results.List[0].Type, n.Name)
				}
				if params := n.Type.Params.List; len(params) > 0 {
					if last, ok := params[len(params)-1].Type.(*ast.Ellipsis); ok {
						add(last, n.Name)
					}
				}
			}
		}
	}
	return names
}

func fieldsOf[T any]() (names []string) {
	for field := range reflect.TypeFor[T]().Fields() {
		if field.IsExported() {
			names = append(names, field.Name)
		}
	}
	return names
}

func wantRows[V any](t *testing.T, table map[string]V, lists ...[]string) {
	t.Helper()
	for _, names := range lists {
		if len(names) == 0 {
			t.Errorf("no names are found for the table with %v", slices.Sorted(maps.Keys(table)))
		}
		for _, name := range names {
			if _, ok := table[name]; !ok {
				t.Errorf("%s is in no table of this file: add it, and reject it wherever it has no effect", name)
			}
		}
	}
}

func TestOptions_AllAreInTheTables(t *testing.T) {
	names := declared(t)
	wantRows(t, lockOptions, names["Flag"], names["Option"])
	wantRows(t, lockCalls, names["...Flag"], names["...Option"])
	wantRows(t, runOptions, names["RunOption"])
	wantRows(t, runCalls, names["...RunOption"])
	wantRows(t, joinOptions, fieldsOf[client.JoinOptions]())
	wantRows(t, settings, fieldsOf[client.Config]())
}
