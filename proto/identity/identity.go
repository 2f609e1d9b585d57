package identity

import (
	"crypto/x509"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
)

// Role is what the holder of a certificate may do.
type Role uint8

// The roles. A certificate has exactly one; Any is for development mode, without certificates.
const (
	Node Role = 1 << iota
	Server
	Admin
	Observer

	Any = Node | Server | Admin | Observer
)

// roleWords has the names of the roles in certificates.
var roleWords = map[string]Role{"node": Node, "server": Server, "admin": Admin, "observer": Observer}

// String returns the name of the role in certificates, "" if it is not exactly one.
func (r Role) String() string {
	for word, role := range roleWords {
		if role == r {
			return word
		}
	}
	return ""
}

// ID says whose a certificate is.
type ID struct {
	Cluster string
	Role    Role
	// Name is the name of the node, server or person; empty in development mode, where clients are not
	// authenticated.
	Name string
}

// String returns the role and the name, as in "node/fs01".
func (i ID) String() string {
	if i.Role.String() == "" {
		return i.Name
	}
	return i.Role.String() + "/" + i.Name
}

// URI returns the name in certificates, as in "gulm://farm7/node/fs01".
func (i ID) URI() string { return "gulm://" + i.Cluster + "/" + i.String() }

// Parse reads the role and the name from a text such as "node/fs01".
func Parse(cluster, text string) (ID, error) {
	word, name, _ := strings.Cut(text, "/")
	id := ID{Cluster: cluster, Role: roleWords[word], Name: name}
	uri, err := url.Parse(id.URI())
	plain := err == nil && uri.Host == cluster && uri.Port() == "" && uri.Path == "/"+text && uri.String() == id.URI()
	if id.Role == 0 || name == "" || strings.Contains(name, "/") || !plain {
		return ID{}, fmt.Errorf("%q is not ROLE/NAME, as in node/fs01, with the role %s", text, strings.Join(slices.Sorted(maps.Keys(roleWords)), ", "))
	}
	return id, nil
}

// Of reads whose a certificate is: its one URI must be gulm://CLUSTER/ROLE/NAME.
func Of(cert *x509.Certificate) (ID, error) {
	if len(cert.URIs) != 1 || cert.URIs[0].Scheme != "gulm" {
		return ID{}, fmt.Errorf("certificate %q must have exactly one gulm:// name", cert.Subject.CommonName)
	}
	uri := cert.URIs[0]
	id, err := Parse(uri.Host, strings.TrimPrefix(uri.Path, "/"))
	if err != nil || uri.String() != id.URI() { // nothing before, between or after that
		return ID{}, fmt.Errorf("certificate names %q: want gulm://CLUSTER/ROLE/NAME with role node, server, admin or observer", uri)
	}
	return id, nil
}
