package cert

import (
	"crypto/x509"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"lock_gulmd/cmd/internal/tool"
	"lock_gulmd/proto/identity"
)

// certJSON is a certificate. State is valid, ends_soon, expired, not_yet_valid, revoked or signed_by_another_ca.
type certJSON struct {
	// Name is ROLE/NAME, or "ca".
	Name     string `json:"name"`
	Cluster  string `json:"cluster"`
	Permits  string `json:"permits"`
	StartsMs int64  `json:"starts_ms"`
	EndsMs   int64  `json:"ends_ms"`
	State    string `json:"state"`
	Serial   string `json:"serial"`
	// File and KeyFile are the files that have it.
	File    string `json:"file"`
	KeyFile string `json:"key_file"`
}

func certToJSON(cert *x509.Certificate, state, file, keyFile string) certJSON {
	out := certJSON{
		Name: "-", Permits: "nothing here: it names no role in a cluster", StartsMs: cert.NotBefore.UnixMilli(), EndsMs: cert.NotAfter.UnixMilli(),
		State: strings.ToLower(tool.Key(state)), Serial: fmt.Sprintf("%x", cert.SerialNumber), File: file, KeyFile: keyFile,
	}
	if id, err := identity.Of(cert); err == nil {
		out.Name, out.Cluster, out.Permits = id.String(), id.Cluster, permits[id.Role]
	} else if cert.IsCA {
		out.Name, out.Cluster, out.Permits = caName, identity.ClusterOf(cert), "sign certificates"
	}
	return out
}

// certResult is what a command has written.
type certResult struct {
	certs []certJSON
	// none is the text if there are no certificates.
	none string
	// notes are the next steps.
	notes []string
	// warnings go to standard error.
	warnings []string
	// byHand is the next step if no bundle was written.
	byHand string
	// bundles are to be installed.
	bundles Bundles
	// failure says that the command has not achieved its purpose, although it has written files.
	failure error
	// unchanged: all that was asked for exists, so no file is written, not even a bundle.
	unchanged bool
}

func (r *certResult) warn(w io.Writer) {
	for _, text := range r.warnings {
		fmt.Fprintf(w, "warning: %s\n", tool.Line(text))
	}
}

func (r *certResult) print(env *tool.Env) error {
	r.warn(env.Stderr)
	if env.JSON {
		return env.PrintJSON(JSON{r.certs, r.bundles, r.unchanged})
	}
	if len(r.certs)+len(r.bundles) == 0 {
		fmt.Fprintln(env.Stdout, r.none)
	}
	for _, c := range r.certs {
		files := c.File
		if c.KeyFile != "" {
			files += ", key " + c.KeyFile
		}
		text := "valid until " + tool.Date(c.EndsMs)
		if c.State == "revoked" {
			text = "revoked"
		}
		fmt.Fprintf(env.Stdout, "%s: %s, in %s\n", tool.Line(c.Name), text, tool.Line(files))
	}
	if r.unchanged {
		r.notes = append(r.notes, "nothing was changed: each certificate exists already")
	}
	if r.byHand != "" && len(r.bundles) == 0 {
		r.notes = append(r.notes, r.byHand)
	}
	for _, note := range r.notes {
		if _, err := fmt.Fprintf(env.Stdout, "%s\n", tool.Line(note)); err != nil {
			return err
		}
	}
	return r.bundles.Print(env.Stdout)
}

// readShown returns the certificates in files, and the content of all as a CA file.
func readShown(files []string) (certs []*x509.Certificate, known *identity.Authorities, err error) {
	var parts []*identity.PEM
	for _, file := range files {
		part, err := identity.ReadPEM(file)
		if err != nil {
			return nil, nil, err
		}
		if len(part.Certificates) == 0 {
			return nil, nil, fmt.Errorf("%s has no certificate in PEM format", file)
		}
		parts = append(parts, part)
		certs = append(certs, part.Certificates...)
	}
	var lists []*x509.RevocationList
	for i, part := range parts {
		part.Certificates = certs // another file may have the CA of a list
		if known, err = part.Authorities(); err != nil {
			return nil, nil, fmt.Errorf("%s %w", files[i], err)
		}
		lists = append(lists, known.Lists...)
	}
	return certs, known.WithLists(lists), nil
}

// showCerts shows the certificates in files, or those of the CA in a folder.
func showCerts(env *tool.Env, dir string, files []string) error {
	var issued []*x509.Certificate
	if len(files) == 0 {
		f := &caFolder{dir: dir}
		if err := f.load(); err != nil {
			return certFault(err)
		}
		files, issued = []string{f.path(caFile)}, f.newest()
	}
	certs, known, err := readShown(files)
	if err != nil {
		return certFault(err)
	}

	var all []certJSON
	rows := [][]string{{"CERTIFICATE", "CLUSTER", "PERMITS TO", "UNTIL", "DAYS LEFT", "STATE"}}
	for _, cert := range append(certs, issued...) {
		state := certState(cert, known)
		c := certToJSON(cert, state, "", "")
		all = append(all, c)
		left := max(0, int(time.Until(cert.NotAfter).Round(day)/day))
		rows = append(rows, []string{tool.Line(c.Name), tool.Line(c.Cluster), c.Permits, tool.Date(c.EndsMs), strconv.Itoa(left), state})
	}
	if env.JSON {
		return env.PrintJSON(JSON{Certificates: all})
	}
	return tool.Table(env.Stdout, "", rows, "CLUSTER")
}

// JSON is the object of all commands below "gulm_tool cert".
type JSON struct {
	Certificates []certJSON `json:"certificates"`
	Bundles      Bundles    `json:"bundles,omitempty"`
	// Unchanged: "cert issue" found all certificates, and wrote no file.
	Unchanged bool `json:"unchanged,omitempty"`
}
