package web

import (
	"context"
	"time"
)

//go:wasmimport env log_stdout
func logStdout()

//go:wasmimport env get_time_left
func getTimeLeft() int64

func requestContext() (context.Context, context.CancelFunc) {
	// The context expires just after the timeout, so that the caller always gets the platform's error.
	left := time.Duration(getTimeLeft())*time.Microsecond + 10*time.Millisecond
	return context.WithTimeout(serverContext{context.Background()}, left)
}
