// Serves the HTML page of the chat room.
package main

import (
	_ "embed"

	"orama/fn"
)

//go:embed index.html
var page []byte

func main() {
	fn.Run(func([]byte) ([]byte, error) {
		headers := map[string]string{"Content-Type": "text/html; charset=utf-8"}
		return nil, fn.SetResponse(200, headers, page)
	})
}
