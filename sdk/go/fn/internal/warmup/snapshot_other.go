//go:build !wasm

package warmup

// IsBeforeSnapshot is false in native tests.
func IsBeforeSnapshot() bool { return false }
