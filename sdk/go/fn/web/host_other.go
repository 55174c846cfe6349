//go:build !wasm

package web

import "context"

func logStdout() {}

func requestContext() (context.Context, context.CancelFunc) {
	return context.WithCancel(serverContext{context.Background()})
}
