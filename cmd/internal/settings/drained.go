package settings

import (
	"fmt"
	"time"

	"lock_gulmd/proto/host"
	"lock_gulmd/proto/timing"
)

// drainedLimit bounds the wait of a booting node for its state directory.
const drainedLimit = 10 * time.Second

// ReadDrained reports whether a state directory says that the node is drained. Like all uses of that, it leaves a hang to another process.
func ReadDrained(dir string) (drained bool, _ error) {
	type result struct {
		out []byte
		err error
	}
	r := timing.CallWithin(drainedLimit, result{err: fmt.Errorf("%s does not answer", dir)}, func() (r result) {
		r.out, r.err = run(`[ ! -e "$1/$2" ] || echo yes`, dir, host.DrainedFile)
		return r
	})
	return len(r.out) > 0, r.err
}

// WriteDrained stores that durably. It may block for ever.
func WriteDrained(dir string, drained bool) error {
	change := map[bool]string{true: "touch", false: "rm -f"}[drained]
	_, err := run(`umask 022; mkdir -p "$1"; cd "$1"; `+change+` "$2"; sync . ..`, dir, host.DrainedFile)
	return err
}
