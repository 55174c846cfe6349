// hello is the specification's first function, written with the SDK. It reads any JSON object and returns a greeting.
package main

import "orama/fn"

func main() {
	fn.Handle(func(map[string]any) (map[string]any, error) {
		return map[string]any{"result": "Hello!"}, nil
	})
}
