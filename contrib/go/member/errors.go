package member

import (
	"context"
	"errors"
	"fmt"
)

func unavailable(err error) error {
	if errors.Is(err, ErrUnavailable) || errors.Is(err, ErrNotLeader) {
		return err
	}
	return fmt.Errorf("%w: %w", ErrUnavailable, err)
}

// outcomeUnknown must not match ErrUnavailable or ErrNotLeader, which promise that nothing was written.
func outcomeUnknown(err error) error {
	if errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("%w: %w", ErrOutcomeUnknown, err)
	}
	return fmt.Errorf("%w: %v", ErrOutcomeUnknown, err)
}
