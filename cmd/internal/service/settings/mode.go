package settings

import (
	"fmt"
	"strconv"

	"github.com/pelletier/go-toml/v2/unstable"
)

// Mode is the permissions of a socket, 0 to 0o777.
type Mode uint32

// ownerOnly replaces a mode whose meaning is unknown. The default might admit more users than were meant.
const ownerOnly Mode = 0o600

// String returns the mode as chmod takes it.
func (m Mode) String() string { return fmt.Sprintf("%04o", uint32(m)) }

// decimalModes are common modes as YAML and JSON tools print them. Read as octal, these digits are of no use, and most would
// let other users write.
var decimalModes = map[string]Mode{"416": 0o640, "420": 0o644, "432": 0o660, "436": 0o664, "504": 0o770}

// toMode reads digits as octal, as chmod does, and a number with a prefix (0o660, 0x1b0) by its value.
func (v *value) toMode(to *Mode) *flaw {
	const remedy = `is not a mode: write octal digits up to "0777", such as "0660"`
	if v.twice {
		defer func() { *to = ownerOnly }()
	}
	if v.kind == unstable.String && v.text == "" {
		return nil
	}
	digits := v.text
	n, isNumber := v.number()
	if isNumber {
		digits = strconv.FormatFloat(n, 'f', -1, 64)
	}
	octal, notOctal := strconv.ParseUint(digits, 8, 9)

	if prefix := v.text[:min(2, len(v.text))]; prefix == "0o" || prefix == "0x" || prefix == "0b" {
		if mode, err := strconv.ParseUint(v.text, 0, 9); err == nil {
			*to = Mode(mode)
			return nil
		}
		*to = ownerOnly
		return v.flaw(notOctal == nil, remedy)
	}
	if mode, ok := decimalModes[digits]; ok {
		*to = mode
		return v.flaw(true, fmt.Sprintf(`looks like %v in decimal: write "%[1]v", or "0%s" if that is meant`, mode, digits))
	}
	if notOctal != nil {
		*to = ownerOnly
		return v.flaw(v.kind == unstable.Bool, remedy)
	}
	*to = Mode(octal)
	if v.kind == unstable.Float {
		return v.flaw(true, remedy)
	}
	return nil
}
