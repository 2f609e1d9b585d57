package web

import (
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"time"

	"lock_gulmd/proto/identity"
	"lock_gulmd/proto/timing"
	"lock_gulmd/proto/transport"
)

const (
	maxHeaders   = 16 << 10
	readTimeout  = 5 * time.Second
	writeTimeout = 30 * time.Second
	idleTimeout  = time.Minute
	closeTimeout = time.Second
	// listenPause is the time between two attempts to open the port.
	listenPause = 10 * time.Second
)

// contentPolicy lets a page load only what the same server offers, and run no code that is in its text.
const contentPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; connect-src 'self'; " +
	"base-uri 'none'; form-action 'none'; frame-ancestors 'none'"

// Config configures a Port.
type Config struct {
	// Address is where it listens, as in 127.0.0.1:40042.
	Address string
	// Credentials returns the present ones of this server. Nil is development mode.
	Credentials func() *identity.Credentials
	// MayView returns nil if a local user is one of the Viewers, and otherwise a reason that is shown to that user.
	// It runs for one caller at a time, and may be nil.
	MayView func(ctx context.Context, uid uint32) error
	// Server is the name of this server, for the log.
	Server string
	Log    *slog.Logger
}

// Port is the HTTP port. Use New, then Handle, then Run.
type Port struct {
	cfg Config
	mux http.ServeMux
	// waiting has the connections for which no page is being made.
	waiting                    *transport.Lobby[*caller]
	socketLookups, userLookups turns
}

// New returns a Port without pages.
func New(cfg Config) *Port {
	return &Port{cfg: cfg, waiting: transport.NewLobby[*caller](maxConnections, maxConnections), socketLookups: make(turns, 1), userLookups: make(turns, 1)}
}

// Handle adds a page. The path is a pattern of http.ServeMux without a method. Only GET and HEAD reach the handler.
// Call it before Run.
func (p *Port) Handle(path string, audience Audience, page http.Handler) {
	t := make(turns, pageTurns)
	p.mux.HandleFunc("GET "+path, func(w http.ResponseWriter, r *http.Request) {
		if rejection := p.authorize(r, audience); rejection != "" {
			http.Error(w, rejection, http.StatusForbidden)
			return
		}
		answer(w, r, page, t)
	})
}

// ServeHTTP answers one request.
func (p *Port) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	header := w.Header()
	header.Set("Content-Security-Policy", contentPolicy)
	header.Set("X-Content-Type-Options", "nosniff")
	header.Set("Referrer-Policy", "no-referrer")
	header.Set("Cache-Control", "no-store")
	if r.TLS == nil && !isLocal(r.Host) {
		http.Error(w, fmt.Sprintf("This port is not %q: use http://localhost or an IP address.", r.Host), http.StatusMisdirectedRequest)
		return
	}
	p.mux.ServeHTTP(w, r)
}

// isLocal reports whether the host of a request is an address or localhost. A page of another site could read
// this port without a certificate by letting its own name point here.
func isLocal(host string) bool {
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	_, err := netip.ParseAddr(strings.Trim(host, "[]"))
	return err == nil || strings.EqualFold(host, "localhost")
}

// Run serves until ctx ends. A port that cannot be opened is tried again: the locks do not depend on it.
func (p *Port) Run(ctx context.Context) {
	logged := ""
	for {
		l, err := net.Listen("tcp", p.cfg.Address)
		if err == nil {
			p.serve(ctx, l)
			return
		}
		if text := err.Error(); text != logged {
			p.cfg.Log.Warn("http port cannot be opened", "server", p.cfg.Server, "address", p.cfg.Address, "err", err)
			logged = text
		}
		if !timing.Sleep(ctx, listenPause) {
			return
		}
	}
}

// serve answers the connections of l until ctx ends.
func (p *Port) serve(ctx context.Context, l net.Listener) {
	l = listener{l, p}
	if a, err := netip.ParseAddrPort(p.cfg.Address); err != nil || !a.Addr().IsLoopback() {
		l = tls.NewListener(l, p.tlsConfig())
	}
	server := http.Server{
		Handler: p, ReadTimeout: readTimeout, WriteTimeout: writeTimeout, IdleTimeout: idleTimeout, MaxHeaderBytes: maxHeaders,
		ConnContext: withCaller, ErrorLog: slog.NewLogLogger(p.cfg.Log.Handler(), slog.LevelDebug),
	}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		_ = server.Serve(l) // it ends with Shutdown
	}()

	<-ctx.Done()
	limit, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	if server.Shutdown(limit) != nil {
		_ = server.Close() // it has waited long enough
	}
	<-ended
}

// tlsConfig also admits callers without a certificate: they may read what is Public, and learn how to get one.
func (p *Port) tlsConfig() *tls.Config {
	strict := identity.Listening(p.cfg.Credentials, nil, "http/1.1")
	return &tls.Config{MinVersion: tls.VersionTLS13, GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		cfg, err := strict.GetConfigForClient(hello)
		if err == nil {
			cfg.ClientAuth = tls.VerifyClientCertIfGiven
		}
		return cfg, err
	}}
}
