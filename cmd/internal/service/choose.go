package service

// Daemon is what a daemon knows about its own files. P is what an earlier process has left to continue, and C a configuration.
type Daemon[P, C any] interface {
	// KnownPredecessor returns the one that is found without reading a file, or nil.
	KnownPredecessor() *P
	// Read returns what the flags, variables and files say. It may block for ever.
	Read() C
	// Slow replaces a Read that has not returned in time. If chosen is false, c is judged like the result of Read.
	Slow(p *P) (c C, chosen bool)
	// Predecessor returns the one that counts once the files are read, or nil for a first start. known may be nil.
	Predecessor(known *P, c C) *P
	// Judge returns c as the heir of p, and whether it fails --check or would lose what p has left.
	Judge(p *P, c C) (heir C, faulty bool)
	// Resume returns the last good configuration in the place of a faulty one, or false if there is none that may be used.
	Resume(p *P, faulty C) (C, bool)
	// Unrecorded returns a faulty configuration for which there is no last good one. It starts only if a first start would.
	Unrecorded(p *P, faulty C) C
}

// ChooseSettings returns the configuration for a start. Only a first start waits for its files, and has to take them as they are.
func ChooseSettings[P, C any](d Daemon[P, C]) C {
	known := d.KnownPredecessor()
	var c C
	if known == nil {
		c = d.Read()
	} else {
		var chosen bool
		if c, chosen = ReadInTime(d, known); chosen {
			return c
		}
	}
	if p := d.Predecessor(known, c); p != nil {
		return Continue(d, p, c)
	}
	return c
}

// ReadInTime returns the result of Read, or that of Slow if the files block.
func ReadInTime[P, C any](d Daemon[P, C], p *P) (c C, chosen bool) {
	if c, inTime := InTime(d.Read); inTime {
		return c, false
	}
	return d.Slow(p)
}

// Continue returns the configuration with which to continue the work of p: c if it has no fault, else the last good one, else
// c with its faults.
func Continue[P, C any](d Daemon[P, C], p *P, c C) C {
	c, faulty := d.Judge(p, c)
	if !faulty {
		return c
	}
	if good, ok := d.Resume(p, c); ok {
		return good
	}
	return d.Unrecorded(p, c)
}
