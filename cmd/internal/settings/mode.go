package settings

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
)

// Mode is the permissions of a socket, 0 to 0o777.
type Mode uint32

// String returns the mode as chmod takes it.
func (m Mode) String() string { return fmt.Sprintf("%04o", uint32(m)) }

// parseMode reads digits as octal, as chmod does, and a number with a prefix (0o660) by its value.
func parseMode(text string) (Mode, error) {
	base, marked := 8, strings.HasPrefix(text, "0")
	if marked {
		base = 0
	}
	mode, err := strconv.ParseUint(text, base, 9)
	// YAML and JSON tools print 0o660 as 432. Read as octal, that would let every user connect.
	owner, group, others := mode>>6, mode>>3&7, mode&7
	implausible := owner < 6 && (group&^owner != 0 || others&^group != 0)
	if err != nil || (implausible && !marked) {
		return 0, errors.New(`is not a mode: write 0 and three octal digits in quotes, such as "0660"`)
	}
	return Mode(mode), nil
}
