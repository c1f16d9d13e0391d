//go:build !linux

package member

import "time"

var started = time.Now()

// clock may stop while the machine is suspended, so use other systems than Linux for development only.
func clock() time.Duration { return time.Since(started) }
