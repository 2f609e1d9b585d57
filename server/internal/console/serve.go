package console

import (
	"bytes"
	"compress/gzip"
	"context"
	"embed"
	"io/fs"
	"net/http"
	"strings"
	"sync"
	"time"

	"lock_gulmd/server/internal/web"
)

const (
	// A picture is shown to all for restShare times as long as it took to draw, within these bounds. The upper one is well
	// below the age at which the page calls an answer old.
	minPictureAge = time.Second
	maxPictureAge = 3 * time.Second
	restShare     = 50
	// drawTimeout bounds the wait for other lock servers.
	drawTimeout = 1500 * time.Millisecond
	// walkTimeout bounds the walks over the lock table for one answer, with the wait for those of other readers.
	walkTimeout = time.Second
	// maxKept is how many different answers are kept with a picture.
	maxKept = 64
)

//go:embed page
var files embed.FS

// Console serves the page. Use New.
type Console struct {
	cfg Config

	// mu also keeps one request from drawing while another one does.
	mu      sync.Mutex
	present *moment
}

// moment is a picture, with the answers that were made from it.
type moment struct {
	picture *Picture
	until   time.Time
	// answers are by query string. Console.mu guards the map.
	answers map[string]func() encoded
}

// encoded is an answer as JSON.
type encoded struct{ plain, packed []byte }

// New returns a console.
func New(cfg Config) *Console {
	// Readers must not take more than one CPU from the locks.
	var walking sync.Mutex
	walk := cfg.Walk
	cfg.Walk = func(yield func(string, []byte, []uint64) bool) {
		walking.Lock()
		defer walking.Unlock()
		walk(yield)
	}
	return &Console{cfg: cfg}
}

// Register adds the pages to the HTTP port.
func (c *Console) Register(port *web.Port) {
	page, err := fs.Sub(files, "page")
	if err != nil {
		panic(err) // the folder is part of the program
	}
	port.Handle("/", web.Viewers, http.FileServerFS(page))
	port.Handle("/console/state", web.Viewers, http.HandlerFunc(c.state))
}

// state sends an Answer. All readers of a second get theirs from the same picture.
func (c *Console) state(w http.ResponseWriter, r *http.Request) {
	answer := c.prepare(r)()
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Vary", "Accept-Encoding")
	body := answer.plain
	if strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
		w.Header().Set("Content-Encoding", "gzip")
		body = answer.packed
	}
	_, _ = w.Write(body) // the reader has gone
}

// prepare returns the function that makes the answer to a request. It runs without the mutex, so a search delays no other reader.
func (c *Console) prepare(r *http.Request) func() encoded {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.present == nil || !time.Now().Before(c.present.until) {
		ctx, cancel := context.WithTimeout(context.Background(), drawTimeout)
		defer cancel()
		picture := c.cfg.Draw(ctx)
		age := min(max(minPictureAge, restShare*picture.took), maxPictureAge)
		c.present = &moment{picture: picture, until: time.Now().Add(age), answers: map[string]func() encoded{}}
	}
	m := c.present
	if known := m.answers[r.URL.RawQuery]; known != nil {
		return known
	}
	request := r.URL.Query()
	answer := sync.OnceValue(func() encoded {
		ctx, cancel := context.WithTimeout(context.Background(), walkTimeout)
		defer cancel()
		return pack(encode(c.cfg.answer(ctx, m.picture, request)))
	})
	if len(m.answers) < maxKept {
		m.answers[r.URL.RawQuery] = answer
	}
	return answer
}

func pack(plain []byte) encoded {
	var b bytes.Buffer
	z, _ := gzip.NewWriterLevel(&b, gzip.BestSpeed) // no error with this level
	_, _ = z.Write(plain)                           // nor to a buffer
	_ = z.Close()
	return encoded{plain, b.Bytes()}
}
