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

//go:wasmimport wasi_snapshot_preview1 poll_oneoff
//go:noescape
func pollOneoff(subscriptions, events unsafe.Pointer, count uint32, eventCount unsafe.Pointer) uint32

// Length returns how many bytes of the input are unread, or -1 if it is a stream.
func Length() (int64, error) {
	if streamed != nil {
		return -1, nil
	}
	// WASI's `subscription` to reading descriptor 0, and its `event`.
	subscription := [6]uint64{1: 1}
	var event struct {
		_     uint64
		errno uint16
		bytes int64
		_     uint64
	}
	var count uint32
	errno := pollOneoff(unsafe.Pointer(&subscription), unsafe.Pointer(&event), 1, unsafe.Pointer(&count))
	if errno |= uint32(event.errno); errno != 0 {
		return 0, os.NewSyscallError("reading the input", syscall.Errno(errno))
	}
	return event.bytes, nil
}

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
