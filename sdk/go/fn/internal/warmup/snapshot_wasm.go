package warmup

import "unsafe"

//go:wasmimport env find_variable
func findVariable(name unsafe.Pointer, nameLen uint32, buffer unsafe.Pointer, bufferLen uint32) uint32

// IsBeforeSnapshot asks the host. Go's copy of the environment still has ORAMA_SNAPSHOT after the snapshot.
func IsBeforeSnapshot() bool {
	name := []byte("ORAMA_SNAPSHOT")
	return findVariable(unsafe.Pointer(&name[0]), uint32(len(name)), nil, 0) != 0
}
