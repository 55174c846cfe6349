// hello is the specification's first function, written with the package: it reads any JSON object, and answers one.
package main

import "orama/fn"

func main() {
	fn.Handle(func(map[string]any) (map[string]any, error) {
		return map[string]any{"result": "Hello!"}, nil
	})
}
