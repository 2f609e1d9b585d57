package central

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"lock_gulmd/client"
)

// present says which locks of the kernel the lock servers may have, in a file that the next process reads. It has a byte for each
// number that the kernel may give a lock, and most of it takes no room.
//
// It has a delegation from before its request until after its unlock, and a lock from before its report, but no local lock. So a local
// lock gets a number only when the servers have answered the unlock of the number's previous owner. Otherwise the next process would
// take the servers' lock for it.
type present struct {
	file *os.File
	// grants has a writeGrant for each number. It counts only while file says writes and numbered.
	grants *os.File
}

// presence says what the lock servers may have of a lock.
type presence uint8

const (
	gone  presence = 0
	there presence = 1
	// writes, in place of there: the kernel may write the value block.
	writes presence = 2
	// wasPR and wasCW: the mode from which a conversion between the two has begun. The kernel may have forgotten it.
	wasPR presence = 4
	wasCW presence = 8
	// lowered: the servers may have no more than CR for such a conversion.
	lowered presence = 16
	// numbered: each grant of PW or EX is noted as writes, with its writeGrant. Release 0.2.0 clears this bit when it takes a lock over.
	numbered presence = 32
)

// noLock is a number that the kernel gives to no lock.
const noLock = 0

// openPresent opens the file of a lockspace, and returns the locks that the process before has left, nil if there was none.
func openPresent(dir string, space uint32) (p present, former map[uint32]presence, err error) {
	path := filepath.Join(dir, fmt.Sprintf("dlm-%08x", space))
	if p.grants, err = os.OpenFile(path+".grants", os.O_CREATE|os.O_RDWR, 0o600); err != nil {
		return p, nil, err
	}
	switch p.file, err = os.OpenFile(path, os.O_RDWR, 0); {
	case errors.Is(err, fs.ErrNotExist):
		p.file, err = os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o600)
	case err == nil:
		former, err = p.read()
	}
	if err != nil {
		_, _ = p.file.Close(), p.grants.Close()
	}
	return p, former, err
}

// read returns all locks that are not gone.
func (p present) read() (former map[uint32]presence, err error) {
	former = map[uint32]presence{}
	buffer := make([]byte, 1<<16)
	for at := int64(0); ; {
		if at, err = unix.Seek(int(p.file.Fd()), at, unix.SEEK_DATA); errors.Is(err, unix.ENXIO) {
			return former, nil // there is no more
		}
		read := 0
		if err == nil {
			read, err = p.file.ReadAt(buffer, at)
		}
		if err != nil && !errors.Is(err, io.EOF) {
			return nil, err
		}
		for i, b := range buffer[:read] {
			if presence(b) != gone {
				former[uint32(at)+uint32(i)] = presence(b)
			}
		}
		at += int64(read)
	}
}

// set notes what the servers may have of a lock from now on.
func (p present) set(lock uint32, now presence) error {
	_, err := p.file.WriteAt([]byte{byte(now)}, int64(lock))
	return err
}

// grantBytes divides the page size, so a killed process has written all of a record or none.
const grantBytes = 32

func (p present) setGrant(lock uint32, g writeGrant) error {
	var b [grantBytes]byte
	binary.LittleEndian.PutUint64(b[:], g.sum)
	binary.LittleEndian.PutUint32(b[8:], g.number)
	if b[12] = byte(g.mode); g.current {
		b[13] = 1
	}
	if g.invalid {
		b[14] = 1
	}
	binary.LittleEndian.PutUint64(b[16:], g.term)
	_, err := p.grants.WriteAt(b[:], int64(lock)*grantBytes)
	return err
}

var errNoGrant = errors.New("no record")

func (p present) grant(lock uint32) (writeGrant, error) {
	var b [grantBytes]byte
	_, err := p.grants.ReadAt(b[:], int64(lock)*grantBytes)
	if err == nil && client.Mode(b[12]) < client.PW {
		err = errNoGrant
	}
	return writeGrant{
		sum: binary.LittleEndian.Uint64(b[:]), number: binary.LittleEndian.Uint32(b[8:]), mode: client.Mode(b[12]), current: b[13] != 0,
		invalid: b[14] != 0, term: binary.LittleEndian.Uint64(b[16:]),
	}, err
}

// remove removes the files: the kernel has left the lockspace.
func (p present) remove() error {
	return errors.Join(os.Remove(p.file.Name()), p.file.Close(), os.Remove(p.grants.Name()), p.grants.Close())
}
