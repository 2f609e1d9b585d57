package identity

import (
	"bytes"
	"crypto/x509"
	"encoding/asn1"
	"fmt"
)

// form is something that ParsePEM rejects, and what to do about it.
type form struct{ what, remedy string }

var (
	damagedBlock = form{"a damaged or incomplete PEM block", "copy it again, with its BEGIN and END lines"}
	gluedBlock   = form{"a PEM block that shares its BEGIN or END line with other data", "insert the missing line break"}
	encryptedKey = form{"an encrypted key", "decrypt it with openssl pkey"}
	version1List = form{"a revocation list of version 1", "issue one of version 2; with openssl ca, set crlnumber"}
	printedList  = form{"a revocation list as text only", "print it with openssl crl, without -noout"}
	indirectList = form{"an indirect revocation list", "use a list from each CA for its own certificates"}
	strayList    = form{"a revocation list", "move it to tls_ca"}

	// foreignBlocks are the types of blocks that can be converted.
	foreignBlocks = map[string]form{
		"ENCRYPTED PRIVATE KEY": encryptedKey,
		"TRUSTED CERTIFICATE":   {"a TRUSTED CERTIFICATE with OpenSSL's trust settings", "convert it with openssl x509"},
		"PKCS7":                 {"a PKCS #7 bundle", "convert it with openssl pkcs7 -print_certs"},
		"CERTIFICATE REQUEST":   {"a certificate request", "replace it with the certificate that the CA has issued"},
	}
)

func damaged(what string, err error) form {
	return form{fmt.Sprintf("a damaged %s (%v)", what, err), "copy or issue it again"}
}

// cutDER returns the first ASN.1 value of some data, nil if they begin with none.
func cutDER(data []byte) (object, rest []byte) {
	var value asn1.RawValue
	rest, err := asn1.Unmarshal(data, &value)
	if err != nil {
		return nil, nil
	}
	return value.FullBytes, rest
}

// isVersion1List reports whether a list lacks the version, which is all that package x509 holds against it.
func isVersion1List(der []byte) bool {
	var list struct {
		Signed struct {
			Algorithm, Issuer, ThisUpdate asn1.RawValue
		}
	}
	_, err := asn1.Unmarshal(der, &list)
	return err == nil && list.Signed.Algorithm.Tag == asn1.TagSequence && list.Signed.ThisUpdate.Tag == asn1.TagUTCTime
}

// recognize returns what some data in DER begin with, and the openssl command that converts it. Both are "" if that is unknown.
func recognize(data []byte) (what, command string) {
	der, _ := cutDER(data)
	if _, err := x509.ParseCertificate(der); err == nil {
		return "a certificate", "openssl x509 -inform DER"
	}
	if _, err := x509.ParseRevocationList(der); err == nil || isVersion1List(der) {
		return "a revocation list", "openssl crl -inform DER"
	}
	if _, err := parseKey(der); err == nil {
		return "a key", "openssl pkey -inform DER"
	}
	return "", ""
}

// isPKCS12 reports whether some data begin like a .pfx file, with the version 3.
func isPKCS12(data []byte) bool {
	var archive struct {
		Version int
		Content asn1.RawValue
	}
	_, err := asn1.Unmarshal(data, &archive)
	return err == nil && archive.Version == 3
}

func binaryForm(data []byte) form {
	what, command := recognize(data)
	switch {
	case what != "":
		return form{what + " in DER form", "convert it with " + command}
	case isPKCS12(data):
		return form{"a PKCS #12 archive", "convert it with openssl pkcs12 -nodes"}
	case bytes.Contains(data, []byte("B\x00E\x00G\x00I\x00N")):
		return form{"text in UTF-16 that does not begin the file with a byte order mark", "save the whole file as UTF-8"}
	}
	return form{"binary data", "remove them, or convert them to PEM"}
}

func base64Form(der []byte) form {
	const bare = "base64 without BEGIN and END lines"
	if what, command := recognize(der); what != "" {
		return form{what + " in " + bare, "convert it with base64 -d | " + command}
	}
	return form{bare, "remove it, or convert it to PEM"}
}
