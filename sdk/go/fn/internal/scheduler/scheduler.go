// Package scheduler reaches into Go's scheduler. The CLI's build adds a file to the runtime that sets its functions. In
// another build they are nil.
package scheduler

// Begin notes that the calling goroutine now runs a handler.
var Begin func()

// Visit calls visit for each piece of the handler's work, until that returns false:
//
//   - A goroutine that descends from the handler. Its stack ends with the go statement, and has only that if it is ready.
//   - An older goroutine that got a value from one of these, until it waits for that channel again.
//   - A time.AfterFunc that one of these has set, with its function as the stack.
//
// wakesIn is the nanoseconds until a sleep or a timer wakes it, or -1.
var Visit func(visit func(isReady, waitsForIO bool, wakesIn int64, stack []uintptr) bool)

// HasQueuedValues reports whether a channel of main has values from the handler, and a goroutine may be on its way to them.
var HasQueuedValues func() bool

// AnyWaitsForIO reports whether any goroutine waits for a descriptor.
var AnyWaitsForIO func() bool

// hasWork wakes the goroutines whose descriptors are ready. It reports whether one can run, or a timer is due.
var hasWork func() bool

// NeverYields turns Yield off.
var NeverYields bool
