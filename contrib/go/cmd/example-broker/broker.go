package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"

	"veena/member"
)

// broker implements member.Broker: the calls with which the library drives the data.
type broker struct {
	id, dir  string
	replicas sync.Map // member.Partition to *replica
}

type replica struct {
	mu     sync.Mutex // guards the opening of the log
	log    *partitionLog
	source caller
	// replacement is the unfinished copy that will replace a damaged log.
	replacement *replica
}

func (b *broker) path(p member.Partition) string { return filepath.Join(b.dir, p.String()+".log") }

func (b *broker) open(p member.Partition) (r *replica, err error) {
	value, _ := b.replicas.LoadOrStore(p, &replica{})
	r = value.(*replica)
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.log == nil {
		b.dropReplacement(p, r) // A previous process may have left one.
		r.log, err = openLog(b.path(p))
	}
	if err == nil {
		err = r.log.checkIndexed()
	}
	return r, err
}

// isMovedAway reports whether the open log is damaged, and an operator has taken its file away.
func (b *broker) isMovedAway(p member.Partition) bool {
	value, ok := b.replicas.Load(p)
	if !ok {
		return false
	}
	r := value.(*replica)
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.log == nil || !r.log.isDamaged.Load() {
		return false
	}
	_, err := os.Stat(b.path(p))
	return errors.Is(err, fs.ErrNotExist)
}

// openForRole starts an empty log in place of one that was moved away. No leadership may be using the old one.
func (b *broker) openForRole(p member.Partition) (*replica, error) {
	if b.isMovedAway(p) {
		b.close(p)
	}
	return b.open(p)
}

func (b *broker) close(p member.Partition) {
	if value, ok := b.replicas.LoadAndDelete(p); ok {
		r := value.(*replica)
		r.mu.Lock()
		defer r.mu.Unlock()
		b.dropReplacement(p, r)
		if r.source.close(); r.log != nil {
			r.log.file.Close()
		}
	} else {
		b.dropReplacement(p, &replica{})
	}
}

func (b *broker) Lead(_ context.Context, p member.Partition) (int64, error) {
	r, err := b.openForRole(p)
	if errors.Is(err, member.ErrDamaged) {
		return r.log.position().End + 1, err // The damaged record counts, so that no consumer takes it for the end.
	} else if err != nil {
		return 0, err
	}
	r.source.close()
	return r.log.position().End, r.log.broken
}

// pull sends one fetch, and truncates or appends. It returns whether the log has reached the end of the source's.
func (r *replica) pull(ctx context.Context, from member.Source, follower string) (bool, error) {
	maxBytes, err := member.Pace(ctx)
	if err != nil {
		return false, err
	} else if maxBytes >= maxBatchBytes {
		maxBytes = 0
	}
	own, size := r.log.position(), r.log.size()
	resp, err := r.source.call(ctx, from.Addr, request{Op: "fetch", Partition: from.Partition, Epoch: from.Epoch,
		Offset: own.End, LastEpoch: own.LastEpoch(), Follower: follower, Registration: from.Registration,
		MaxBytes: maxBytes})
	if err != nil {
		return false, err
	}
	if resp.Diverged {
		_, end := own.EndOf(resp.Epoch)
		if resp.End >= 0 && resp.End < end {
			end = resp.End
		}
		return false, r.log.truncate(end)
	}
	if len(resp.Records) > 0 {
		own.End, err = r.log.append(resp.Records)
	}
	member.Received(ctx, r.log.size()-size, resp.Backlog)
	return err == nil && own.End >= resp.End, err
}

func (b *broker) Fetch(ctx context.Context, from member.Source) error {
	r, err := b.openForRole(from.Partition)
	if err == nil {
		_, err = r.pull(ctx, from, b.id)
	}
	return err
}

// Copy needs no staging area: the epochs find what a leftover of this partition has in common with the source.
func (b *broker) Copy(ctx context.Context, from member.Source, final bool) (int64, error) {
	r, err := b.openForRole(from.Partition)
	if err != nil {
		return 0, err
	}
	if final {
		_, err = r.source.call(ctx, from.Addr,
			request{Op: "freeze", Partition: from.Partition, Epoch: from.Epoch, MoveID: from.MoveID})
	}
	for hasAll := false; err == nil && !hasAll; {
		if hasAll, err = r.pull(ctx, from, ""); !hasAll && err == nil {
			member.Progress(ctx, r.log.size())
		}
	}
	return r.log.size(), err
}

func (b *broker) List() ([]member.Partition, error) {
	var partitions []member.Partition
	entries, err := os.ReadDir(b.dir)
	for _, entry := range entries {
		name := strings.TrimSuffix(entry.Name(), ".log")
		if p, err := member.ParsePartition(name); err == nil && name != entry.Name() {
			partitions = append(partitions, p)
		}
	}
	return partitions, err
}

func (b *broker) Position(p member.Partition) (member.Position, error) {
	_, isOpen := b.replicas.Load(p)
	if _, err := os.Stat(b.path(p)); !isOpen && errors.Is(err, fs.ErrNotExist) || b.isMovedAway(p) {
		return member.Position{}, nil
	}
	r, err := b.open(p)
	if err != nil {
		return member.Position{}, err
	}
	return r.log.position(), nil
}

func (b *broker) Delete(p member.Partition) error {
	b.close(p)
	if err := os.Remove(b.path(p)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// Flush has nothing to write, since every append is flushed. A log that failed to flush must not count as clean.
func (b *broker) Flush() (err error) {
	b.replicas.Range(func(p, value any) bool {
		if log := value.(*replica).log; log != nil && log.broken != nil {
			err = fmt.Errorf("%s: %w", p, log.broken)
		}
		return err == nil
	})
	return err
}

// Load implements member.LoadReporter, so that veena balances bytes and avoids full disks.
func (b *broker) Load() (map[string]float64, map[member.Partition]map[string]float64, error) {
	var disk syscall.Statfs_t
	stored, err := b.List()
	if err == nil {
		err = syscall.Statfs(b.dir, &disk)
	}
	used, partitions := 0.0, map[member.Partition]map[string]float64{}
	for _, p := range stored {
		if info, err := os.Stat(b.path(p)); err == nil {
			used, partitions[p] = used+float64(info.Size()), map[string]float64{"bytes": float64(info.Size())}
		}
	}
	return map[string]float64{"bytes": used, "capacity": used + float64(disk.Bavail)*float64(disk.Bsize)}, partitions, err
}
