package main

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"

	"veena/member"
)

// A record keeps the stamp of the leader that first appended it, on every replica.
type record struct {
	member.Stamp
	Value string `json:"value"`
}

// A partitionLog is a file with one line per record: a CRC-32 in hex, a space and the record as JSON.
type partitionLog struct {
	mu     sync.RWMutex
	path   string
	file   *os.File
	starts []int64 // the file position of each record, and of the end
	runs   []member.Run
	broken error // After a failed flush, the file's contents are unknown until the process restarts.
	// damage is what kept openLog from indexing the rest of the file. The offsets of later records are unknown.
	damage error
	// isDamaged is also set by damage that a read has found.
	isDamaged atomic.Bool
}

var errChecksum = errors.New("wrong checksum")

func (l *partitionLog) damagedAt(offset int64, cause error) error {
	l.isDamaged.Store(true)
	return fmt.Errorf("%w: record %d of %s: %v", member.ErrDamaged, offset, l.path, cause)
}

func encodeLine(r record) []byte {
	text, _ := json.Marshal(r) // Strings and integers cannot fail.
	return []byte(fmt.Sprintf("%08x %s\n", crc32.ChecksumIEEE(text), text))
}

func decodeLine(line []byte) (r record, ok bool) {
	sum, text, _ := bytes.Cut(bytes.TrimSuffix(line, []byte("\n")), []byte(" "))
	return r, string(sum) == fmt.Sprintf("%08x", crc32.ChecksumIEEE(text)) && json.Unmarshal(text, &r) == nil
}

// openLog creates the file if needed. It drops a half-written last record. After any other damage it leaves the
// file as it is, and the log can only be read, up to that record.
func openLog(path string) (*partitionLog, error) {
	file, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	l := &partitionLog{path: path, file: file, starts: []int64{0}}
	for lines := bufio.NewReader(file); err == nil; {
		var line []byte
		if line, err = lines.ReadBytes('\n'); err != nil {
			break
		} else if r, ok := decodeLine(line); ok {
			l.index(r, len(line))
		} else {
			err = l.damagedAt(l.end(), errChecksum)
		}
	}
	if errors.Is(err, syscall.EIO) {
		err = l.damagedAt(l.end(), err)
	}
	if errors.Is(err, member.ErrDamaged) {
		l.damage = err
		return l, nil
	}
	if errors.Is(err, io.EOF) {
		if err = l.truncate(l.end()); err == nil {
			err = syncDir(filepath.Dir(path))
		}
	}
	if err != nil {
		file.Close()
		return nil, err
	}
	return l, nil
}

func syncDir(path string) error {
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	defer dir.Close()
	return dir.Sync()
}

// end and index need the lock.
func (l *partitionLog) end() int64 { return int64(len(l.starts)) - 1 }

func (l *partitionLog) index(r record, size int) {
	if len(l.runs) == 0 || l.runs[len(l.runs)-1].Stamp != r.Stamp {
		l.runs = append(l.runs, member.Run{Stamp: r.Stamp, Start: l.end()})
	}
	l.starts = append(l.starts, l.starts[l.end()]+int64(size))
}

func (l *partitionLog) position() member.Position {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return member.Position{End: l.end(), Runs: l.runs}
}

// checkIndexed returns an error unless position describes the whole file.
func (l *partitionLog) checkIndexed() error {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.damage
}

// replaceWith renames another log's file over this one's, and takes over its records.
func (l *partitionLog) replaceWith(other *partitionLog) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := os.Rename(other.path, l.path); err != nil {
		return err
	}
	l.file.Close()
	l.file, l.starts, l.runs, l.damage = other.file, other.starts, other.runs, nil
	l.isDamaged.Store(false)
	l.broken = syncDir(filepath.Dir(l.path))
	return nil
}

func (l *partitionLog) size() int64 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.starts[l.end()]
}

// sizeFrom returns the bytes of the records from this offset on.
func (l *partitionLog) sizeFrom(offset int64) int64 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if offset >= l.end() {
		return 0
	}
	return l.starts[l.end()] - l.starts[offset]
}

// fit lowers `to` until the records from `from` on have at most maxBytes, but keeps the first. 0 means no limit.
func (l *partitionLog) fit(from, to, maxBytes int64) int64 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if maxBytes <= 0 || from >= l.end() {
		return to
	}
	for end := from + 1; end < to && end < l.end(); end++ {
		if l.starts[end+1]-l.starts[from] > maxBytes {
			return end
		}
	}
	return to
}

// append flushes the records, and returns the new log end. The library never lets two changes of a log overlap, so the
// lock only has to keep readers from the index.
func (l *partitionLog) append(records []record) (int64, error) {
	var text []byte
	sizes := make([]int, len(records))
	for i, r := range records {
		line := encodeLine(r)
		text, sizes[i] = append(text, line...), len(line)
	}
	if l.broken != nil {
		return 0, l.broken
	} else if _, err := l.file.WriteAt(text, l.size()); err != nil {
		l.broken = l.file.Truncate(l.size())
		return 0, err
	} else if l.broken = l.file.Sync(); l.broken != nil {
		return 0, l.broken
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for i, r := range records {
		l.index(r, sizes[i])
	}
	return l.end(), nil
}

func (l *partitionLog) truncate(end int64) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.broken != nil {
		return l.broken
	} else if err := l.file.Truncate(l.starts[end]); err != nil {
		return err
	}
	n := len(l.runs)
	for n > 0 && l.runs[n-1].Start >= end {
		n--
	}
	// The limited capacity makes the next append copy the runs, which a reader may still hold.
	l.starts, l.runs, l.broken = l.starts[:end+1], l.runs[:n:n], l.file.Sync()
	return l.broken
}

// read returns records from `from` up to `to`: at least one if there is any, and about maxBatchBytes at most. With
// member.ErrDamaged, it returns those before the damaged one.
func (l *partitionLog) read(from, to int64) ([]record, error) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if from >= l.end() {
		return nil, l.damage
	}
	var records []record
	for i := from; i < to && i < l.end() && l.starts[i]-l.starts[from] < maxBatchBytes; i++ {
		line := make([]byte, l.starts[i+1]-l.starts[i])
		if _, err := l.file.ReadAt(line, l.starts[i]); errors.Is(err, io.EOF) || errors.Is(err, syscall.EIO) {
			return records, l.damagedAt(i, err)
		} else if err != nil {
			return nil, err
		}
		r, ok := decodeLine(line)
		if !ok {
			return records, l.damagedAt(i, errChecksum)
		}
		records = append(records, r)
	}
	return records, nil
}
