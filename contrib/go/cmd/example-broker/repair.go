package main

import (
	"context"
	"errors"
	"os"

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
		log, err := openLog(b.replacementPath(from.Partition))
		if err != nil {
			return false, err
		}
		r.replacement = &replica{log: log}
	}
	if hasAll, err := r.replacement.pull(ctx, from, ""); !hasAll {
		return false, err
	}
	if err := r.log.replaceWith(r.replacement.log); err != nil {
		return false, err
	}
	r.replacement.source.close()
	r.replacement = nil
	return true, nil
}

func (b *broker) dropReplacement(p member.Partition, r *replica) {
	if r.replacement != nil {
		r.replacement.source.close()
		r.replacement.log.file.Close()
		r.replacement = nil
	}
	_ = os.Remove(b.replacementPath(p)) // There is rarely one.
}
