package ccs

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"
)

// asSaved returns a text as Windows saves it, with a byte order mark and CRLF.
func asSaved(t *testing.T, text string) map[string][]byte {
	t.Helper()
	forms := map[string][]byte{}
	for name, form := range map[string]encoding.Encoding{
		"UTF-8": unicode.UTF8BOM, "UTF-16LE": unicode.UTF16(unicode.LittleEndian, unicode.UseBOM), "UTF-16BE": unicode.UTF16(unicode.BigEndian, unicode.UseBOM),
	} {
		var err error
		if forms[name], err = form.NewEncoder().Bytes([]byte(strings.ReplaceAll(text, "\n", "\r\n"))); err != nil {
			t.Fatal(err)
		}
	}
	return forms
}

func TestParse_AsWindowsSavesIt(t *testing.T) {
	src := baseSource(t)
	clean, err := Parse(src)
	if err != nil {
		t.Fatal(err)
	}
	for form := range asSaved(t, "") {
		saved := src
		for _, file := range fileOrder {
			*saved.text(file) = asSaved(t, string(*src.text(file)))[form]
		}
		stored, err := Unpack(saved.Pack())
		if err != nil {
			t.Fatal(err)
		}
		stored.Dir = src.Dir
		sealed := mustSeal(t, saved)
		if !HasSecrets(saved.Fence) || HasSecrets(sealed.Fence) {
			t.Errorf("%s: the secrets are not found", form)
		}
		for _, one := range []Source{saved, stored, sealed} {
			if cfg, err := Parse(one); err != nil || cfg.Digest() != clean.Digest() {
				t.Errorf("%s has another meaning: %v", form, err)
			}
		}
	}
}

func TestSecretFile_AsWindowsSavesIt(t *testing.T) {
	path := filepath.Join(t.TempDir(), "secret")
	secrets := map[string]string{ // by the file; "" if it is rejected
		"k\xf6ln\n": "k\xf6ln", "\ufeffk\xf6ln": "k\xf6ln", " a b \n\n": " a b ",
		"\xff\xfek\x00l": "", "\xff\xfe\x00\xd8k\x00": "", "k\x00l\x00": "", "\ufeff": "",
	}
	for _, data := range asSaved(t, "köln\n") {
		secrets[string(data)] = "köln"
	}
	for file, want := range secrets {
		if err := os.WriteFile(path, []byte(file), 0o600); err != nil {
			t.Fatal(err)
		}
		cfg, err := parseBase(t, `passwd = "geheim-pdu"`, `passwd_file = "`+path+`"`)
		got := ""
		if err == nil {
			pdu, _ := cfg.Device("pdu")
			got = pdu.Params[len(pdu.Params)-1].Secret.Reveal()
		}
		if got != want || (err == nil) != (want != "") {
			t.Errorf("%q gives %q, %v; want %q", file, got, err, want)
		}
	}
}
