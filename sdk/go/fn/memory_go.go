//go:build wasm && !tinygo

package fn

import (
	"runtime"
	"runtime/debug"
	"slices"
	"unsafe"

	"orama/fn/internal/scheduler"
	"orama/fn/internal/turn"
)

// Keeps the buffers from malloc alive until they are taken. The newest is usually taken first.
var allocations [][]byte

// The allocator that the host calls for byte results.
//
//go:wasmexport malloc
func malloc(size uint32) unsafe.Pointer {
	if size == 0 {
		return nil
	}
	memory := make([]byte, size)
	allocations = append(allocations, memory)
	return unsafe.Pointer(unsafe.SliceData(memory))
}

func lockHost() hostLock {
	turn.HostCall.Lock()
	return hostLock{}
}

func (hostLock) unlock() {
	turn.HostCall.Unlock()
	scheduler.Yield()
}

// takeBuffer takes ownership of a byte result: pointer<<32 | length, or 0 for none.
func takeBuffer(packed uint64) []byte {
	if packed == 0 {
		return nil
	}
	for i := len(allocations) - 1; ; i-- {
		if memory := allocations[i]; uintptr(unsafe.Pointer(unsafe.SliceData(memory))) == uintptr(packed>>32) {
			allocations = slices.Delete(allocations, i, i+1)
			return memory[:uint32(packed)]
		}
	}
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
