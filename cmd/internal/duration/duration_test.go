package duration

import (
	"errors"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"
)

func TestFlag_values(t *testing.T) {
	const day = 24 * time.Hour
	for text, want := range map[string]time.Duration{
		"0": 0, "0d": 0, "10": 10 * time.Second, "010": 10 * time.Second, "0.5": time.Second / 2, ".5": time.Second / 2, "-1": -time.Second,
		"250ms": time.Second / 4, "1h30m": 90 * time.Minute, "1d": day, "+7d": 7 * day, "1d12h": 36 * time.Hour, "12h1d": 36 * time.Hour,
		"1.5d": 36 * time.Hour, "-1d12h": -36 * time.Hour, "106751d23h47m16.854775807s": math.MaxInt64,
	} {
		var got value
		if err := got.Set(text); err != nil || time.Duration(got) != want {
			t.Errorf("%q: %v, %v; want %v", text, &got, err, want)
		}
	}
	for want, texts := range map[error][]string{
		errForm: {"", "-", ".", "d", ".d", "1d2", "1d-2h", "--1d", "1 d", "1day", "1w", "1D", "1.2.3", "1..d", "1,5", "1e3", "inf", "NaN", "0x10", "1:30"},
		errLong: {"106752d", "213504d", "106751d23h47m16.854775808s", "9223372037", "99999999999999999999d", "3000000h"},
	} {
		for _, text := range texts {
			got := value(7)
			if err := got.Set(text); !errors.Is(err, want) || got != 7 {
				t.Errorf("%q: %v, %v; want %v", text, &got, err, want)
			}
		}
	}
}

func TestVar_helpShowsOnlyRealDefaults(t *testing.T) {
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	var wait, timeout time.Duration
	Var(flags, &wait, "wait", 0, "")
	Var(flags, &timeout, "timeout", time.Second, "")
	if help := flags.FlagUsages(); strings.Count(help, "default") != 1 || !strings.Contains(help, "(default 1s)") || timeout != time.Second {
		t.Errorf("timeout %v, help:\n%s", timeout, help)
	}
}

func TestVar_isUsedByEveryCommand(t *testing.T) {
	plain := regexp.MustCompile(`\.DurationVarP?\(|\.DurationP?\("`)
	err := filepath.WalkDir("../..", func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}
		source, err := os.ReadFile(path)
		if plain.Match(source) {
			t.Errorf("%s defines a duration flag without duration.Var", path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
