package ccs

import (
	"crypto/aes"
	"crypto/cipher"
	"encoding/base64"
	"errors"
	"fmt"
	"regexp"
	"strings"
)

// KeySize is the length in bytes of the key that seals the secrets of a cluster.
const KeySize = 32

// sealMark begins a sealed secret. What follows is in base64: a nonce, then the secret,
// filled up with zeros and encrypted with AES-GCM.
const sealMark = "sealed:"

// sealBlock is the length in bytes to whose multiples secrets are filled up, so that sealed
// ones do not show it.
const sealBlock = 16

// commentPlace is what secrets in comments are bound to.
const commentPlace = "comment"

// Seal encrypts the secrets in the texts of a configuration with a key of [KeySize] bytes.
// Comments, layout and secrets that are sealed already stay as they are, as do the paths of
// files with secrets. Passwords in comments are sealed if they are written like a setting;
// they cannot be opened again. The error is a [*Faults] if a text has faults of syntax.
//
// A sealed secret is bound to its parameter and fence device, so it cannot be opened
// elsewhere. [Parse] opens it with [Source.Key].
func Seal(src Source, key []byte) (Source, error) {
	box, err := newSealer(key)
	if err != nil {
		return Source{}, err
	}
	src = src.decoded()
	var faults []Fault
	for _, file := range fileOrder {
		text := src.text(file)
		root, wrong := parseFile(file, *text)
		if len(wrong) > 0 {
			faults = append(faults, wrong...)
			continue
		}
		*text = applyPatches(*text, box.patches(*text, secretsOf(root)))
	}
	if len(faults) > 0 {
		return Source{}, &Faults{Dir: src.Dir, List: sortFaults(faults)}
	}
	return src, nil
}

// placedSecret is a secret in the text of a file.
type placedSecret struct {
	value
	place string
	name  string // see Source.Sealed
}

// secretsOf returns the secrets of a file in their order: parameters of fence devices, and
// of their use by nodes.
func secretsOf(root *section) []placedSecret {
	var list []placedSecret
	add := func(user string, device *section) {
		for _, it := range device.items {
			if isSecretParam(it) && it.val.kind == kindString {
				list = append(list, placedSecret{it.val, sealPlace(device, it.key), user + device.name + "/" + sameKey(it.key)})
			}
		}
	}

	for _, top := range root.sections(topSection[root.file]) {
		for _, it := range top.items {
			switch {
			case it.sec == nil:
			case root.file == FenceFile:
				add("", it.sec)
			case root.file == NodesFile:
				for _, methods := range it.sec.sections("fence") {
					for _, method := range methods.items {
						if method.sec == nil {
							continue
						}
						for _, use := range method.sec.items {
							if use.sec != nil {
								add(it.key+"/"+method.key+"/", use.sec)
							}
						}
					}
				}
			}
		}
	}
	return list
}

// isSecretParam reports whether the value of an agent's parameter must not be shown.
func isSecretParam(it item) bool {
	return it.sec == nil && (isSecretKey(it.key) || hasPassword(it.val.text) || isSealed(it.val.text))
}

// sealPlace returns what a sealed secret is bound to: the file, the fence device and the
// parameter. The name of a node is no part of it, so that nodes can be renamed.
func sealPlace(device *section, key string) string {
	return device.file + " " + device.name + " " + sameKey(key)
}

// isSealed reports whether a value is a sealed secret.
func isSealed(value string) bool { return strings.HasPrefix(value, sealMark) }

// sealer seals and opens secrets with one key.
type sealer struct{ aead cipher.AEAD }

func newSealer(key []byte) (sealer, error) {
	if len(key) != KeySize {
		return sealer{}, fmt.Errorf("the key for secrets has %d bytes, not %d", len(key), KeySize)
	}
	block, err := aes.NewCipher(key)
	if err != nil {
		return sealer{}, err
	}
	aead, err := cipher.NewGCMWithRandomNonce(block)
	return sealer{aead}, err
}

// seal encrypts a secret for one place.
func (s sealer) seal(secret, place string) string {
	full := make([]byte, (len(secret)+sealBlock-1)/sealBlock*sealBlock)
	copy(full, secret)
	return sealMark + base64.RawURLEncoding.EncodeToString(s.aead.Seal(nil, nil, full, []byte(place)))
}

// open decrypts what seal returned for the same place.
func (s sealer) open(sealed, place string) (string, error) {
	data, err := base64.RawURLEncoding.DecodeString(strings.TrimPrefix(sealed, sealMark))
	if err != nil {
		return "", errors.New("is damaged")
	}
	full, err := s.aead.Open(nil, nil, data, []byte(place))
	if err != nil {
		return "", errors.New("was encrypted for another cluster, device or parameter, or in a comment")
	}
	return strings.TrimRight(string(full), "\x00"), nil
}

// open returns a sealed secret; ok is false after a fault.
func (l *loader) open(s *section, it item) (secret string, ok bool) {
	const cure = "write the secret itself, it is encrypted when the configuration is applied"
	if l.keyless {
		l.warn(s.file, it.line, fmt.Sprintf("the value of %q is encrypted, and this machine does not have the key of the cluster yet", it.key), cure)
		return "", true
	}
	if l.key == nil {
		l.fault(s.file, it.line, fmt.Sprintf("the value of %q is encrypted, and the key of the cluster is missing", it.key), cure)
		return "", false
	}
	box, err := newSealer(l.key)
	if err != nil {
		l.fault(s.file, it.line, fmt.Sprintf("the value of %q is encrypted, and %v", it.key, err), "restore the key, or "+cure)
		return "", false
	}
	secret, err = box.open(it.val.text, sealPlace(s, it.key))
	if err != nil && l.accepted {
		l.warn(s.file, it.line, fmt.Sprintf("the value of %q is encrypted with a key that is lost, so fencing with it fails", it.key), cure)
		return "", true
	}
	if err != nil {
		l.fault(s.file, it.line, fmt.Sprintf("the value of %q %v", it.key, err), cure)
	}
	return secret, err == nil
}

// patches returns what replaces the secrets of a text: in values, and in comments with what
// looks like a setting.
func (s sealer) patches(text []byte, secrets []placedSecret) []patch {
	var list []patch
	for _, one := range secrets {
		if !isSealed(one.text) {
			list = append(list, patch{one.from, one.to, quote(s.seal(one.text, one.place))})
		}
	}

	for _, one := range secretsInComments(text) {
		if !isSealed(one.text) {
			list = append(list, patch{one.from, one.to, quote(s.seal(one.text, commentPlace))})
		}
	}
	return list
}

// secretsInComments returns the places of values in comments that look like secrets, with the
// values.
func secretsInComments(text []byte) []patch {
	var list []patch
	for _, gap := range gaps(text) {
		for _, at := range commentSetting.FindAllSubmatchIndex(text[gap.from:gap.to], -1) {
			key, value := string(text[gap.from+at[2]:gap.from+at[3]]), string(text[gap.from+at[4]:gap.from+at[5]])
			if plain := strings.Trim(value, `"'`); isSecretKey(key) || hasPassword(plain) || isSealed(plain) {
				list = append(list, patch{gap.from + at[4], gap.from + at[5], plain})
			}
		}
	}
	return list
}

// commentSetting finds "key = value" in a comment.
var commentSetting = regexp.MustCompile(`([\w$.-]+)[ \t]*=[ \t]*("(?:[^"\\\n]|\\.)*"|'[^'\n]*'|\S+)`)
