//go:build !tinygo

package scheduler

import (
	"runtime"
	"time"
	_ "unsafe"
)

// A yield leaves every WebAssembly frame, so it costs as much as a cheap host call.
const yieldInterval = int64(time.Millisecond)

// Unlike time.Now, this does not end the start-up that a snapshot holds.
//
//go:linkname nanotime runtime.nanotime
func nanotime() int64

var lastYield int64

// Restart makes the next Yield count its time from now.
func Restart() { lastYield = nanotime() }

// Yield lets timers fire and other goroutines run, at most once a millisecond. WebAssembly has no preemption, so a loop
// of host calls would never see its context end.
func Yield() {
	if NeverYields || nanotime()-lastYield < yieldInterval {
		return
	}
	Restart()
	if hasWork != nil && !hasWork() {
		return
	}
	// The first may return before the goroutines of the timers that it has fired.
	runtime.Gosched()
	runtime.Gosched()
	Restart()
}
