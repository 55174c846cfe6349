//go:build !wasm

package web

import (
	"context"
	"log"
	"net"
	"net/http"
	"os"
	"testing"

	"orama/fn/internal/native"
)

func init() {
	if !testing.Testing() {
		native.Host = native.Temporary()
	}
}

func serve(handler http.Handler) {
	port := os.Getenv("PORT")
	if port == "" {
		port = "8080"
	}
	listener, err := net.Listen("tcp", net.JoinHostPort("127.0.0.1", port))
	if err != nil {
		log.Fatal(err)
	}
	log.Printf("listening on http://%s", listener.Addr())
	log.Fatal(http.Serve(listener, withoutCron(handler)))
}

func requestContext() (context.Context, context.CancelFunc) {
	return context.WithCancel(serverContext{context.Background()})
}
