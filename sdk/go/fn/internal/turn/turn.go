// Package turn ends the turn of a Durable Object before the object waits for an operation. The platform holds an
// operation back until the object's earlier writes are committed, which they cannot be while their turn is open.
package turn

import "sync"

// HostCall is held from a host call until its result and its error are taken. While the host calls the allocator,
// standard Go may collect garbage and run other goroutines. Their host calls could not return bytes, and would replace
// the error.
var HostCall sync.Mutex

// Hook is set in a Durable Object. It is a variable so that other functions do not import the host function.
var Hook func() error

// Seal ends the current turn, if the function runs as a Durable Object. It fails inside a transaction.
func Seal() error {
	if Hook == nil {
		return nil
	}
	return Hook()
}
