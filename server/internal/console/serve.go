package console

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"embed"
	"encoding/hex"
	"io/fs"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"lock_gulmd/server/internal/web"
)

const (
	// pictureAge is for how long a picture is shown to all: at most one is made in that time. With so many waiting
	// requests that drawing takes long, it is restShare times as long as that.
	pictureAge = time.Second
	restShare  = 50
	// drawTimeout bounds the wait for other lock servers.
	drawTimeout = 1500 * time.Millisecond
	// maxHits is how many locks a search finds.
	maxHits = 12
	// maxQuery bounds what is searched for.
	maxQuery = 256
)

//go:embed page
var files embed.FS

// Console serves the page. Use New.
type Console struct {
	cfg Config

	// mu also keeps one request from drawing while another one does.
	mu    sync.Mutex
	until time.Time
	// plain and packed are the present picture as JSON.
	plain, packed []byte
	// searching lets one request at a time walk over the locks.
	searching sync.Mutex
}

// New returns a console.
func New(cfg Config) *Console { return &Console{cfg: cfg} }

// Register adds the pages to the HTTP port.
func (c *Console) Register(port *web.Port) {
	page, err := fs.Sub(files, "page")
	if err != nil {
		panic(err) // the folder is part of the program
	}
	port.Handle("/", web.Viewers, http.FileServerFS(page))
	port.Handle("/console/state", web.Viewers, http.HandlerFunc(c.state))
	port.Handle("/console/lock", web.Viewers, http.HandlerFunc(c.lock))
	port.Handle("/console/node", web.Viewers, http.HandlerFunc(c.node))
	port.Handle("/console/find", web.Viewers, http.HandlerFunc(c.find))
}

// state sends the picture. All viewers of a second get the same one.
func (c *Console) state(w http.ResponseWriter, r *http.Request) {
	plain, packed := c.present()
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Vary", "Accept-Encoding")
	if strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
		w.Header().Set("Content-Encoding", "gzip")
		plain = packed
	}
	_, _ = w.Write(plain) // the viewer has gone
}

func (c *Console) present() (plain, packed []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Now().Before(c.until) {
		return c.plain, c.packed
	}
	ctx, cancel := context.WithTimeout(context.Background(), drawTimeout)
	defer cancel()
	picture := c.cfg.Draw(ctx)
	c.plain = encode(picture)
	var b bytes.Buffer
	z, _ := gzip.NewWriterLevel(&b, gzip.BestSpeed) // no error with this level
	_, _ = z.Write(c.plain)                         // nor to a buffer
	_ = z.Close()
	c.packed, c.until = b.Bytes(), time.Now().Add(max(pictureAge, restShare*picture.took))
	return c.plain, c.packed
}

// reply sends a detail, or that there is none.
func reply[T any](w http.ResponseWriter, value *T) {
	if value == nil {
		http.Error(w, "not found", http.StatusNotFound)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_, _ = w.Write(encode(value)) // the viewer has gone
}

func (c *Console) lock(w http.ResponseWriter, r *http.Request) {
	name, err := hex.DecodeString(r.FormValue("id"))
	if err != nil || len(name) == 0 {
		http.Error(w, "id must have hexadecimal digits", http.StatusBadRequest)
		return
	}
	best := c.cfg.Own()
	c.searching.Lock()
	defer c.searching.Unlock()
	resources, ranges := c.cfg.Contended(maxContended)
	scene := newScene(best, resources, ranges, time.Now().UnixMilli())
	resource, found := c.cfg.Resource(r.FormValue("space"), name)
	reply(w, lockDetail(scene, resource, found))
}

func (c *Console) node(w http.ResponseWriter, r *http.Request) {
	reply(w, nodeDetail(c.cfg.Own(), r.FormValue("name")))
}

// Hits is the answer to a search for locks.
type Hits struct {
	Locks []Hit `json:"locks"`
}

// Hit is a lock that was found. Its fields are those of Place.
type Hit struct {
	Lockspace string `json:"lockspace"`
	Space     string `json:"space"`
	Name      string `json:"name"`
	ID        string `json:"id"`
}

func (c *Console) find(w http.ResponseWriter, r *http.Request) {
	part := r.FormValue("q")
	hits := &Hits{Locks: []Hit{}}
	if part != "" && len(part) <= maxQuery {
		c.searching.Lock()
		defer c.searching.Unlock()
		for _, n := range c.cfg.Find(part, maxHits) {
			hits.Locks = append(hits.Locks, Hit{n.Lockspace, url.QueryEscape(n.Lockspace), readable(n.Name), hex.EncodeToString(n.Name)})
		}
		slices.SortFunc(hits.Locks, func(a, b Hit) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Lockspace, b.Lockspace)) })
	}
	reply(w, hits)
}
