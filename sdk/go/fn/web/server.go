package web

import (
	"context"
	"net"
	"net/http"
	"reflect"
	"sync"
	"unsafe"
)

// serverContext has an *http.Server, as the contexts of net/http do. Only under a server does httputil.ReverseProxy
// abort a response whose upstream broke off. Its panic fails the invocation.
type serverContext struct{ context.Context }

func (serverContext) Value(key any) any {
	if key == http.ServerContextKey {
		return server()
	} else if key == http.LocalAddrContextKey {
		// Functions do not learn the node's address.
		return &net.TCPAddr{IP: net.IPv4zero}
	}
	return nil
}

// server returns any(new(http.Server)). With that conversion, the linker would keep the methods of every type that a
// server refers to, which is 2.5 MB of TLS. A failed type assertion yields the same type without that effect.
var server = sync.OnceValue(func() (boxed any) {
	defer func() {
		type emptyInterface struct{ kind, data unsafe.Pointer }
		asserted := reflect.ValueOf(recover()).Elem().FieldByName("asserted")
		*(*emptyInterface)(unsafe.Pointer(&boxed)) = emptyInterface{
			kind: asserted.UnsafePointer(),
			data: unsafe.Pointer(new(http.Server)),
		}
	}()
	_ = noServer.(*http.Server)
	return nil
})

// noServer is a package variable, so that the compiler cannot tell that the assertion fails.
var noServer any
