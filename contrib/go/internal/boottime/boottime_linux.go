// Package boottime is the clock of leases.
package boottime

import (
	"syscall"
	"time"
	"unsafe"
)

// Now reads CLOCK_BOOTTIME. Go's monotonic clock stops while the machine is suspended, which would stretch a lease.
func Now() time.Duration {
	const clockBoottime = 7
	var t syscall.Timespec
	if _, _, errno := syscall.RawSyscall(syscall.SYS_CLOCK_GETTIME, clockBoottime, uintptr(unsafe.Pointer(&t)), 0); errno != 0 {
		panic("veena: read CLOCK_BOOTTIME: " + errno.Error())
	}
	return time.Duration(t.Nano())
}
