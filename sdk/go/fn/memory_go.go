//go:build wasm && !tinygo

package fn

import (
	"runtime"
	"runtime/debug"
	"sync"
	"unsafe"
)

// Keeps the buffers from malloc alive until they are taken.
var allocations = map[uint32][]byte{}

// The allocator that the host calls for byte results.
//
//go:wasmexport malloc
func malloc(size uint32) unsafe.Pointer {
	if size == 0 {
		return nil
	}
	memory := make([]byte, size)
	start := unsafe.Pointer(unsafe.SliceData(memory))
	allocations[uint32(uintptr(start))] = memory
	return start
}

var hostMutex sync.Mutex

// lockHost waits until no other goroutine is receiving a result. While the host calls the allocator, Go may collect
// garbage and run other goroutines, whose host calls could not return bytes.
func lockHost() struct{} {
	hostMutex.Lock()
	return struct{}{}
}

// takeResult returns the result of a host call and releases the lock.
func takeResult(_ struct{}, packed uint64) []byte {
	defer hostMutex.Unlock()
	return takeBuffer(packed)
}

// takeBuffer takes ownership of a byte result: pointer<<32 | length, or 0 for none.
func takeBuffer(packed uint64) []byte {
	start := uint32(packed >> 32)
	memory := allocations[start]
	delete(allocations, start)
	return memory[:uint32(packed)]
}

const (
	defaultGCPercent = 100
	eagerGCPercent   = 10
	// Above this live heap, eager collection would cost more CPU than its memory is worth.
	smallHeapBytes = 1 << 20
)

var gcPercent = defaultGCPercent

// keepHeapSmall makes a persistent socket collect early. By default Go gathers 4 MB of garbage first, which an idle
// socket cannot compress if it was encrypted. It runs again after each collection.
func keepHeapSmall() {
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	wanted := eagerGCPercent
	if stats.HeapAlloc > smallHeapBytes {
		wanted = defaultGCPercent
	}
	if previous := debug.SetGCPercent(wanted); previous != gcPercent {
		// The function has its own setting.
		debug.SetGCPercent(previous)
		return
	}
	gcPercent = wanted
	runtime.SetFinalizer(new([32]byte), func(*[32]byte) { keepHeapSmall() })
}
