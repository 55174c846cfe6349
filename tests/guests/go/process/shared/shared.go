// Package shared is a library whose path has no dot.
package shared

import "time"

// Later has none of the program's functions on its goroutine's stack while it waits.
func Later(record func(string)) {
	go func() {
		time.Sleep(300 * time.Millisecond)
		record("library")
	}()
}
