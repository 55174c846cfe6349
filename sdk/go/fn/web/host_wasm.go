package web

import (
	"context"
	"io"
	"net/http"
	"os"
	"runtime"
	"time"

	"orama/fn"
	"orama/fn/internal/input"
)

//go:wasmimport env log_stdout
func logStdout()

//go:wasmimport env get_time_left
func getTimeLeft() int64

func serve(handler http.Handler) {
	exits := !isMainGoroutine()
	fn.RunReader(func(body io.Reader) ([]byte, error) {
		logStdout()
		length, err := input.Length()
		if err != nil {
			return nil, err
		}
		return nil, invoke(handler, body, length)
	})
	// Otherwise main, which waits for a signal or forever, would run into the timeout.
	if exits {
		os.Exit(0)
	}
}

func isMainGoroutine() bool {
	var stack [64]uintptr
	// The last is runtime.goexit.
	depth := runtime.Callers(0, stack[:])
	return runtime.FuncForPC(stack[depth-2]).Name() == "runtime.main"
}

func requestContext() (context.Context, context.CancelFunc) {
	// The context expires just after the timeout, so that the caller always gets the platform's error.
	left := time.Duration(getTimeLeft())*time.Microsecond + 10*time.Millisecond
	return context.WithTimeout(serverContext{context.Background()}, left)
}
