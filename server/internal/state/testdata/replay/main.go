// Replay is built in the source tree of each release by TestRelease_SameResults. For each step on its
// standard input it applies the command and prints what came of it.
package main

import (
	"bytes"
	"encoding/json"
	"log"
	"os"

	"lock_gulmd/server/internal/codec"
	"lock_gulmd/server/internal/state"
)

func main() {
	s := state.New()
	in, out := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	for in.More() {
		var step struct {
			Index             uint64
			Command, Snapshot []byte
		}
		check(in.Decode(&step))
		stamp, c, err := codec.Decode(step.Command)
		check(err)
		if step.Index == 1 {
			s = state.New()
		}
		answer := map[string]any{"Result": s.Apply(step.Index, stamp, c)}
		answer["Digest"] = s.Digest()
		if step.Snapshot != nil {
			var own bytes.Buffer
			check(codec.WriteSnapshot(&own, s.Clone()))
			answer["Snapshot"] = own.Bytes()
			s, err = codec.ReadSnapshot(bytes.NewReader(step.Snapshot))
			check(err)
		}
		check(out.Encode(answer))
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
