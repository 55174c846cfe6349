package httpclient

import (
	"crypto/tls"
	"errors"
	"net/http"
	"os"
	"syscall"
	"unsafe"

	"orama/fn/internal/turn"
)

// Modify http.DefaultTransport instead of replacing it, because libraries assert that it is an *http.Transport.
func init() {
	if standard, ok := http.DefaultTransport.(*http.Transport); ok {
		// Disable HTTP/2, which would also try to register itself for https.
		standard.TLSNextProto = map[string]func(string, *tls.Conn) http.RoundTripper{}
		standard.RegisterProtocol("http", Transport{})
		standard.RegisterProtocol("https", Transport{})
	}
}

//go:wasmimport env fetch_start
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
