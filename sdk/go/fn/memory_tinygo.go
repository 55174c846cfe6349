//go:build wasm && tinygo

package fn

import "unsafe"

// TinyGo exports malloc for the host, and free with it.
//
//export free
func free(start unsafe.Pointer)

// lockHost is needed only in standard Go, which may run other goroutines while the host calls the allocator.
func lockHost() hostLock { return hostLock{} }

func (hostLock) unlock() {}

// takeBuffer takes ownership of a byte result: pointer<<32 | length, or 0 for none.
func takeBuffer(packed uint64) []byte {
	if packed == 0 {
		return nil
	}
	start := unsafe.Pointer(uintptr(packed >> 32))
	bytes := append([]byte{}, unsafe.Slice((*byte)(start), uint32(packed))...)
	free(start)
	return bytes
}

func keepHeapSmall() {}
