package duration

import (
	"math/big"
	"regexp"
	"strings"
	"testing"
	"time"

	"lock_gulmd/cmd/proctest"
)

// FuzzParse compares each accepted duration with the exact sum of its parts.
func FuzzParse(f *testing.F) {
	for _, text := range []string{"0", "1.5s", "-1d12h", "+.5d3m2.ms1us", "106751d23h47m16s", "106752d", "10", "1w"} {
		f.Add(text)
	}
	units := map[string]time.Duration{
		"ns": 1, "us": time.Microsecond, "µs": time.Microsecond, "μs": time.Microsecond, "ms": time.Millisecond,
		"s": time.Second, "m": time.Minute, "h": time.Hour, "d": 24 * time.Hour,
	}
	part := regexp.MustCompile(`([0-9.]+)([^0-9.]+)`)
	f.Fuzz(func(t *testing.T, text string) {
		proctest.Bound(t, len(text))
		text = WithUnit(text)
		d, err := Parse(text)
		if err != nil {
			return
		}
		if again, err := Parse(d.String()); err != nil || again != d {
			t.Errorf("%v has become %v, %v", d, again, err)
		}
		if d != 0 && (d < 0) != strings.HasPrefix(text, "-") {
			t.Errorf("%v has the wrong sign", d)
		}

		const rounding = 48 // nanoseconds for each part: a day is computed from an hour
		parts, rest := part.FindAllStringSubmatch(text, -1), big.NewRat(int64(d.Abs()), 1)
		for _, p := range parts {
			n, isNumber := new(big.Rat).SetString(p[1])
			if !isNumber || units[p[2]] == 0 {
				t.Fatalf("the part %q is accepted", p[0])
			}
			rest.Sub(rest, n.Mul(n, big.NewRat(int64(units[p[2]]), 1)))
		}
		if rest.Abs(rest).Cmp(big.NewRat(int64(rounding*len(parts)), 1)) > 0 {
			t.Errorf("%v is wrong by %s ns", d, rest.FloatString(0))
		}
	})
}
