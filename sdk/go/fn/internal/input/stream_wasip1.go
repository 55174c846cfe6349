//go:build !tinygo

package input

import (
	"os"
	"syscall"
	"unsafe"
)

//go:wasmimport wasi_snapshot_preview1 fd_fdstat_get
//go:noescape
func fdstatGet(descriptor uint32, stat unsafe.Pointer) uint32

// stream is stdin as a non-blocking file, which os.Stdin is not after a snapshot. It is kept for the life of the
// instance, because its finalizer would close the descriptor.
var stream *os.File

// openStream returns nil if the input is not streamed.
func openStream() *os.File {
	// A snapshot is taken at the first read. Without this one, it would record the type that follows.
	syscall.Read(syscall.Stdin, nil)
	// WASI's `fdstat`, whose first byte is the file type.
	var stat [3]uint64
	if fdstatGet(syscall.Stdin, unsafe.Pointer(&stat)) != 0 || uint8(stat[0]) != syscall.FILETYPE_SOCKET_STREAM {
		return nil
	}
	// Each invocation starts with a blocking stdin.
	syscall.SetNonblock(syscall.Stdin, true)
	if stream == nil {
		stream = os.NewFile(syscall.Stdin, "request body")
	}
	return stream
}
