//go:build !wasm || tinygo

package scheduler

// Restart and Yield are needed only by standard Go in WebAssembly.
func Restart() {}

// Yield does nothing.
func Yield() {}
