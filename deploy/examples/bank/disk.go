package main

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"slices"
	"sync"
	"syscall"
)

const blockSize = 4096

var errTorn = errors.New("wrong checksum")

// disk is the shared file. Each block has a checksum and one value, or only zeros if it was never written.
type disk struct {
	file *os.File
	mu   sync.Mutex // guards buf
	buf  []byte
}

func openDisk(path string) (*disk, error) {
	// O_DIRECT bypasses the page cache, which knows nothing of other machines. O_DSYNC makes each write durable before it returns.
	file, err := os.OpenFile(path, os.O_RDWR|syscall.O_DIRECT|syscall.O_DSYNC, 0)
	if err != nil {
		return nil, err
	}
	// O_DIRECT needs an aligned buffer.
	buf, err := syscall.Mmap(-1, 0, blockSize, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_PRIVATE|syscall.MAP_ANON)
	return &disk{file: file, buf: buf}, err
}

func (d *disk) read(block int, value any) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if _, err := d.file.ReadAt(d.buf, int64(block)*blockSize); err != nil {
		return fmt.Errorf("block %d: %w", block, err)
	}
	if slices.Max(d.buf) != 0 && binary.BigEndian.Uint32(d.buf) != crc32.ChecksumIEEE(d.buf[4:]) {
		return fmt.Errorf("block %d: %w", block, errTorn)
	}
	_, err := binary.Decode(d.buf[4:], binary.BigEndian, value)
	return err
}

func (d *disk) write(block int, value any) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	clear(d.buf)
	if _, err := binary.Encode(d.buf[4:], binary.BigEndian, value); err != nil {
		return err
	}
	binary.BigEndian.PutUint32(d.buf, crc32.ChecksumIEEE(d.buf[4:]))
	_, err := d.file.WriteAt(d.buf, int64(block)*blockSize)
	return err
}
