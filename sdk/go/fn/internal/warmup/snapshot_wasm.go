package warmup

import (
	"bytes"
	"os"
	"unsafe"
)

//go:wasmimport wasi_snapshot_preview1 environ_sizes_get
func environSizes(count, size unsafe.Pointer) uint32

//go:wasmimport wasi_snapshot_preview1 environ_get
func environ(pointers, text unsafe.Pointer) uint32

// IsBeforeSnapshot asks the host for its first variable. Go's copy of the environment still has ORAMA_SNAPSHOT after
// the snapshot.
func IsBeforeSnapshot() bool {
	if os.Getenv("ORAMA_SNAPSHOT") == "" {
		return false
	}
	var count, size uint32
	if environSizes(unsafe.Pointer(&count), unsafe.Pointer(&size)) != 0 || count == 0 {
		return false
	}
	pointers := make([]uint32, count)
	text := make([]byte, size)
	failure := environ(unsafe.Pointer(&pointers[0]), unsafe.Pointer(&text[0]))
	return failure == 0 && bytes.HasPrefix(text, []byte("ORAMA_SNAPSHOT="))
}
