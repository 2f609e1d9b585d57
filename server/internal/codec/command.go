package codec

import (
	"encoding/binary"
	"errors"
	"fmt"

	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/record"
)

// commands are the types of commands by their number in the log. A number is never given
// to another type. Some numbers have none.
var commands = [...]commandType{
	1:  batches(),
	2:  typeOf[state.BeginTerm](),
	3:  typeOf[state.Login](),
	4:  typeOf[state.Logout](),
	5:  typeOf[state.EndSession](),
	6:  typeOf[state.Expire](),
	7:  typeOf[state.FenceBegin](),
	8:  typeOf[state.FenceStarted](),
	9:  typeOf[state.FenceAttempted](),
	10: typeOf[state.FenceSucceeded](),
	11: typeOf[state.FenceAcknowledged](),
	12: typeOf[state.FenceReleased](),
	13: typeOf[state.FenceManual](),
	14: typeOf[state.FenceSeen](),
	15: typeOf[state.LeaseEnded](),
	16: typeOf[state.PauseFencing](),
	17: typeOf[state.ResumeFencing](),
	18: typeOf[state.ForgetVanished](),
	19: typeOf[state.ServerEntered](),
	20: typeOf[state.ServerLeft](),
	21: typeOf[state.Deny](),
	22: typeOf[state.Check](),
	23: typeOf[state.OpenDoubt](),
	24: typeOf[state.CloseDoubt](),
	25: typeOf[state.ClockAdvanced](),
	26: typeOf[state.LoginBlocked](),
	27: typeOf[state.FenceReported](),
	28: typeOf[state.FoundCluster](),
	29: typeOf[state.ReplaceDisk](),
	30: typeOf[state.AdmitDisk](),
	31: typeOf[state.Configure](),
	34: typeOf[state.RemoveDisk](),
	37: typeOf[state.RaiseLevel](),
	38: typeOf[state.HoldLevel](),
	39: typeOf[state.ContinueRelease](),
	40: since(2, typeOf[state.InvalidateValues]()),
	45: since(2, typeOf[state.PowerOnStarted]()),
	46: since(2, typeOf[state.PowerOnEnded]()),
	47: since(2, typeOf[state.PowerOnSettled]()),
	55: since(3, typeOf[state.EndHolds]()),
	60: since(4, typeOf[state.NodeReturn]()),
	65: since(4, typeOf[state.FoundAhead]()),
	66: since(4, typeOf[state.AheadRebooted]()),
	70: since(4, typeOf[state.ReportKill]()),
	75: since(5, typeOf[state.RequireFence]()),
	76: since(5, typeOf[state.DropValues]()),
	77: since(5, typeOf[state.ForgetHosts]()),
	85: since(6, typeOf[state.RefuteBoot]()),
	90: since(6, typeOf[state.MarkPins]()),
	91: since(6, typeOf[state.SettlePins]()),
	99: since(1000, nextCommand()),
}

// commandType writes and reads the commands of one type.
type commandType struct {
	// level is the one with which the type came, 0 for the first.
	level uint32
	// record returns the fields of a command; false if it has another type.
	record func(state.Command) (record.Record, bool)
	read   func([]byte) (state.Command, error)
}

// known reports whether the number has a type.
func (t *commandType) known() bool { return t.read != nil }

// typeOf describes a command that is passed by value.
func typeOf[T state.Command, P interface {
	*T
	record.Record
}]() commandType {
	return commandType{
		record: func(c state.Command) (record.Record, bool) {
			if v, ok := c.(T); ok {
				return P(&v), true
			}
			return nil, false
		},
		read: func(data []byte) (state.Command, error) {
			var v T
			err := record.Read(data, P(&v))
			return v, err
		},
	}
}

// batches describes *state.Batch, the only command that is passed by its pointer.
func batches() commandType {
	return commandType{
		record: func(c state.Command) (record.Record, bool) {
			b, ok := c.(*state.Batch)
			return b, ok
		},
		read: func(data []byte) (state.Command, error) {
			b := &state.Batch{}
			return b, record.Read(data, b)
		},
	}
}

// since returns a type that came with a level. Types without it have level 1.
func since(level uint32, t commandType) commandType {
	t.level = level
	return t
}

// Encode returns the bytes of a command with the master's stamp, unix milliseconds: the
// number of its type, the stamp, and its fields.
func Encode(stamp int64, c state.Command) []byte {
	data, _ := encode(stamp, c)
	return data
}

// EncodeFor returns the bytes of a command for a cluster of a level, and ErrLevel if the
// command, or a field of it that is set, is newer.
func EncodeFor(level uint32, stamp int64, c state.Command) ([]byte, error) {
	data, needed := encode(stamp, c)
	if needed > level {
		return nil, fmt.Errorf("%T needs level %d, the cluster has level %d: %w", c, needed, level, ErrLevel)
	}
	return data, nil
}

// Level returns the level that a command needs: its own, or that of its newest field that is set.
func Level(c state.Command) uint32 {
	_, level := encode(0, c)
	return level
}

func encode(stamp int64, c state.Command) (data []byte, level uint32) {
	for number := 1; number < len(commands); number++ {
		if !commands[number].known() {
			continue
		}
		if fields, ok := commands[number].record(c); ok {
			b := append(make([]byte, 0, 512), byte(number))
			var coder record.Coder
			data = coder.Append(binary.AppendVarint(b, stamp), fields)
			return data, max(coder.Level, commands[number].level)
		}
	}
	panic(fmt.Sprintf("codec: %T has no number", c))
}

// Decode returns the command in data and its stamp. Names in a Batch share data's memory.
// Anything that this version does not know is an error: a server that skipped it would
// hold another state than the others.
func Decode(data []byte) (int64, state.Command, error) {
	if len(data) == 0 {
		return 0, nil, errors.New("command is empty")
	}
	number := int(data[0])
	if number >= len(commands) || !commands[number].known() {
		return 0, nil, fmt.Errorf("command was written by another version, upgrade this server: type %d is unknown", number)
	}
	stamp, n := binary.Varint(data[1:])
	if n <= 0 {
		return 0, nil, errors.New("command is damaged: it has no stamp")
	}
	c, err := commands[number].read(data[1+n:])
	if err != nil {
		return 0, nil, fmt.Errorf("command %T was written by another version, upgrade this server: %w", c, err)
	}
	return stamp, c, nil
}
