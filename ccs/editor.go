package ccs

import (
	"bytes"
	"strings"
)

// editor collects changes to the texts of a configuration.
type editor struct {
	src Source
	// cfg is what the texts mean, as far as that can be said: there may be faults in it.
	cfg *Config
	// tops are the sections of the files.
	tops    map[string]*section
	patches map[string][]patch
}

// newEditor reads the texts. The error is a [*Faults] if one has faults of syntax.
func newEditor(src Source) (*editor, error) {
	src = src.decoded()
	e := &editor{src: src, tops: map[string]*section{}, patches: map[string][]patch{}}
	var faults []Fault
	texts := map[string][]byte{}
	for _, file := range fileOrder {
		texts[file] = *src.text(file)
		root, wrong := parseFile(file, texts[file])
		faults = append(faults, wrong...)
		if found := root.sections(topSection[file]); len(found) > 0 {
			e.tops[file] = found[0]
		} else if len(wrong) == 0 {
			faults = append(faults, Fault{File: file, Text: "the file has no section " + topSection[file], Cure: "write one"})
		}
	}
	if len(faults) > 0 {
		return nil, &Faults{Dir: src.Dir, List: sortFaults(faults)}
	}

	l := &loader{dir: src.Dir, closed: true}
	_, _ = l.build(texts) // Parse reports the faults of the result
	e.cfg = &l.cfg
	e.cfg.index()
	return e, nil
}

// text returns the text of a file.
func (s *Source) text(file string) *[]byte {
	switch file {
	case ClusterFile:
		return &s.Cluster
	case NodesFile:
		return &s.Nodes
	}
	return &s.Fence
}

// result returns the texts with all changes.
func (e *editor) result() Source {
	out := e.src
	for file, list := range e.patches {
		*out.text(file) = applyPatches(*out.text(file), list)
	}
	return out
}

func (e *editor) patch(file string, from, to int, text string) {
	e.patches[file] = append(e.patches[file], patch{from, to, text})
}

// cut removes a part of a file: whole lines with the comments behind it if they have nothing else,
// otherwise the part and the blanks after it.
func (e *editor) cut(file string, from, to int) {
	text := *e.src.text(file)
	start := bytes.LastIndexByte(text[:from], '\n') + 1
	next, alone := nextLine(text, to)
	if alone && isBlank(text[start:from]) {
		if bytes.HasSuffix(text[:start], []byte("\n\n")) && bytes.HasPrefix(text[next:], []byte("\n")) {
			next++ // one empty line is enough
		}
		e.patch(file, start, next, "")
		return
	}
	e.patch(file, from, skipBlanks(text, to), "")
}

// skipBlanks returns where the blanks at a place end.
func skipBlanks(text []byte, at int) int {
	for at < len(text) && (text[at] == ' ' || text[at] == '\t') {
		at++
	}
	return at
}

// cutFromArray removes the matching elements of an array, and reports whether there were any.
func (e *editor) cutFromArray(file string, array value, matches func(text string) bool) bool {
	text := string(*e.src.text(file))
	commaAfter := func(at int) (token, bool) {
		x := lexer{data: text, pos: at}
		t := x.next()
		return t, t.kind == tokComma
	}

	kept, found := -1, false // the end of the last element that stays
	for _, v := range array.list {
		if !matches(v.text) {
			kept = v.to
			continue
		}
		found = true
		comma, ok := commaAfter(v.to)
		switch {
		case ok && isBlank([]byte(text[v.to:comma.from])):
			e.cut(file, v.from, comma.to)
			continue
		case ok:
			e.cut(file, comma.from, comma.to)
		case kept >= 0:
			if comma, ok := commaAfter(kept); ok {
				e.patch(file, comma.from, skipBlanks([]byte(text), comma.to), "")
			}
		}
		e.cut(file, v.from, v.to)
	}
	return found
}

// appendItems adds items behind those of the section of a file, with the same indentation.
func (e *editor) appendItems(file string, items *section) {
	text, top := *e.src.text(file), e.tops[file]
	at, indent := top.from, "  "
	if n := len(top.items); n > 0 {
		last := top.items[n-1]
		at = last.end()
		if before := text[bytes.LastIndexByte(text[:last.from], '\n')+1 : last.from]; isBlank(before) {
			indent = string(before)
		}
	}

	var b strings.Builder
	_ = items.write(&b) // never fails
	lines := strings.Split(strings.TrimSuffix(b.String(), "\n"), "\n")
	block := indent + strings.Join(lines, "\n"+indent) + "\n"
	if next, alone := nextLine(text, at); alone {
		e.patch(file, next, next, block)
		return
	}
	e.patch(file, at, at, "\n"+block)
}

// nextLine returns where the next line begins; alone is false if a token comes before it.
func nextLine(text []byte, at int) (next int, alone bool) {
	x := lexer{data: string(text), pos: at}
	token := x.next()
	end := bytes.IndexByte(text[at:token.from], '\n')
	return at + end + 1, end >= 0
}

func isBlank(text []byte) bool { return len(bytes.TrimSpace(text)) == 0 }
