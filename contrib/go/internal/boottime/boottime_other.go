//go:build !linux

package boottime

import "time"

var started = time.Now()

// Now may stop while the machine is suspended, so use other systems than Linux for development only.
func Now() time.Duration { return time.Since(started) }
