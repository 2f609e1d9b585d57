// Package duration reads the durations of flags and settings.
package duration

import (
	"errors"
	"math"
	"strings"
	"time"

	"github.com/spf13/pflag"
)

const numerals = "0123456789."

var (
	errForm = errors.New("not a duration: write seconds, or numbers with the units ms, s, m, h and d, as in 10, 1.5s, 5m or 1d12h")
	errLong = errors.New("too long: write at most 106751d, as in 10, 1.5s, 5m or 1d12h")
)

// Parse is time.ParseDuration with the further unit d, which is 24 hours. Each number but 0 needs a unit.
func Parse(text string) (time.Duration, error) {
	if d, err := time.ParseDuration(text); err == nil {
		return d, nil
	}
	rest := unsigned(text)
	if rest == "" {
		return 0, errForm
	}
	var sum time.Duration
	for rest != "" {
		var number, unit string
		number, unit, rest = cutPart(rest)
		times := int64(1)
		if unit == "d" {
			unit, times = "h", 24
		}
		if _, err := time.ParseDuration("1" + unit); err != nil || !isNumber(number) {
			return 0, errForm
		}
		d, err := time.ParseDuration(number + unit) // the form is right, so only the size can be wrong
		if err != nil || int64(d) > (math.MaxInt64-int64(sum))/times {
			return 0, errLong
		}
		sum += time.Duration(int64(d) * times)
	}
	if text[0] == '-' {
		return -sum, nil
	}
	return sum, nil
}

// cutPart splits off the first number and its unit.
func cutPart(text string) (number, unit, rest string) {
	rest = strings.TrimLeft(text, numerals)
	number = text[:len(text)-len(rest)]
	if next := strings.IndexAny(rest, numerals); next >= 0 {
		return number, rest[:next], rest[next:]
	}
	return number, rest, ""
}

func unsigned(text string) string {
	if rest, negative := strings.CutPrefix(text, "-"); negative {
		return rest
	}
	return strings.TrimPrefix(text, "+")
}

// isNumber reports whether the text consists of digits and at most one decimal point.
func isNumber(text string) bool {
	digits := strings.Replace(text, ".", "", 1)
	return digits != "" && strings.Trim(digits, "0123456789") == ""
}

// WithUnit returns the value of a flag in the form for Parse: a bare number means seconds, as for flock(1).
func WithUnit(text string) string {
	if isNumber(unsigned(text)) {
		return text + "s"
	}
	return text
}

// Var defines a duration flag, like flags.DurationVar. The flag also accepts days and a bare number of seconds.
// The command checks the range, and so the sign.
func Var(flags *pflag.FlagSet, to *time.Duration, name string, byDefault time.Duration, usage string) {
	*to = byDefault
	flag := flags.VarPF((*value)(to), name, "", usage)
	if byDefault == 0 {
		flag.DefValue = "0" // pflag leaves only this form out of the help
	}
}

// value implements pflag.Value.
type value time.Duration

func (v *value) Type() string   { return "duration" }
func (v *value) String() string { return time.Duration(*v).String() }

func (v *value) Set(text string) error {
	d, err := Parse(WithUnit(text))
	if err == nil {
		*v = value(d)
	}
	return err
}
