package ccs

import (
	"bytes"
	"compress/flate"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"lock_gulmd/proto/host"
)

// Source returns what the configuration was read from, with its secrets and the key that
// opened them.
func (c *Config) Source() Source { return *c.source }

// decoded returns the texts as the parser takes them. Those that release 0.5.0 has stored may begin with a byte order mark.
func (s Source) decoded() Source {
	s.Cluster, s.Nodes, s.Fence = host.DecodeText(s.Cluster), host.DecodeText(s.Nodes), host.DecodeText(s.Fence)
	return s
}

// Pack returns the three texts as one compressed value, without Dir and Key.
func (s Source) Pack() []byte {
	var out bytes.Buffer
	w, err := flate.NewWriter(&out, flate.BestCompression)
	if err != nil {
		panic("ccs: " + err.Error())
	}
	for _, text := range [][]byte{s.Cluster, s.Nodes, s.Fence} {
		w.Write(binary.BigEndian.AppendUint32(nil, uint32(len(text))))
		w.Write(text)
	}
	if err := w.Close(); err != nil { // has the errors of Write, too
		panic("ccs: compressing into memory: " + err.Error())
	}
	return out.Bytes()
}

// Unpack returns the texts that [Source.Pack] has compressed.
func Unpack(data []byte) (Source, error) {
	r := flate.NewReader(bytes.NewReader(data))
	var src Source
	var errs []error
	for _, text := range []*[]byte{&src.Cluster, &src.Nodes, &src.Fence} {
		var size uint32
		errs = append(errs, binary.Read(r, binary.BigEndian, &size))
		var err error
		if *text, err = io.ReadAll(io.LimitReader(r, int64(min(size, maxFileSize+1)))); err == nil && len(*text) != int(size) {
			err = io.ErrUnexpectedEOF
		}
		errs = append(errs, err)
	}
	if err := errors.Join(errs...); err != nil {
		return Source{}, fmt.Errorf("the packed configuration is damaged: %w", err)
	}
	return src, nil
}

// SameTexts reports whether two configurations have the same texts. Whether their secrets are
// sealed makes no difference, nor do passwords in comments.
func (c *Config) SameTexts(other *Config) bool {
	a, b := c.source.revealed(), other.source.revealed()
	return bytes.Equal(a.Cluster, b.Cluster) && bytes.Equal(a.Nodes, b.Nodes) && bytes.Equal(a.Fence, b.Fence)
}

// revealed returns the texts with their secrets opened, and those in comments taken out.
func (s Source) revealed() Source {
	s.Cluster, s.Nodes, s.Fence = s.reveal(ClusterFile, s.Cluster), s.reveal(NodesFile, s.Nodes), s.reveal(FenceFile, s.Fence)
	return s
}

func (s Source) reveal(file string, text []byte) []byte {
	box, err := newSealer(s.Key)
	root, _ := parseFile(file, text)
	var list []patch
	for _, one := range secretsOf(root) {
		secret := one.text
		if err == nil && isSealed(secret) {
			if opened, err := box.open(secret, one.place); err == nil {
				secret = opened
			}
		}
		list = append(list, patch{one.from, one.to, quote(secret)})
	}
	for _, at := range secretsInComments(text) {
		list = append(list, patch{at.from, at.to, ""})
	}
	return applyPatches(text, list)
}
