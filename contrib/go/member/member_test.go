package member

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

func TestIdentityOnDisk(t *testing.T) {
	dir, err := lockDir(t.TempDir() + "/new")
	if err != nil {
		t.Fatal(err)
	}
	defer dir.Close()
	if _, err := lockDir(dir.Name()); err == nil {
		t.Fatal("the directory was locked twice")
	}
	first, _ := loadIdentity(dir, "b1")
	first.CleanStop = "s"
	if err := saveIdentity(dir, first); err != nil {
		t.Fatal(err)
	}
	if _, err := loadIdentity(dir, "b2"); err == nil || !strings.Contains(err.Error(), "belongs to the member b1") {
		t.Fatal(err)
	}
	for _, marker := range []string{"s", ""} {
		if disk, err := loadIdentity(dir, "b1"); err != nil || disk.StoreID != first.StoreID || disk.CleanStop != marker {
			t.Fatal(disk, err)
		}
	}
}

func singleLeader() *Leader {
	l := &Leader{lease: new(atomic.Int64), attention: newSignal(), writing: make(chan struct{}, 1),
		changed: make(chan struct{}), replicas: newReplicas("b1", 1, assignment{Version: 1, MoveID: 7}, 0)}
	l.lease.Store(int64(clock() + time.Hour))
	return l
}

func TestLeaseIsCheckedBeforeAndAfterAWrite(t *testing.T) {
	l, calls := singleLeader(), 0
	for _, want := range []error{ErrOutcomeUnknown, ErrUnavailable} {
		_, err := l.Write(context.Background(), func() (int64, error) {
			calls++
			l.lease.Store(0) // as if the flush had taken long
			return 1, nil
		})
		if !errors.Is(err, want) || calls != 1 {
			t.Fatal(err, calls)
		}
	}
	l.topic.WriteWithoutLease = true
	if end, err := l.Write(context.Background(), func() (int64, error) { return 2, nil }); end != 2 || err != nil {
		t.Fatal(end, err)
	}
}

func TestFreezeIncludesTheWriteInProgress(t *testing.T) {
	l, ctx, frozenAt := singleLeader(), context.Background(), make(chan int64)
	if _, err := l.Freeze(ctx, 6); !errors.Is(err, ErrNotLeader) {
		t.Fatal("an unknown move froze the partition:", err)
	}
	_, err := l.Write(ctx, func() (int64, error) {
		go func() {
			end, _ := l.Freeze(ctx, 7)
			frozenAt <- end
		}()
		time.Sleep(10 * time.Millisecond)
		return 1, nil
	})
	if end := <-frozenAt; err != nil || end != 1 {
		t.Fatal(end, err)
	}
	if _, err := l.Write(ctx, nil); !errors.Is(err, ErrUnavailable) {
		t.Fatal(err)
	}
}
