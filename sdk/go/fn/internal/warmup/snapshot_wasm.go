package warmup

import "unsafe"

//go:wasmimport wasi_snapshot_preview1 environ_sizes_get
func environSizes(count, bytes unsafe.Pointer) uint32

// IsBeforeSnapshot asks the host, whose environment is empty in an invocation. Go's copy of it would still have
// ORAMA_SNAPSHOT after the snapshot.
func IsBeforeSnapshot() bool {
	var count, bytes uint32
	return environSizes(unsafe.Pointer(&count), unsafe.Pointer(&bytes)) == 0 && count > 0
}
