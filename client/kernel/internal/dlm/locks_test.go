package dlm

import (
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/cmd/proctest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// Open returns the content of a file, which may be endless.
func (m *testMachine) Open(p string) (io.ReadCloser, error) {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	text, ok := m.files[p]
	if !ok {
		return nil, fs.ErrNotExist
	}
	if text == "endless" {
		return io.NopCloser(endless{}), nil
	}
	return io.NopCloser(strings.NewReader(text)), nil
}

func (m *testMachine) Monotonic() time.Duration { return 100 * time.Second }

// ServedRanges returns two files.
func (m *testMachine) ServedRanges(lockspace string, wanted func(string) bool) (found []*gulmv1.RangeFile) {
	for _, name := range []string{"4660", "77"} {
		if m.serves && wanted(name) {
			found = append(found, &gulmv1.RangeFile{Lockspace: lockspace, Name: []byte(name)})
		}
	}
	return found
}

func (m *testMachine) SendKernelLocks(part *gulmv1.KernelLocks) {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	m.answers = append(m.answers, part)
}

// endless is a file with more locks than can be read in time.
type endless struct{}

func (endless) Read(buf []byte) (int, error) {
	time.Sleep(time.Millisecond)
	return copy(buf, "rsb 0 0 0 0 0 0 0 3 str abc\n"), nil
}

// recorded returns what a kernel has written of a lockspace.
func recorded(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile("testdata/" + name)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// list asks the daemon of node 1, whose kernel has one lockspace, and returns the answer as text.
func list(t *testing.T, file string, q *gulmv1.KernelLocksQuery) (lines []string, answer []*gulmv1.KernelLocks) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1)
		w.startAll()
		m := w.machines[1]
		m.mount("data")
		w.mu.Lock()
		m.serves = q.GetId() == 7
		if file != "" {
			m.files[debugFolder+"/data_all"] = file
		}
		w.mu.Unlock()
		if q.Request == nil {
			q.Request = &gulmv1.LocksRequest{}
		}
		if q.Request.Limit == 0 {
			q.Request.Limit = 1000
		}
		q.Id, q.TimeMs, q.Nodes = 7, 1000, map[uint32]string{1: "n1", 2: "n2"}
		m.daemon.ListLocks(q)
		time.Sleep(5 * time.Second)
		w.mu.Lock()
		defer w.mu.Unlock()
		answer = m.answers
	})
	for i, part := range answer {
		if part.GetId() != 7 || part.GetLast() != (i == len(answer)-1) {
			t.Errorf("part %d of %d: %v", i, len(answer), part)
		}
		for _, r := range part.GetResources() {
			name := r.GetStandsFor()
			if name == "" {
				name = fmt.Sprintf("%q", r.GetName())
			}
			line := r.GetLockspace() + " " + name + ":"
			for _, l := range r.GetLocks() {
				line += fmt.Sprintf(" %s/%x", l.GetNode(), l.GetLock())
				if l.GetQueue() != gulmv1.Queue_QUEUE_WAITING {
					line += " " + strings.TrimPrefix(l.GetGranted().String(), "MODE_")
				}
				if l.GetQueue() != gulmv1.Queue_QUEUE_GRANTED {
					line += ">" + strings.TrimPrefix(l.GetRequested().String(), "MODE_")
				}
			}
			lines = append(lines, line)
		}
		for _, f := range part.GetRangeFiles() {
			lines = append(lines, fmt.Sprintf("%s file %s", f.GetLockspace(), f.GetName()))
		}
		lines = append(lines, part.GetMissing()...)
	}
	return lines, answer
}

const someLocks = `version rsb 1.1 lvb 1.1 lkb 1.1
rsb 0000000012345678 0 0 0 0 0 0 24 str        2            1234
lvb 1 32 00 00 00 00 00 00 00 00 00 00 00 00 00 00 00 00 00 00 00 00 00 00 00 00 00 00 00 00 00 00 00 00
lkb 1f 0 0 812 0 8 0 2 3 -1 0 0 0 0 90000000000 0
lkb 20 2 2a 77 0 4 10000 1 -1 5 0 0 0 0 98500000000 0
rsb 0000000012345679 0 0 0 0 0 0 24 str        2            5678
lkb 21 0 0 812 0 8 0 2 0 -1 0 0 0 0 90000000000 0
rsb 000000001234567a 2 0 0 0 0 0 24 str        5            1234
lkb 22 2 9 812 0 8 0 2 3 -1 0 0 0 0 90000000000 0
rsb 000000001234567b 0 0 0 0 0 0 7 str message
lkb 23 2 3 50 0 8 0 3 3 5 0 0 0 0 90000000000 0
`

func TestListLocks(t *testing.T) {
	inode, message := "dlm:data inode 4660: n1/1f PR n2/2a>EX", `dlm:data "message": n2/3 PR>EX`
	for name, c := range map[string]struct {
		file string
		q    *gulmv1.KernelLocksQuery
		want []string
	}{
		"all":              {someLocks, &gulmv1.KernelLocksQuery{}, []string{inode, message}},
		"since Linux 6.10": {strings.Replace(someLocks, "version rsb 1.1 lvb 1.1 lkb 1.1", "rsb ptr nodeid first_lkid flags !root_list_empty !recover_list_empty recover_locks_count len", 1), &gulmv1.KernelLocksQuery{}, []string{inode, message}},
		"one file":         {someLocks, &gulmv1.KernelLocksQuery{Request: &gulmv1.LocksRequest{Inode: 4660}}, []string{inode}},
		"one name":         {someLocks, &gulmv1.KernelLocksQuery{Request: &gulmv1.LocksRequest{Prefix: []byte("mess")}}, []string{message}},
		"one node":         {someLocks, &gulmv1.KernelLocksQuery{Request: &gulmv1.LocksRequest{Node: "n1"}}, []string{inode}},
		"other lockspace":  {someLocks, &gulmv1.KernelLocksQuery{Request: &gulmv1.LocksRequest{Lockspace: "dlm:other"}}, nil},
		"limit":            {someLocks, &gulmv1.KernelLocksQuery{Request: &gulmv1.LocksRequest{Limit: 1}}, []string{inode}},
		"managed by a node that is away": {
			someLocks, &gulmv1.KernelLocksQuery{Absent: []uint32{2}},
			[]string{inode, "dlm:data inode 4660, open: n1/22 PR", message},
		},
		"no debugfs": {"", &gulmv1.KernelLocksQuery{}, []string{"locks of dlm:data: debugfs is not mounted at /sys/kernel/debug, or the kernel was built without CONFIG_DLM_DEBUG"}},
		"other format": {
			"Resource 1234 Name\n", &gulmv1.KernelLocksQuery{},
			[]string{`locks of dlm:data: data_all: line 1: format is not known: "Resource 1234 Name"`},
		},
		"other fields": {
			someLocks[:strings.Index(someLocks, "lkb 20")] + "lkb 20 2 2a\n", &gulmv1.KernelLocksQuery{},
			[]string{`locks of dlm:data: data_all: line 5: format is not known: "lkb 20 2 2a"`},
		},
	} {
		t.Run(name, func(t *testing.T) {
			got, answer := list(t, c.file, c.q)
			if !slices.Equal(got, c.want) {
				t.Errorf("got  %q\nwant %q", got, c.want)
			}
			if last := answer[len(answer)-1]; last.GetTruncated() != (name == "limit") {
				t.Errorf("truncated: %v", last)
			}
		})
	}
}

// TestListLocks_served: byte ranges that the node serves by itself are listed, too.
func TestListLocks_served(t *testing.T) {
	inode, files := "dlm:data inode 4660: n1/1f PR n2/2a>EX", []string{"dlm:data file 4660", "dlm:data file 77"}
	for name, c := range map[string]struct {
		request *gulmv1.LocksRequest
		want    []string
	}{
		"one file":   {&gulmv1.LocksRequest{Inode: 4660}, []string{inode, files[0]}},
		"one name":   {&gulmv1.LocksRequest{Prefix: []byte("7")}, files[1:]},
		"limit":      {&gulmv1.LocksRequest{Node: "n1", Limit: 2}, []string{inode, files[0]}},
		"other node": {&gulmv1.LocksRequest{Node: "n2", Inode: 4660}, []string{inode}},
		"waits":      {&gulmv1.LocksRequest{Contended: true, Inode: 4660}, []string{inode}},
	} {
		t.Run(name, func(t *testing.T) {
			if got, _ := list(t, someLocks, &gulmv1.KernelLocksQuery{Id: 7, Request: c.request}); !slices.Equal(got, c.want) {
				t.Errorf("got  %q\nwant %q", got, c.want)
			}
		})
	}
}

// TestListLocks_bounds: a file system with a million locks neither occupies a node nor fills a message.
func TestListLocks_bounds(t *testing.T) {
	got, _ := list(t, "endless", &gulmv1.KernelLocksQuery{})
	if len(got) != 1 || !strings.Contains(got[0], "were read within 1s: raise --timeout") {
		t.Errorf("an endless list: %q", got)
	}

	var many strings.Builder
	for i := range 5000 {
		fmt.Fprintf(&many, "rsb 0 0 0 0 0 0 0 24 str %8x%16x\nlkb %x 0 0 812 0 8 0 2 3 -1 0 0 0 0 90000000000 0\n", 2, i, i)
	}
	_, answer := list(t, many.String(), &gulmv1.KernelLocksQuery{Request: &gulmv1.LocksRequest{Limit: 2000}})
	listed := 0
	for _, part := range answer {
		if listed += len(part.GetResources()); len(part.GetResources()) > locksPerMessage {
			t.Errorf("a part has %d resources", len(part.GetResources()))
		}
	}
	if listed != 2000 || !answer[len(answer)-1].GetTruncated() {
		t.Errorf("%d resources of 5000 with a limit of 2000", listed)
	}
}

func FuzzReadLocks(f *testing.F) {
	f.Add(someLocks)
	f.Fuzz(func(t *testing.T, text string) {
		proctest.Bound(t, len(text))
		_ = readLocks(strings.NewReader(text), func(*kernelResource) (bool, error) { return true, nil }, func(r *kernelResource) error {
			for i := range r.locks {
				if l := &r.locks[i]; l.status < statusWaiting || l.status > statusConvert || max(l.granted, l.wanted) > 5 {
					t.Errorf("lock %+v", l)
				}
			}
			return nil
		})
	})
}

// TestListLocks_recorded reads what kernels have written of a GFS2 on two nodes.
func TestListLocks_recorded(t *testing.T) {
	want := map[string][]string{
		"linux-6.1.txt": {
			"dlm:data inode 4394: n1/10 EX", "dlm:data inode 4395, open: n1/18 PR", "dlm:data resource group 67601: n1/1d EX",
			"dlm:data inode 67605, open: n2/32 PR n1/1e PR",
		},
		"linux-6.12.txt": {
			"dlm:data inode 67605: n2/33 PR n1/1f PR", "dlm:data inode 67605, open: n2/32 PR n1/1e PR", "dlm:data resource group 67601: n1/1d EX",
			"dlm:data inode 4657: n1/1c PR n2/35 PR", "dlm:data inode 4657, open: n2/34 PR n1/1b PR",
		},
	}
	for name, want := range want {
		if got, _ := list(t, recorded(t, name), &gulmv1.KernelLocksQuery{}); !slices.Equal(got, want) {
			t.Errorf("%s:\ngot  %q\nwant %q", name, got, want)
		}
	}
}
