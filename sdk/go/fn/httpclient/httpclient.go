// Package httpclient makes the HTTP client of net/http work in an Orama function, which has no sockets. The CLI
// adds it to a program that uses net/http, and sends the requests of every http.Transport through it. In another build,
// importing it covers http.Get, http.DefaultClient and every client that uses http.DefaultTransport:
//
//	import _ "orama/fn/httpclient"
//
// Responses and large request bodies stream, other goroutines run while a request waits, and its context cancels it.
// In native tests, requests use the network as usual. The package requires the standard Go compiler.
package httpclient

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"runtime"
	"strconv"
	"sync/atomic"

	"orama/fn/internal/input"
	"orama/fn/internal/kinds"
)

// Transport sends requests through the platform.
type Transport struct{}

// operation is a request in progress. Writes send the rest of its body, reads yield its frames, and Close cancels it.
type operation interface {
	io.ReadWriteCloser
	// CloseWrite ends the request's body.
	CloseWrite() error
}

// native is separate from http.DefaultTransport, which a program may set to Transport{}.
var native = &http.Transport{}

// RoundTrip implements http.RoundTripper.
func (Transport) RoundTrip(request *http.Request) (*http.Response, error) {
	if runtime.GOOS != "wasip1" {
		return native.RoundTrip(request)
	}
	content, rest, err := splitBody(request, input.IsStreamed())
	if err != nil {
		return nil, err
	}
	frames, err := begin(request, content, rest != nil)
	if err != nil {
		if rest != nil {
			rest.Close()
		}
		return nil, err
	}
	// Closing the descriptor cancels the request, and wakes the goroutines that use it.
	ctx := request.Context()
	stream := &body{ctx: ctx, frames: frames, stop: context.AfterFunc(ctx, func() { frames.Close() })}
	if rest != nil {
		go func() {
			if err := upload(frames, rest); err != nil {
				stream.uploadErr.Store(&err)
				frames.Close()
			}
		}()
	}
	response, err := stream.response(request)
	if err != nil || response.Body == http.NoBody {
		stream.Close()
	}
	return response, err
}

// begin calls the host function fetch_start.
func begin(request *http.Request, content []byte, isStreamed bool) (operation, error) {
	if ctx := request.Context(); ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	headers := [][2]string{}
	for name, values := range request.Header {
		for _, value := range values {
			headers = append(headers, [2]string{name, value})
		}
	}
	// http.Client follows redirects itself.
	fields := map[string]any{
		"method": request.Method, "url": request.URL.String(), "headers": headers, "redirect": "manual",
	}
	if isStreamed {
		fields["stream"] = true
		if request.ContentLength > 0 {
			fields["length"] = request.ContentLength
		}
	}
	head, err := json.Marshal(fields)
	if err != nil {
		return nil, err
	}
	return start(head, content)
}

// body reads the data of an operation's frames.
type body struct {
	ctx    context.Context
	frames io.ReadCloser
	stop   func() bool
	// remaining is the unread length of the current frame.
	remaining int
	// err, once set, is returned by every later Read.
	err error
	// uploadErr is the error of the request's body, which has cancelled the operation.
	uploadErr atomic.Pointer[error]
}

// response reads the first frame.
func (b *body) response(request *http.Request) (*http.Response, error) {
	var head struct {
		Status  int         `json:"status"`
		Text    string      `json:"status_text"`
		Headers http.Header `json:"headers"`
	}
	if err := b.nextFrame(); err != nil {
		return nil, b.fail(err)
	}
	text := make([]byte, b.remaining)
	if _, err := io.ReadFull(b, text); err != nil {
		return nil, err
	}
	if err := json.Unmarshal(text, &head); err != nil {
		return nil, err
	}
	length, err := strconv.ParseInt(head.Headers.Get("Content-Length"), 10, 64)
	if err != nil {
		length = -1
	}
	head.Headers.Del("Transfer-Encoding")
	var content io.ReadCloser = b
	if length == 0 || request.Method == http.MethodHead || head.Status == 204 || head.Status == 304 {
		content = http.NoBody
	}
	return &http.Response{
		Status:        strconv.Itoa(head.Status) + " " + head.Text,
		StatusCode:    head.Status,
		Proto:         "HTTP/1.1",
		ProtoMajor:    1,
		ProtoMinor:    1,
		Header:        head.Headers,
		Body:          content,
		ContentLength: length,
		Request:       request,
	}, nil
}

// nextFrame reads a frame's kind and length.
func (b *body) nextFrame() error {
	var header [5]byte
	if _, err := io.ReadFull(b.frames, header[:]); err != nil {
		return err
	}
	b.remaining = int(binary.LittleEndian.Uint32(header[1:]))
	if header[0] != kinds.Failure {
		return nil
	}
	message := make([]byte, b.remaining)
	if _, err := io.ReadFull(b.frames, message); err != nil {
		return err
	}
	return errors.New(string(message))
}

func (b *body) Read(buffer []byte) (int, error) {
	if b.err != nil || len(buffer) == 0 {
		return 0, b.err
	}
	for b.remaining == 0 {
		if err := b.nextFrame(); err != nil {
			return 0, b.fail(err)
		}
	}
	n, err := b.frames.Read(buffer[:min(len(buffer), b.remaining)])
	b.remaining -= n
	if err != nil {
		err = b.fail(err)
	}
	return n, err
}

// fail ends the body, with io.EOF if it is complete.
func (b *body) fail(err error) error {
	if err != io.EOF && b.ctx.Err() != nil {
		err = context.Cause(b.ctx)
	} else if uploadErr := b.uploadErr.Load(); err != io.EOF && uploadErr != nil {
		err = *uploadErr
	}
	b.err = err
	b.Close()
	return err
}

func (b *body) Close() error {
	b.stop()
	// It may be closed already.
	b.frames.Close()
	return nil
}
