package storage

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"io/fs"
	"os"
)

// bbolt trusts its file: on a damaged page it reads beyond its mapping, loops, or panics in a goroutine of its own, and
// if the newest meta page is damaged it uses the one before in silence. So the file is checked before bbolt sees it.
// These are the facts of its format, version 2. Numbers are in the machine's byte order.
const (
	BoltPageHead   = 16 // page number (8), type (2), count of elements (2), further pages (4)
	boltElement    = 16 // branch: key offset, key length, page number (8); leaf: flags, key offset, key length, value length
	boltBucketHead = 16 // root page (8), sequence (8); without a root page the only leaf follows
	boltMetaLen    = 64 // behind the page head: page size at 8, root at 16, pages at 40, transaction at 48, checksum at 56

	boltBranchPage = 1
	boltLeafPage   = 2
	boltBucketFlag = 1

	// The buckets of raft-boltdb.
	BoltEntries = "logs"
	boltKeys    = "conf"
)

// boltFile is what checkBolt has found.
type boltFile struct {
	indexes []uint64 // of the entries, ascending
	doubt   string   // what the file may have lost, or ""

	file     *os.File
	pageSize uint64
	pages    uint64 // that are in use
	seen     map[uint64]bool
}

// boltMeta describes one of the two newest transactions.
type boltMeta struct{ pageSize, root, pages, transaction uint64 }

// CheckBolt checks the structure of the file at path, if there is one. It does not check the values.
func CheckBolt(path string) (*boltFile, error) {
	file, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return &boltFile{}, nil
	}
	if err != nil {
		return nil, err
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil || info.Size() == 0 {
		return &boltFile{}, err // it is about to be made
	}

	f := &boltFile{file: file, pageSize: uint64(os.Getpagesize()), seen: map[uint64]bool{}}
	var newest boltMeta
	for page := range uint64(2) {
		switch meta, ok := f.readMeta(page); {
		case !ok:
			f.doubt = fmt.Sprintf("meta page %d of %s is damaged, the newest write may be lost", page, BoltLogFile)
		case meta.transaction >= newest.transaction:
			newest, f.pageSize = meta, meta.pageSize
		}
	}
	switch f.pages = newest.pages; {
	case f.pages == 0:
		return nil, errors.New("both meta pages are damaged")
	case f.pageSize < BoltPageHead+boltMetaLen:
		return nil, fmt.Errorf("its page size of %d bytes is too small", f.pageSize)
	case uint64(info.Size())/f.pageSize < f.pages: // the product could overflow
		return nil, fmt.Errorf("the file is cut off: it has %d of %d pages", uint64(info.Size())/f.pageSize, f.pages)
	}
	return f, f.walk(newest.root, nil, nil, f.visitBucket)
}

func (f *boltFile) readMeta(page uint64) (meta boltMeta, ok bool) {
	b := make([]byte, boltMetaLen)
	_, err := f.file.ReadAt(b, int64(page*f.pageSize+BoltPageHead))
	sum := fnv.New64a()
	_, _ = sum.Write(b[:56]) // never fails
	at := func(offset int) uint64 { return binary.NativeEndian.Uint64(b[offset:]) }
	return boltMeta{uint64(binary.NativeEndian.Uint32(b[8:])), at(16), at(40), at(48)}, err == nil && at(56) == sum.Sum64()
}

// boltVisitor is called for the elements of a bucket, in their order.
type boltVisitor func(flags uint32, key, value []byte) error

// visitBucket checks an element of the root bucket.
func (f *boltFile) visitBucket(flags uint32, key, value []byte) error {
	name := string(key)
	if flags != boltBucketFlag || len(value) < boltBucketHead || name != BoltEntries && name != boltKeys {
		return fmt.Errorf("%.20q is no bucket of a log", name)
	}
	visit := func(flags uint32, key, _ []byte) error {
		if flags != 0 || name == BoltEntries && len(key) != 8 {
			return fmt.Errorf("key %.20x of bucket %s is damaged", key, name)
		}
		if name == BoltEntries {
			f.indexes = append(f.indexes, binary.BigEndian.Uint64(key))
		}
		return nil
	}
	if root := binary.NativeEndian.Uint64(value); root != 0 {
		return f.walk(root, nil, nil, visit)
	}
	return f.walkElements(value[boltBucketHead:], nil, nil, visit)
}

// walk checks a page and those below it, whose keys must be at least low and below high; nil is no limit.
func (f *boltFile) walk(number uint64, low, high []byte, visit boltVisitor) error {
	page, err := f.readPage(number)
	if err == nil {
		err = f.walkElements(page, low, high, visit)
	}
	if err != nil {
		return fmt.Errorf("page %d: %w", number, err)
	}
	return nil
}

// readPage returns a page with its further pages. Each may be read once.
func (f *boltFile) readPage(number uint64) ([]byte, error) {
	head := make([]byte, BoltPageHead)
	if number < 2 || number >= f.pages {
		return nil, errors.New("it is outside the file")
	}
	if _, err := f.file.ReadAt(head, int64(number*f.pageSize)); err != nil {
		return nil, err
	}
	end := number + 1 + uint64(binary.NativeEndian.Uint32(head[12:]))
	if binary.NativeEndian.Uint64(head) != number || end > f.pages {
		return nil, errors.New("its head is damaged")
	}
	for n := number; n < end; n++ {
		if f.seen[n] {
			return nil, errors.New("it is used twice")
		}
		f.seen[n] = true
	}
	page := make([]byte, (end-number)*f.pageSize)
	_, err := f.file.ReadAt(page, int64(number*f.pageSize))
	return page, err
}

func (f *boltFile) walkElements(page, low, high []byte, visit boltVisitor) error {
	items, err := boltItems(page)
	if err != nil {
		return err
	}
	for i, item := range items {
		next := high
		if i+1 < len(items) {
			next = items[i+1].key
		}
		if bytes.Compare(item.key, low) < 0 || next != nil && bytes.Compare(item.key, next) >= 0 {
			return errors.New("its keys are out of order")
		}
		if item.branch {
			err = f.walk(item.child, item.key, next, visit)
		} else {
			err = visit(item.flags, item.key, item.value)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// boltItem is an element of a branch page, with a child, or of a leaf page, with flags and a value.
type boltItem struct {
	branch     bool
	child      uint64
	flags      uint32
	key, value []byte
}

// boltItems splits a page. Keys and values follow the elements without gaps, and an empty page has only zeros, so a damaged count,
// offset or length shows.
func boltItems(page []byte) ([]boltItem, error) {
	errDamaged := errors.New("its elements are damaged")
	if len(page) < BoltPageHead {
		return nil, errDamaged
	}
	kind, count := binary.NativeEndian.Uint16(page[8:]), uint64(binary.NativeEndian.Uint16(page[10:]))
	end := BoltPageHead + count*boltElement
	if kind != boltLeafPage && (kind != boltBranchPage || count == 0) || end > uint64(len(page)) {
		return nil, errDamaged
	}

	items := make([]boltItem, count)
	for i := range items {
		at := BoltPageHead + uint64(i)*boltElement
		field := func(n uint64) uint64 { return uint64(binary.NativeEndian.Uint32(page[at+4*n:])) }
		item, offset, keyLen, valueLen := boltItem{flags: uint32(field(0))}, field(1), field(2), field(3)
		if kind == boltBranchPage {
			item, offset, keyLen, valueLen = boltItem{branch: true, child: binary.NativeEndian.Uint64(page[at+8:])}, field(0), field(1), 0
		}
		if at+offset != end || keyLen == 0 || end+keyLen+valueLen > uint64(len(page)) {
			return nil, errDamaged
		}
		item.key, item.value = page[end:end+keyLen], page[end+keyLen:end+keyLen+valueLen]
		items[i], end = item, end+keyLen+valueLen
	}
	if count == 0 && len(bytes.TrimRight(page[end:], "\x00")) > 0 {
		return nil, errDamaged
	}
	return items, nil
}
