package codec

import (
	"bytes"
	"encoding/binary"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/byterange"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/record"
	"lock_gulmd/server/internal/state/retained"
)

// raw is a record of a snapshot.
type raw struct {
	kind kind
	data []byte
}

// split takes a snapshot apart; join puts it together.
func split(data []byte) []raw {
	var out []raw
	for len(data) > 0 {
		n, m := binary.Uvarint(data[1:])
		end := 1 + m + int(n)
		out, data = append(out, raw{kind(data[0]), data[1+m : end]}), data[end:]
	}
	return out
}

func join(rs []raw) []byte {
	var out []byte
	for _, r := range rs {
		out = append(binary.AppendUvarint(append(out, byte(r.kind)), uint64(len(r.data))), r.data...)
	}
	return out
}

// edit changes the first record of a kind for which change reports true.
func edit[T any, P interface {
	*T
	record.Record
}](k kind, change func(P) bool) func([]raw) []raw {
	return func(rs []raw) []raw {
		for i := range rs {
			r := P(new(T))
			if rs[i].kind != k {
				continue
			}
			if err := record.Read(rs[i].data, r); err != nil {
				panic(err)
			}
			if change(r) {
				rs[i].data = record.Append(nil, r)
				return rs
			}
		}
		panic("no such record: " + k.String())
	}
}

// spoilt is something that a snapshot must not be, and a part of the error.
type spoilt struct {
	name, says string
	spoil      func([]raw) []raw
}

var misplaced = []spoilt{
	{"no header", "record 1 (node) is damaged or was written by another version", func(rs []raw) []raw { return rs[1:] }},
	{"two headers", "record 2 (header)", func(rs []raw) []raw { return slices.Insert(rs, 1, rs[0]) }},
	{"no footer", "snapshot ends early, after record", func(rs []raw) []raw { return rs[:len(rs)-1] }},
	{"a record missing", "its footer, which counts", func(rs []raw) []raw { return slices.Delete(rs, len(rs)-2, len(rs)-1) }},
	{"a record after the footer", "after its footer", func(rs []raw) []raw { return append(rs, rs[1]) }},
	{"a node after the sessions", "(node) is damaged or was written by another version: kind 2 is out of place", func(rs []raw) []raw {
		return slices.Insert(rs, 1+slices.IndexFunc(rs, func(r raw) bool { return r.kind == kindSession }), rs[1])
	}},
	{"a node after the resources", "(node)", func(rs []raw) []raw { return slices.Insert(rs, len(rs)-1, rs[1]) }},
	{"an unknown kind", "(unknown)", func(rs []raw) []raw { return slices.Insert(rs, len(rs)-1, raw{kindFooter + 1, nil}) }},
}

var impossible = []spoilt{
	{"a node that may not log in without reason", "may not log in", edit(kindNode, func(n *member.Node) bool {
		n.Ledger.Held = true
		return n.State == member.LoggedIn
	})},
	{"an outlet twice", "twice", edit(kindNode, func(n *member.Node) bool {
		n.Ledger.Outlets = append(n.Ledger.Outlets, n.Ledger.Outlets...)
		return len(n.Ledger.Outlets) > 0
	})},
	{"an earlier fence of the future", "earlier fence", edit(kindNode, func(n *member.Node) bool {
		n.Ledger.Past = []member.Fence{{Incarnation: 1 << 40, State: member.FenceSucceeded}}
		return true
	})},
	{"a kept reply is missing", "kept", edit(kindSession, func(s *state.SessionImage) bool {
		s.Kept = s.Kept[:max(1, len(s.Kept))-1]
		return s.Applied > s.Confirmed
	})},
	{"a session without login ID", "has no login ID", edit(kindSession, func(s *state.SessionImage) bool {
		s.LoginID = member.LoginID{}
		return true
	})},
	{"a member that is no session", "", edit(kindLockspace, func(s *lock.SpaceState) bool {
		s.Members = append(s.Members, 77777)
		return true
	})},
	{"a lease under a fence", "", edit(kindLockspace, func(s *lock.SpaceState) bool { s.Lease = 10; return s.Policy == retained.PolicyFence })},
	{"no such policy", "", edit(kindLockspace, func(s *lock.SpaceState) bool { s.Policy = 77; return true })},
	{"a range of no owner", "", edit(kindRangeFile, func(f *byterange.FileState) bool {
		if len(f.Ranges) > 0 {
			f.Ranges[0].Owner = byterange.Owner{}
		}
		return len(f.Ranges) > 0
	})},
	{"a file of no lockspace", "", edit(kindRangeFile, func(f *byterange.FileState) bool { f.Lockspace = 99; return true })},
	{"a retained entry of no node", "retained entry", edit(kindRetained, func(e *retained.Entry) bool { e.Node = ""; return true })},
	{"an ended request of no session", "does not exist", edit(kindEnded, func(e *lock.EndedState) bool { e.Session = 77777; return true })},
	{"a lock that changed later", "the state is of", edit(kindResource, func(r *lock.ResourceState) bool { r.Locks[0].Changed = 1 << 40; return true })},
	{"no such mode", "", edit(kindResource, func(r *lock.ResourceState) bool { r.Locks[0].Granted = 77; return true })},
}

// TestSnapshot_strange: records out of place, fields of another version and impossible
// states are refused, and the error says where and why.
func TestSnapshot_strange(t *testing.T) {
	data := written(t, randomState(6, 900))
	if _, err := ReadSnapshot(bytes.NewReader(join(split(data)))); err != nil {
		t.Fatalf("unspoilt: %v", err)
	}
	cases := slices.Concat(misplaced, impossible)
	for k := kindHeader; k <= kindFooter; k++ {
		says := "(" + k.String() + ") is damaged or was written by another version: field 2047: unknown field"
		cases = append(cases, spoilt{"a later field: " + k.String(), says, func(rs []raw) []raw {
			i := slices.IndexFunc(rs, func(r raw) bool { return r.kind == k })
			rs[i].data = append(slices.Clone(rs[i].data), 0xf8, 0x7f, 1)
			return rs
		}})
	}
	for _, c := range cases {
		_, err := ReadSnapshot(bytes.NewReader(join(c.spoil(split(data)))))
		if err == nil || !strings.Contains(err.Error(), c.says) {
			t.Errorf("%s: %v", c.name, err)
		}
	}
}

// TestSnapshot_errorFarBehind: the error of the reader comes out after many resources, and
// also if the state is impossible, which it explains.
func TestSnapshot_errorFarBehind(t *testing.T) {
	rs := split(written(t, randomState(1, 10)))
	resource := raw{kindResource, record.Append(nil, &lock.ResourceState{Name: make([]byte, lock.MaxName)})}
	for range 2 * portions * portionSize / lock.MaxName {
		rs = slices.Insert(rs, len(rs)-1, resource)
	}
	fault := errors.New("checksum differs")
	for _, data := range [][]byte{join(rs), join(rs[:len(rs)-1])} {
		in := iotest.DataErrReader(&faulty{data, fault})
		if _, err := ReadSnapshot(in); !errors.Is(err, fault) {
			t.Errorf("%v, want %v", err, fault)
		}
	}
}

// faulty gives all data and then, instead of the end, an error.
type faulty struct {
	data []byte
	err  error
}

func (f *faulty) Read(b []byte) (int, error) {
	if len(f.data) == 0 {
		return 0, f.err
	}
	n := copy(b, f.data)
	f.data = f.data[n:]
	return n, nil
}
