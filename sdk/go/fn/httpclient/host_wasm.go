package httpclient

import (
	"errors"
	"os"
	"syscall"
	"unsafe"

	"orama/fn/internal/turn"
)

//go:wasmimport env fetch_exact_start
func fetchStart(request unsafe.Pointer, requestLen uint32, body unsafe.Pointer, bodyLen uint32) uint32

func start(head, body []byte) (operation, error) {
	if err := turn.Seal(); err != nil {
		return nil, err
	}
	turn.HostCall.Lock()
	descriptor := fetchStart(
		unsafe.Pointer(unsafe.SliceData(head)), uint32(len(head)),
		unsafe.Pointer(unsafe.SliceData(body)), uint32(len(body)),
	)
	turn.HostCall.Unlock()
	if descriptor == 0 {
		return nil, errors.New("too many open requests: an invocation can have 1000; close each response's body")
	}
	// The descriptor is non-blocking, so a read or a write parks only its goroutine, and the scheduler polls for it.
	return &file{os.NewFile(uintptr(descriptor), "response"), int(descriptor)}, nil
}

type file struct {
	*os.File
	descriptor int
}

func (f *file) Write(data []byte) (int, error) {
	if err := turn.Seal(); err != nil {
		return 0, err
	}
	return f.File.Write(data)
}

// CloseWrite is harmless after Close, because the platform does not reuse descriptors.
func (f *file) CloseWrite() error {
	if err := turn.Seal(); err != nil {
		return err
	}
	return syscall.Shutdown(f.descriptor, syscall.SHUT_WR)
}
