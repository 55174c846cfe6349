// Package input opens the input of an invocation, which is a stream if the function has `stream_request: true` and
// the request's body is large.
package input

import (
	"errors"
	"io"
	"os"
	"time"
)

// streamed is nil unless the input is a stream.
var streamed *os.File

// reader has no Close, which would close stdin for the following invocations too.
type reader struct {
	file       *os.File
	invocation uint64
}

// invocation is the number of the current invocation.
var invocation uint64

// pendingReads counts the goroutines that are within Read.
var pendingReads int

// ErrEnded is the error of a reader that was kept beyond its invocation.
var ErrEnded = errors.New("the input cannot be read after its invocation has ended")

func (r reader) Read(into []byte) (int, error) {
	if r.invocation != invocation {
		return 0, ErrEnded
	}
	pendingReads++
	defer func() { pendingReads-- }()
	return r.file.Read(into)
}

// End makes the invocation's readers fail. It reports whether stdin may get the next caller's input, which a goroutine
// that still waits in Read would receive.
func End() (isIdle bool) {
	invocation++
	return pendingReads == 0
}

// Open returns the input of the current invocation.
func Open() io.Reader {
	streamed = openStream()
	if streamed != nil {
		// The previous invocation may have set one.
		streamed.SetReadDeadline(time.Time{})
		return reader{streamed, invocation}
	}
	return reader{os.Stdin, invocation}
}

// SetDeadline limits the wait for a streamed input. Another input has arrived already.
func SetDeadline(deadline time.Time) error {
	if streamed == nil {
		return nil
	}
	return streamed.SetReadDeadline(deadline)
}
