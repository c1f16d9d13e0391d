/* base/cpu_time.h - CPU time. Separate from clock.h, whose functions the simulator replaces. Thread: any. */
#ifndef BASE_CPU_TIME_H
#define BASE_CPU_TIME_H

#include <stdint.h>

uint64_t cpu_time_thread_ns(void); /* used by the calling thread; costs a system call */

#endif /* BASE_CPU_TIME_H */
