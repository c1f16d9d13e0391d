package member

import (
	"time"

	"veena/internal/boottime"
)

func clock() time.Duration { return boottime.Now() }
