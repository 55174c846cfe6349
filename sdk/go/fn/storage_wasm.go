package fn

import (
	"errors"
	"io"
	"runtime"
	"strconv"
	"unsafe"

	"orama/fn/internal/kinds"
	"orama/fn/internal/turn"
)

// WASI is called directly, because the syscall package of TinyGo lacks some of these functions.

//go:wasmimport wasi_snapshot_preview1 fd_read
func fdRead(descriptor uint32, buffers unsafe.Pointer, count uint32, read unsafe.Pointer) uint32

//go:wasmimport wasi_snapshot_preview1 fd_write
func fdWrite(descriptor uint32, buffers unsafe.Pointer, count uint32, written unsafe.Pointer) uint32

//go:wasmimport wasi_snapshot_preview1 fd_close
func fdClose(descriptor uint32) uint32

//go:wasmimport wasi_snapshot_preview1 sock_shutdown
func sockShutdown(descriptor uint32, how uint32) uint32

//go:wasmimport wasi_snapshot_preview1 poll_oneoff
func pollOneoff(subscriptions unsafe.Pointer, events unsafe.Pointer, count uint32, stored unsafe.Pointer) uint32

const (
	errnoAgain    = 6
	errnoPipe     = 64
	eventRead     = 1
	eventWrite    = 2
	shutdownWrite = 2
	// A frame starts with its kind and its length.
	frameHeaderLen = 5
)

var errInputClosed = errors.New("the operation takes no more input")

// operation is the descriptor of host work that takes a stream of input. Like other host calls, its methods block all
// goroutines while they wait.
type operation uint32

// complete sends the input, and returns the data of the operation's only frame. If reading the input fails, the
// operation is cancelled.
func (o operation) complete(input io.Reader) ([]byte, error) {
	defer fdClose(uint32(o))
	if _, err := io.CopyBuffer(o, input, make([]byte, 64<<10)); err == nil {
		if err := turn.Seal(); err != nil {
			return nil, err
		}
		sockShutdown(uint32(o), shutdownWrite)
	} else if !errors.Is(err, errInputClosed) {
		return nil, err
	}
	frame, err := io.ReadAll(o)
	if err != nil {
		return nil, err
	}
	if len(frame) < frameHeaderLen {
		return nil, errors.New("the platform returned no result")
	}
	if frame[0] == kinds.Failure {
		return nil, errors.New(string(frame[frameHeaderLen:]))
	}
	return frame[frameHeaderLen:], nil
}

func (o operation) Read(buffer []byte) (int, error) {
	read, err := o.transfer(eventRead, buffer)
	if read == 0 && err == nil && len(buffer) > 0 {
		return 0, io.EOF
	}
	return read, err
}

func (o operation) Write(data []byte) (written int, err error) {
	err = turn.Seal()
	for written < len(data) && err == nil {
		var count int
		count, err = o.transfer(eventWrite, data[written:])
		written += count
	}
	return written, err
}

// transfer waits until it can read or write a part of the buffer.
func (o operation) transfer(event uint64, buffer []byte) (int, error) {
	for {
		var count, errno uint32
		// WASI's `iovec`. The address is stable, because a buffer that is passed through an interface is on the heap.
		vector := [2]uint32{uint32(uintptr(unsafe.Pointer(unsafe.SliceData(buffer)))), uint32(len(buffer))}
		if event == eventRead {
			errno = fdRead(uint32(o), unsafe.Pointer(&vector), 1, unsafe.Pointer(&count))
		} else {
			errno = fdWrite(uint32(o), unsafe.Pointer(&vector), 1, unsafe.Pointer(&count))
		}
		runtime.KeepAlive(buffer)
		switch errno {
		case 0:
			return int(count), nil
		case errnoAgain:
			// WASI's `subscription`: user data, the kind of event, the descriptor, and padding.
			subscription := [6]uint64{0, event, uint64(o)}
			var events [4]uint64
			pollOneoff(unsafe.Pointer(&subscription), unsafe.Pointer(&events), 1, unsafe.Pointer(&count))
		case errnoPipe:
			return 0, errInputClosed
		default:
			return 0, errors.New("WASI error " + strconv.Itoa(int(errno)))
		}
	}
}

func storeFile(name string, content io.Reader, length int64) (string, error) {
	if err := checkTexts("storage put", name); err != nil {
		return "", err
	}
	request := appendQuoted([]byte(`{"op":"file","name":`), name)
	if length >= 0 {
		request = strconv.AppendInt(append(request, `,"length":`...), length, 10)
	}
	head, headLen := raw(append(request, '}'))
	descriptor, err := requiredNumber("storage put", lockHost(), objectStart(head, headLen, nil, 0))
	if err != nil {
		return "", err
	}
	result, err := operation(descriptor).complete(content)
	if err != nil {
		return "", err
	}
	reader := jsonReader{data: result}
	return reader.text(), nil
}
