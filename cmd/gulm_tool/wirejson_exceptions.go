package main

import (
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"lock_gulmd/cmd/gulm_tool/internal/locks"
	"lock_gulmd/cmd/internal/tool"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// exceptions has the fields whose released keys have another name or form. An empty Key leaves the field out.
var exceptions = map[protoreflect.FullName]wireKey{
	"gulm.v1.Session.unimportant": converted("important", func(s *gulmv1.Session) bool { return !s.GetUnimportant() }),

	// "gulm_tool locks" prints the same object for a program, which includes the other two fields.
	"gulm.v1.Session.program": converted("program", locks.ProgramToJSON),
	"gulm.v1.Session.stopped": {},
	"gulm.v1.Session.keepers": {},

	// "lease ended" has a space.
	"gulm.v1.Fence.state": converted("state", func(f *gulmv1.Fence) string { return tool.FenceState(f.GetState()) }),

	// It is never null.
	"gulm.v1.FenceRehearsal.outlet": converted("outlet", func(r *gulmv1.FenceRehearsal) wireObject[*gulmv1.FenceOutlet] { return wireJSON(r.GetOutlet()) }),

	// The key is the number that the member has told, -1 for none. It keeps the mark of names.MarkJournal.
	"gulm.v1.ViewMember.journal": converted("jid", (*gulmv1.ViewMember).JournalNumber),
	"gulm.v1.ViewMember.standing": converted("state", func(m *gulmv1.ViewMember) string {
		return wireWord(m.GetStanding().Descriptor(), m.GetStanding().Number())
	}),

	"gulm.v1.UpgradeReply.raise_in_ms": converted("finish_in_ms", (*gulmv1.UpgradeReply).GetRaiseInMs),
}

// converted returns a key whose value a function takes from the message.
func converted[M proto.Message, V any](name string, value func(M) V) wireKey {
	return wireKey{Name: name, convert: func(m proto.Message) any { return value(m.(M)) }}
}
