// A Durable Object that sends a request after a write, without importing httpclient.
package main

import (
	"net/http"

	"orama/fn"
)

type caller struct{ *fn.Object }

func (c caller) call(url string) (int, error) {
	if err := c.Put("url", url); err != nil {
		return 0, err
	}
	response, err := http.Get(url)
	if err != nil {
		return 0, err
	}
	return response.StatusCode, response.Body.Close()
}

func main() {
	fn.ServeObjects(fn.Class[caller]{
		Name:    "Caller",
		New:     func(object *fn.Object) (caller, error) { return caller{object}, nil },
		Methods: fn.Methods[caller]{"call": fn.Method1(caller.call)},
	})
	fn.Handle(func(url string) (status int, err error) {
		stub, err := fn.Objects("Caller").Named("one")
		if err == nil {
			err = stub.Call("call", &status, url)
		}
		return status, err
	})
}
