// Package scheduler reaches into Go's scheduler. The CLI's build adds a file to the runtime that sets the variables. In
// another build they are nil.
package scheduler

// Begin notes that the calling goroutine runs a handler, and returns the number of the newest goroutine.
var Begin func() uint64

// Visit calls visit for each goroutine that is newer than after, until that returns false. wakesIn is the nanoseconds
// until a sleep or a timer wakes it, or -1. The stack ends with the go statement, and has only that if it is ready to run.
// Unless after is 0, a time.AfterFunc since Begin counts too, with its function as the stack.
var Visit func(after uint64, visit func(isReady, waitsForIO bool, wakesIn int64, stack []uintptr) bool)

// poll wakes the goroutines whose descriptors are ready.
var poll func()

// Exclusive counts the open sections in which Yield does nothing.
var Exclusive int
