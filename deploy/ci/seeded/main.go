// Command seeded prints the path of a build overlay with which GULM_SEED also fixes the schedule inside a testing/synctest
// bubble: the order of goroutines, select cases, simultaneous timers and maps, and the global random sources.
//
//	GULM_SEED=7 go test -overlay "$(go run ./deploy/ci/seeded)" -vet=off -cpu 1 -parallel 1 -run anySteps -tags e2e ./cmd/internal/noded
//
// It is optional, and only for tests: crypto/rand becomes predictable. It edits a copy of Go 1.27's runtime, and fails if the
// installed one differs at those places. The toolchain must be outside the module cache. Goroutines switch only where they block.
// A map with pointers as keys is searched linearly, and holds at most about 7,000.
package main

import (
	_ "embed"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

//go:embed runtime.go.txt
var added string

//go:embed maps.go.txt
var addedToMaps string

// fastHash begins the choice of a hash function in the fast paths of maps, which do not call the Hasher of the type.
const fastHash = "if memHashAESImplemented && UseAeshash {"

// edits change files of the standard library. A file must have text count times. In with, @ stands for text.
var edits = []struct {
	file       string
	count      int
	text, with string
}{
	{"runtime/rand.go", 1, "linkname rand\nfunc rand()", "linkname threadRand\nfunc threadRand()"},
	{"os/tempfile.go", 1, "runtime_rand runtime.rand", "runtime_rand runtime.threadRand"},
	{"math/rand/rand.go", 1, "runtime_rand runtime.rand", "runtime_rand runtime.seededUser"},
	{"math/rand/v2/rand.go", 1, "runtime_rand runtime.rand", "runtime_rand runtime.seededUser"},
	{"crypto/rand/rand.go", 1, "\t\"io\"\n", "@\t\"internal/synctest\"\n\tseeded \"math/rand/v2\"\n"},
	{"crypto/rand/rand.go", 1, "func Read(b []byte) (n int, err error) {", "@ if synctest.IsInBubble() { for i := range b { b[i] = byte(seeded.Uint64()) }; return len(b), nil }"},
	// The keys of the hash functions, with AES and without.
	{"internal/runtime/maps/runtime_alg.go", 2, "bootstrapRand()", "seededHashKey(i)"},
	// All places that hash a key which may be a pointer must agree, or a map loses its entries.
	{"internal/runtime/maps/map.go", 5, "typ.Hasher(", "seededHash(typ, "},
	{"internal/runtime/maps/runtime.go", 2, "typ.Hasher(", "seededHash(typ, "},
	{"internal/runtime/maps/table.go", 4, "typ.Hasher(", "seededHash(typ, "},
	{"internal/runtime/maps/runtime_fast32.go", 3, fastHash, "if seededIsPointer(typ.Key) { hash = seededPointerHash } else @"},
	{"internal/runtime/maps/runtime_fast64.go", 3, fastHash, "if seededIsPointer(typ.Key) { hash = seededPointerHash } else @"},
	// A table whose keys all have one hash cannot be split; see seededPointerHash.
	{"internal/runtime/maps/table.go", 1, "const maxTableCapacity = 1024", "const maxTableCapacity = 1 << 13"},
	{"internal/runtime/maps/table.go", 1, "func (t *table) split(typ *abi.MapType, m *Map) {", `@ if typ.Key.Kind() == abi.Pointer { fatal("seeded: a map has too many pointers as keys") }`},
	// A select starts the timers of its channels in the order of their creation, too.
	{"runtime/chan.go", 1, "\trecvq    waitq", "\tserial uintptr\n@"},
	{"runtime/chan.go", 1, "c.elemsize = uint16(elem.Size_)", "@; c.serial = seededChannels.Add(1)"},
	{"runtime/select.go", 1, "return uintptr(unsafe.Pointer(c))", "return c.serial"},
	{"runtime/select.go", 1, "cheaprandn(uint32(norder + 1))", "seededOrder(getg().bubble) % uint32(norder+1)"},
	{"runtime/time.go", 1, "t.rand = cheaprand()", "t.rand = seededOrder(getg().bubble)"},
	{"runtime/sema.go", 1, "func internal_sync_nanotime() int64 {", "@ if b := getg().bubble; b != nil { return b.now }"},
	{"runtime/mgc.go", 1, "func (t gcTrigger) test() bool {", "@ if t.kind != gcTriggerCycle && seededBubbles.Load() > 0 && gcController.heapLive.Load() < 2<<30 { return false }"},
	{"runtime/proc.go", 1, "pp.schedtick%61 == 0", "seededBubbles.Load() == 0 && @"},
	{"runtime/proc.go", 1, "} else if pd.schedwhen+forcePreemptNS", "}; if seededBubbles.Load() > 0 && now-pd.schedwhen < 30e9 { continue @"},
	{"runtime/proc.go", 1, "if randomizeScheduler && next", "if seededBubbles.Load() > 0 { next = next && gp.bubble != nil && seededOrder(gp.bubble)&1 == 0 } else @"},
	{"runtime/synctest.go", 1, "type synctestBubble struct {", "@ seeded seededStreams"},
	{"runtime/synctest.go", 1, "bubble.now = synctestBaseTime", "@; seededBegin(bubble); defer seededBubbles.Add(-1)"},
	{"runtime/synctest.go", 1, "waitReasonSynctestRun, traceBlockSynctest, 0)", "@; seededCollect(gp)"},
}

func main() {
	path, err := writeOverlay()
	if err != nil {
		fmt.Fprintln(os.Stderr, "seeded:", err)
		os.Exit(1)
	}
	fmt.Println(path)
}

func writeOverlay() (string, error) {
	goroot, err := exec.Command("go", "env", "GOROOT").Output()
	if err != nil {
		return "", fmt.Errorf("go env GOROOT: %w", err)
	}
	library := filepath.Join(strings.TrimSpace(string(goroot)), "src")
	files, err := edited(library)
	if err != nil {
		return "", err
	}
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", err
	}
	dir := filepath.Join(cache, "gulm-seeded")
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return "", err
	}
	replace := map[string]string{}
	for name, source := range files {
		path := filepath.Join(dir, strings.ReplaceAll(name, "/", "+"))
		replace[filepath.Join(library, name)] = path
		if err := os.WriteFile(path, []byte(source), 0o600); err != nil {
			return "", err
		}
	}
	data, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return "", err
	}
	path := filepath.Join(dir, "overlay.json")
	return path, os.WriteFile(path, data, 0o600)
}

// edited returns the changed sources, by their paths below library.
func edited(library string) (map[string]string, error) {
	files := map[string]string{"runtime/seeded.go": added, "internal/runtime/maps/seeded.go": addedToMaps}
	for _, e := range edits {
		if files[e.file] == "" {
			source, err := os.ReadFile(filepath.Join(library, e.file))
			if err != nil {
				return nil, err
			}
			files[e.file] = string(source)
		}
		if n := strings.Count(files[e.file], e.text); n != e.count {
			return nil, fmt.Errorf("this version of Go is not supported: %s has %q %d times, want %d", e.file, e.text, n, e.count)
		}
		files[e.file] = strings.ReplaceAll(files[e.file], e.text, strings.ReplaceAll(e.with, "@", e.text))
	}
	return files, nil
}
