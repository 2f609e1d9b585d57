package proc

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"lock_gulmd/proto/host"
)

const (
	// queryLimit is how long the directory service may take to answer.
	queryLimit = 2 * time.Second
	// restPeriod is how long it is not asked after it has taken longer, so that the waits for several names do not add up.
	restPeriod = 15 * time.Second
)

// AccountDatabase is a file in /etc, and a database of getent.
type AccountDatabase string

// The databases.
const (
	Users  AccountDatabase = "passwd"
	Groups AccountDatabase = "group"
)

// Account is a user or a group.
type Account struct {
	Name string
	ID   int
	// Group is the primary group of a user.
	Group int
}

// ErrUnknownAccount is the cause of the error for a name that nothing knows. A directory service that is stopped knows none.
var ErrUnknownAccount = errors.New("unknown")

var errSilent = fmt.Errorf("the directory service does not answer within %v", queryLimit)

// silentUntil ends the restPeriod, nil before the first one.
var silentUntil atomic.Pointer[time.Time]

// ID returns the ID of a name. A number is its own ID, and needs no lookup.
func (db AccountDatabase) ID(name string) (int, error) {
	if id, err := parseID(name); err == nil {
		return id, nil
	}
	entry, err := db.Find("/", name)
	return entry.ID, err
}

// Find returns the entry with a name or a number. root is "/" for this machine. Of an image, only the files are read.
func (db AccountDatabase) Find(root, key string) (Account, error) {
	path := filepath.Join(root, "etc", string(db))
	text, unread := host.ReadFile(path, host.MaxState)
	for line := range strings.Lines(string(text)) {
		if entry, ok := db.parse(line); ok && (entry.Name == key || strconv.Itoa(entry.ID) == key) {
			return entry, nil
		}
	}
	if filepath.Clean(root) != "/" || key == "" || strings.HasPrefix(key, "-") {
		return Account{}, errors.Join(fmt.Errorf("%w in %s", ErrUnknownAccount, path), unread)
	}

	const notFound = 2 // an exit status of getent
	line, err := query("getent", string(db), key)
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() == notFound {
		return Account{}, fmt.Errorf("%w to getent %s", ErrUnknownAccount, db)
	}
	if err != nil {
		return Account{}, fmt.Errorf("not in %s, and getent has failed: %w", path, err)
	}
	entry, ok := db.parse(line) // a directory may spell the name differently
	if !ok {
		return Account{}, fmt.Errorf("getent %s has printed no entry", db)
	}
	return entry, nil
}

// IsMember reports whether a user is in a group. The directory service is asked only if the local files do not say so.
func (user Account) IsMember(gid int) (bool, error) {
	if slices.Contains(user.localGroups(), gid) {
		return true, nil
	}
	groups, err := user.Groups()
	return slices.Contains(groups, gid), err
}

// Groups returns the IDs of all groups of a user, in order. With an error, they are those of the local files.
func (user Account) Groups() ([]int, error) {
	groups := user.localGroups()
	text, err := query("id", "-G", "--", user.Name)
	for field := range strings.FieldsSeq(text) {
		if gid, err := parseID(field); err == nil {
			groups = append(groups, gid)
		}
	}
	slices.Sort(groups)
	return slices.Compact(groups), err
}

func (user Account) localGroups() []int {
	groups := []int{user.Group}
	text, _ := host.ReadFile("/etc/group", host.MaxState) // then only id knows them
	for line := range strings.Lines(string(text)) {
		members := strings.TrimSpace(line[strings.LastIndex(line, ":")+1:])
		if group, ok := Groups.parse(line); ok && slices.Contains(strings.Split(members, ","), user.Name) {
			groups = append(groups, group.ID)
		}
	}
	return groups
}

// parse reads a line of passwd(5) or group(5).
func (db AccountDatabase) parse(line string) (entry Account, ok bool) {
	fields := strings.Split(strings.TrimSpace(line), ":")
	if len(fields) < 3 || strings.IndexAny(fields[0], "#+-") == 0 { // a comment, or a reference to NIS
		return entry, false
	}
	var err error
	entry.Name = fields[0]
	if entry.ID, err = parseID(fields[2]); err != nil || db == Groups {
		return entry, err == nil
	}
	if len(fields) < 4 {
		return entry, false
	}
	entry.Group, err = parseID(fields[3])
	return entry, err == nil
}

func parseID(text string) (int, error) {
	id, err := strconv.ParseUint(text, 10, 32)
	return int(id), err
}

// query runs a program that asks the directory service, and returns its output.
func query(program string, args ...string) (string, error) {
	if until := silentUntil.Load(); until != nil && time.Now().Before(*until) {
		return "", errSilent
	}
	ctx, cancel := context.WithTimeout(context.Background(), queryLimit)
	defer cancel()
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Dir, cmd.WaitDelay = "/", queryLimit/10
	out, err := cmd.Output()
	if err != nil && ctx.Err() != nil {
		silentUntil.Store(new(time.Now().Add(restPeriod)))
		return "", errSilent
	}
	return string(out), err
}
