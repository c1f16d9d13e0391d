package member

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"
)

var slowTerms = terms{MaxCopyRate: 1, HeartbeatMs: time.Hour.Milliseconds()}

// sleepingCopy returns once a copy waits in Pace, where it would stay for as long as a copy can owe.
func sleepingCopy(ctx context.Context) (*Member, *pacer, chan error) {
	m := &Member{config: Config{PacesCopies: true}}
	m.copyRate.accept(slowTerms)
	p, result := m.newPacer(startJob{term: term{role: roleCopy}}), make(chan error, 1)
	ctx = withPacer(ctx, p)
	Received(ctx, mB, 1000*mB)
	p.state.turn = 1e9 // No test waits that long.
	go func() {
		_, err := Pace(ctx)
		result <- err
	}()
	for isWaiting := false; !isWaiting; time.Sleep(time.Millisecond) {
		m.copyRate.mu.Lock()
		isWaiting = m.copyRate.changed != nil
		m.copyRate.mu.Unlock()
	}
	return m, p, result
}

func TestASleepingCopyWakes(t *testing.T) {
	for name, wake := range map[string]func(*Member, *pacer){
		"a lifted rate": func(m *Member, _ *pacer) { m.copyRate.accept(terms{HeartbeatMs: slowTerms.HeartbeatMs}) },
		"a higher rate": func(m *Member, _ *pacer) {
			m.copyRate.accept(terms{MaxCopyRate: 1e15, HeartbeatMs: slowTerms.HeartbeatMs})
		},
		"a repair": func(_ *Member, p *pacer) { p.setKind(copyKind{}) },
	} {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		m, p, result := sleepingCopy(ctx)
		wake(m, p)
		if err := <-result; err != nil {
			t.Error(name, err)
		}
		cancel()
	}
	ctx, cancel := context.WithCancel(context.Background())
	_, _, result := sleepingCopy(ctx)
	if cancel(); !errors.Is(<-result, context.Canceled) {
		t.Error("the copy outlived its job")
	}
}

func TestOnlyABrokerThatOptsInIsPaced(t *testing.T) {
	for _, optsIn := range []bool{false, true} {
		m := &Member{config: Config{PacesCopies: optsIn}}
		m.copyRate.accept(slowTerms)
		bytes, err := Pace(withPacer(context.Background(), m.newPacer(startJob{term: term{role: roleCopy}})))
		declares := strings.Contains(strings.Join(m.newRegistration(sendRegister{}).Features, " "), "copy_rate")
		if err != nil || (bytes != noLimit) != optsIn || declares != optsIn {
			t.Error(optsIn, bytes, declares, err)
		}
	}
}
