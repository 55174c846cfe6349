// Package input opens the input of an invocation, which is a stream if the function has `stream_request: true` and
// the request's body is large.
package input

import (
	"io"
	"os"
)

var isStreamed bool

// reader has no Close, which would close stdin for the following invocations too.
type reader struct{ io.Reader }

// Open returns the input of the current invocation.
func Open() io.Reader {
	stream := openStream()
	isStreamed = stream != nil
	if isStreamed {
		return reader{stream}
	}
	return reader{os.Stdin}
}

// IsStreamed reports whether the last call of Open returned a stream that other goroutines can run beside.
func IsStreamed() bool { return isStreamed }
