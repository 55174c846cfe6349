//go:build tinygo

package fn

import "runtime"

// goroutines is their number, since TinyGo cannot list them.
type goroutines int

func beforeHandler() goroutines { return goroutines(runtime.NumGoroutine()) }

func (before goroutines) finish(func()) (areLeft bool) { return beforeHandler() > before }
