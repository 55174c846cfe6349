// Proxy fetches the URL in its input, and returns that response as its own.
package main

import (
	"encoding/base64"
	"encoding/json"
	"io"
	"os"
	"unsafe"
)

// Keeps the host's allocations alive until they have been read.
var pinned = map[unsafe.Pointer][]byte{}

//go:wasmexport malloc
func malloc(size uint32) unsafe.Pointer {
	block := make([]byte, max(size, 1))
	at := unsafe.Pointer(&block[0])
	pinned[at] = block
	return at
}

//go:wasmimport env http_fetch
func httpFetch(method unsafe.Pointer, methodLen uint32, url unsafe.Pointer, urlLen uint32,
	headers unsafe.Pointer, headersLen uint32, body unsafe.Pointer, bodyLen uint32) uint64

//go:wasmimport env set_http_response
func setHTTPResponse(status uint32, headers unsafe.Pointer, headersLen uint32, body unsafe.Pointer, bodyLen uint32) uint32

func text(text string) (unsafe.Pointer, uint32) {
	return unsafe.Pointer(unsafe.StringData(text)), uint32(len(text))
}

func main() {
	url, _ := io.ReadAll(os.Stdin)
	urlAt, urlLen := text(string(url))
	packed := httpFetch(nil, 0, urlAt, urlLen, nil, 0, nil, 0)
	fetched := pinned[unsafe.Pointer(uintptr(packed>>32))][:uint32(packed)]
	var got struct {
		Status     uint32          `json:"status"`
		Headers    json.RawMessage `json:"headers"`
		Body       string          `json:"body"`
		BodyBase64 string          `json:"body_base64"`
	}
	json.Unmarshal(fetched, &got)
	if got.BodyBase64 != "" {
		bytes, _ := base64.StdEncoding.DecodeString(got.BodyBase64)
		got.Body = string(bytes)
	}
	headers, headersLen := text(string(got.Headers))
	body, bodyLen := text(got.Body)
	if setHTTPResponse(got.Status, headers, headersLen, body, bodyLen) == 0 {
		os.Stdout.Write(fetched)
	}
}
