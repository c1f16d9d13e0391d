package main

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"math"
	"os"
	"time"

	"veena/member"
)

func (b *broker) replacementPath(p member.Partition) string { return b.path(p) + ".repair" }

// Repair implements member.Repairer. The damaged log stays until its replacement is complete: if the source fails
// meanwhile, it may be the only one that has the later records.
func (b *broker) Repair(ctx context.Context, from member.Source) (bool, error) {
	r, err := b.open(from.Partition)
	if err != nil && !errors.Is(err, member.ErrDamaged) {
		return false, err
	}
	if r.replacement == nil {
		empty, err := openLog(b.replacementPath(from.Partition))
		if err != nil {
			return false, err
		}
		r.replacement = &replica{log: empty}
	}
	if hasAll, err := r.replacement.pull(ctx, from, ""); !hasAll {
		return false, err
	}
	// After an election that accepted a loss, the damaged log can have the only copy of acknowledged records.
	if !r.replacement.log.hasRecordsOf(r.log) {
		saved := fmt.Sprintf("%s.damaged-%d", r.log.path, time.Now().Unix())
		if err := os.Link(r.log.path, saved); err == nil {
			log.Printf("kept %s, which may have records that the leader lacks", saved)
		} else if !errors.Is(err, os.ErrNotExist) {
			return false, err
		}
	}
	if err := r.log.replaceWith(r.replacement.log); err != nil {
		return false, err
	}
	r.replacement.source.close()
	r.replacement = nil
	return true, nil
}

// hasRecordsOf reports whether every intact record of a damaged log is known to be at the same place in this one.
func (l *partitionLog) hasRecordsOf(damaged *partitionLog) bool {
	lines := bufio.NewReader(io.NewSectionReader(damaged.file, 0, math.MaxInt64))
	for position := int64(0); ; {
		line, err := lines.ReadBytes('\n')
		if err != nil {
			return errors.Is(err, io.EOF)
		}
		if _, isIntact := decodeLine(line); isIntact {
			own := make([]byte, len(line))
			if _, err := l.file.ReadAt(own, position); err != nil || !bytes.Equal(own, line) {
				return false
			}
		}
		position += int64(len(line))
	}
}

func (b *broker) dropReplacement(p member.Partition, r *replica) {
	if r.replacement != nil {
		r.replacement.source.close()
		r.replacement.log.file.Close()
		r.replacement = nil
	}
	_ = os.Remove(b.replacementPath(p)) // There is rarely one.
}
