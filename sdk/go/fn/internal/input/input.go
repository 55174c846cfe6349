// Package input opens the input of an invocation, which is a stream if the function has `stream_request: true` and
// the request's body is large.
package input

import (
	"io"
	"os"
	"time"
)

// streamed is nil unless the input is a stream.
var streamed *os.File

// reader has no Close, which would close stdin for the following invocations too.
type reader struct{ io.Reader }

// Open returns the input of the current invocation.
func Open() io.Reader {
	streamed = openStream()
	if streamed != nil {
		// The previous invocation may have set one.
		streamed.SetReadDeadline(time.Time{})
		return reader{streamed}
	}
	return reader{os.Stdin}
}

// SetDeadline limits the wait for a streamed input. Another input has arrived already.
func SetDeadline(deadline time.Time) error {
	if streamed == nil {
		return nil
	}
	return streamed.SetReadDeadline(deadline)
}
