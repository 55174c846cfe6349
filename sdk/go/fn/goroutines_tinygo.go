//go:build tinygo

package fn

import "runtime"

// TinyGo can only count its goroutines.
var goroutinesBefore int

func beginHandler() { goroutinesBefore = runtime.NumGoroutine() }

func finishGoroutines(func()) (areLeft bool) { return runtime.NumGoroutine() > goroutinesBefore }
