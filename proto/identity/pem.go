package identity

import (
	"bytes"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"lock_gulmd/proto/host"
)

// PEM is the content of a file with certificates, keys and revocation lists, each kind in the order of the file.
type PEM struct {
	Certificates []*x509.Certificate
	Keys         []crypto.Signer
	Lists        []*x509.RevocationList

	// listLines has the line of each list.
	listLines []int
}

// FormError is a part of a file that is not understood. Its text follows the name of the file.
type FormError struct {
	// Line counts from 1.
	Line int
	form
}

// Error names the form, the line and the remedy.
func (e *FormError) Error() string {
	return fmt.Sprintf("has %s at line %d: %s", e.what, e.Line, e.remedy)
}

// IsFormError reports whether err is or wraps a *FormError.
func IsFormError(err error) bool { return errors.As(err, new(*FormError)) }

// ErrNoCertificate is the error for a file that needs a certificate. Its text follows the name of the file.
var ErrNoCertificate = errors.New("holds no certificate in PEM format")

// ParsePEM is the only reader of certificates, keys and revocation lists. It accounts for every byte, since a list that is
// skipped admits a revoked key: around the blocks it allows only blank space and explanatory text, as openssl writes it.
//
// The error is a *FormError for the first fault. The result is never nil. After an error it has the blocks that are intact, and
// also the lists that were recognized in another form, because those can only take access away.
func ParsePEM(data []byte) (*PEM, error) {
	s := &scanner{text: host.DecodeText(data), line: 1}
	done := 0
	for _, at := range pemBlock.FindAllSubmatchIndex(s.text, -1) {
		s.between(done, at[0])
		s.block(at)
		done = at[1]
	}
	s.between(done, len(s.text))
	return &s.found, s.err
}

// ReadPEM is ParsePEM for a file. The error names it.
func ReadPEM(path string) (*PEM, error) {
	data, err := host.ReadFile(path, host.MaxPEM)
	if err != nil {
		return &PEM{}, err
	}
	p, err := ParsePEM(data)
	if err != nil {
		err = fmt.Errorf("%s %w", path, err)
	}
	return p, err
}

// Leaf returns the first certificate, and whose it is. The text of the error follows the name of the file.
func (p *PEM) Leaf() (*x509.Certificate, ID, error) {
	if len(p.Certificates) == 0 {
		return nil, ID{}, ErrNoCertificate
	}
	id, err := Of(p.Certificates[0])
	if err == nil {
		return p.Certificates[0], id, nil
	}
	for _, later := range p.Certificates[1:] {
		if id, err := Of(later); err == nil {
			return nil, ID{}, fmt.Errorf("has its chain in the wrong order: put the certificate of %s first", id)
		}
	}
	return nil, ID{}, fmt.Errorf("names no role in a cluster: %w", err)
}

// EncodeCertificates returns the certificates in PEM form, without anything else that the file has.
func (p *PEM) EncodeCertificates() (text []byte) {
	for _, cert := range p.Certificates {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert.Raw})...)
	}
	return text
}

// EncodeKeys returns the keys in PEM form, without anything else that the file has.
func (p *PEM) EncodeKeys() (text []byte) {
	for _, key := range p.Keys {
		der, _ := x509.MarshalPKCS8PrivateKey(key) // it takes every key that was parsed
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})...)
	}
	return text
}

// Pair returns the certificates with the first key of another file, or of the same one. The key must be that of the first certificate.
func (p *PEM) Pair(key *PEM) (*tls.Certificate, error) {
	if len(key.Keys) == 0 {
		return nil, errors.New("there is no private key in PEM format")
	}
	pair, err := tls.X509KeyPair(p.EncodeCertificates(), key.EncodeKeys())
	if err != nil {
		return nil, err
	}
	return &pair, nil
}

// ParsePair is Pair for the content of two files.
func ParsePair(certFile, keyFile []byte) (*tls.Certificate, error) {
	cert, err := ParsePEM(certFile)
	if err != nil {
		return nil, fmt.Errorf("the certificate file %w", err)
	}
	key, err := ParsePEM(keyFile)
	if err != nil {
		return nil, fmt.Errorf("the key file %w", err)
	}
	return cert.Pair(key)
}

var (
	// pemBlock matches the two labels and the body. The header of an encrypted key has single hyphens.
	pemBlock = regexp.MustCompile(`-----BEGIN ([A-Z0-9 ]+)-----((?:-?[^-])*)-----END ([A-Z0-9 ]+)-----`)
	// strayMarker matches what remains of the first or last line of a block, also after an editor has replaced its hyphens.
	strayMarker = regexp.MustCompile(`-----(BEGIN|END)|\b(BEGIN|END) [A-Z0-9 ]*(CERTIFICATE|CRL|KEY)`)
	// bareBase64 matches more than any word has, in lines of any width. Within a line it must begin as DER does, since a long
	// URL or a fingerprint is explanatory text.
	bareBase64 = regexp.MustCompile(`(?m)(?:^[ \t]*|MI)(?:[A-Za-z0-9+/](?:[ \t]*\r?\n[ \t]*)?){62,}=*`)
)

// listHeading begins what "openssl crl -text" prints in front of a block.
const listHeading = "Certificate Revocation List (CRL):"

// scanner is the state of ParsePEM.
type scanner struct {
	text  []byte
	found PEM
	err   error
	// line is that of the offset counted.
	line, counted int
}

func (s *scanner) lineAt(offset int) int {
	if offset < s.counted {
		return s.line - bytes.Count(s.text[offset:s.counted], []byte("\n"))
	}
	s.line += bytes.Count(s.text[s.counted:offset], []byte("\n"))
	s.counted = offset
	return s.line
}

func (s *scanner) reject(offset int, f form) {
	if s.err == nil {
		s.err = &FormError{s.lineAt(offset), f}
	}
}

func (s *scanner) addList(offset int, list *x509.RevocationList) {
	s.found.Lists = append(s.found.Lists, list)
	s.found.listLines = append(s.found.listLines, s.lineAt(offset))
}

// recoverLists adds the revocation lists in DER that a rejected part has.
func (s *scanner) recoverLists(offset int, der []byte) {
	for object, rest := cutDER(der); object != nil; object, rest = cutDER(bytes.TrimLeftFunc(rest, isBlank)) {
		if list, err := x509.ParseRevocationList(object); err == nil {
			s.addList(offset, list)
		}
	}
}

// isBlank includes what joining files on Windows leaves between them: a byte order mark, or the end-of-file character.
func isBlank(r rune) bool { return unicode.IsSpace(r) || r == '\uFEFF' || r == '\x1a' }

func isBinary(r rune) bool { return r < ' ' && !isBlank(r) }

func isLineEnd(r rune) bool { return r == '\n' || r == '\r' }

func withoutBlanks(text []byte) string {
	return string(bytes.Join(bytes.FieldsFunc(text, isBlank), nil))
}

// between checks a part of the text that is in no block.
func (s *scanner) between(from, to int) {
	gap := s.text[from:to]
	if at := bytes.IndexFunc(gap, isBinary); at >= 0 {
		start := bytes.LastIndexByte(gap[:at], '\n') + 1
		data := bytes.TrimLeftFunc(gap[start:], isBlank)
		s.reject(from+start, binaryForm(data))
		s.recoverLists(from+start, data)
	}
	if at := strayMarker.FindIndex(gap); at != nil {
		s.reject(from+at[0], damagedBlock)
	}
	for _, at := range bareBase64.FindAllIndex(gap, -1) {
		// The match may end with a word that follows. What precedes an error is decoded.
		der, _ := base64.RawStdEncoding.DecodeString(strings.TrimRight(withoutBlanks(gap[at[0]:at[1]]), "="))
		s.reject(from+at[0], base64Form(der))
		s.recoverLists(from+at[0], der)
	}
	blocks := 0
	if bytes.HasPrefix(s.text[to:], []byte("-----BEGIN X509 CRL")) {
		blocks = 1
	}
	if bytes.Count(gap, []byte(listHeading)) > blocks {
		s.reject(from+bytes.Index(gap, []byte(listHeading)), printedList)
	}
}

// standsAlone reports whether only blank space shares a line with a part of the text.
func (s *scanner) standsAlone(from, to int) bool {
	inLine := func(r rune) bool { return isBlank(r) && !isLineEnd(r) }
	before, after := bytes.TrimRightFunc(s.text[:from], inLine), bytes.TrimLeftFunc(s.text[to:], inLine)
	begins := len(before) == 0 || isLineEnd(rune(before[len(before)-1]))
	ends := len(after) == 0 || isLineEnd(rune(after[0]))
	return begins && ends
}

// block reads one match of pemBlock.
func (s *scanner) block(at []int) {
	start, end, bodyStart, bodyEnd := at[0], at[1], at[4], at[5]
	label, body, endLabel := string(s.text[at[2]:at[3]]), s.text[bodyStart:bodyEnd], string(s.text[at[6]:at[7]])
	der, err := base64.StdEncoding.DecodeString(withoutBlanks(body))
	object, rest := cutDER(der)
	named, isForeign := foreignBlocks[label]

	switch {
	case !s.standsAlone(start, bodyStart):
		s.reject(start, gluedBlock)
	case !s.standsAlone(bodyEnd, end):
		s.reject(bodyEnd, gluedBlock)
	case isForeign:
		s.reject(start, named)
	case bytes.Contains(body, []byte("ENCRYPTED")) && err != nil:
		s.reject(start, encryptedKey)
	case err != nil, label != endLabel, object == nil, len(rest) > 0:
		s.reject(start, damagedBlock)
	default:
		if s.add(start, label, der) {
			return
		}
	}
	s.recoverLists(start, der)
}

// add reads the content of a well-formed block, and reports whether it was understood.
func (s *scanner) add(offset int, label string, der []byte) bool {
	var fault form
	switch label {
	case "CERTIFICATE":
		cert, err := x509.ParseCertificate(der)
		if err == nil {
			s.found.Certificates = append(s.found.Certificates, cert)
			return true
		}
		fault = damaged("certificate", err)
	case "X509 CRL":
		list, err := x509.ParseRevocationList(der)
		if err == nil {
			s.addList(offset, list)
			return true
		}
		if fault = damaged("revocation list", err); isVersion1List(der) {
			fault = version1List
		}
	case "PRIVATE KEY", "RSA PRIVATE KEY", "EC PRIVATE KEY":
		key, err := parseKey(der)
		if err == nil {
			s.found.Keys = append(s.found.Keys, key)
			return true
		}
		fault = damaged("key", err)
	case "EC PARAMETERS": // "openssl ecparam -genkey" writes them in front of a key that repeats them
		return true
	default:
		fault = form{fmt.Sprintf("a block of the type %.40q", label), "remove it, since only certificates, keys and revocation lists are read"}
	}
	s.reject(offset, fault)
	return false
}

// parseKey takes the three encodings that crypto/tls takes, whatever the label says.
func parseKey(der []byte) (crypto.Signer, error) {
	if key, err := x509.ParsePKCS1PrivateKey(der); err == nil {
		return key, nil
	}
	if key, err := x509.ParseECPrivateKey(der); err == nil {
		return key, nil
	}
	key, err := x509.ParsePKCS8PrivateKey(der)
	if signer, signs := key.(crypto.Signer); signs || err != nil {
		return signer, err
	}
	return nil, errors.New("it cannot sign")
}

func hasList(lists []*x509.RevocationList, list *x509.RevocationList) bool {
	return slices.ContainsFunc(lists, func(l *x509.RevocationList) bool { return bytes.Equal(l.Raw, list.Raw) })
}
