//go:build tinygo

package fn

import "runtime"

// goroutines is their number, since TinyGo cannot list them.
type goroutines int

func listGoroutines() goroutines { return goroutines(runtime.NumGoroutine()) }

func (before goroutines) haveLeaked() bool { return listGoroutines() > before }
