package httpclient

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"

	"orama/fn/internal/kinds"
)

// body reads the data of an operation's frames.
type body struct {
	ctx    context.Context
	frames io.ReadCloser
	stop   func() bool
	// trailer is the field of the response.
	trailer *http.Header
	// remaining is the unread length of the current frame.
	remaining int
	// err, once set, is returned by every later Read.
	err error

	// lock guards the fields that the goroutines of an upload or a timer use.
	lock sync.Mutex
	// cause is the error that has cancelled the operation.
	cause     error
	hasHead   bool
	headTimer *time.Timer
}

func (b *body) cancel(cause error) {
	b.lock.Lock()
	if b.cause == nil {
		b.cause = cause
	}
	b.lock.Unlock()
	// It may be closed already.
	b.frames.Close()
}

// limitHead starts the time that the server has for its headers.
func (b *body) limitHead(limit time.Duration) {
	b.lock.Lock()
	defer b.lock.Unlock()
	if limit > 0 && !b.hasHead {
		b.headTimer = time.AfterFunc(limit, func() { b.cancel(headerTimeout{}) })
	}
}

func (b *body) endHeadLimit() {
	b.lock.Lock()
	defer b.lock.Unlock()
	b.hasHead = true
	if b.headTimer != nil {
		b.headTimer.Stop()
	}
}

// response reads the first frame.
func (b *body) response(request *http.Request) (*http.Response, error) {
	var head struct {
		Status       int         `json:"status"`
		Text         string      `json:"status_text"`
		Headers      http.Header `json:"headers"`
		Decompressed bool        `json:"decompressed"`
	}
	err := b.nextFrame()
	b.endHeadLimit()
	if err == nil {
		err = b.decode(&head)
	}
	if err != nil {
		return nil, b.fail(err)
	}
	response := &http.Response{
		Status:       strconv.Itoa(head.Status) + " " + head.Text,
		StatusCode:   head.Status,
		Proto:        "HTTP/1.1",
		ProtoMajor:   1,
		ProtoMinor:   1,
		Header:       head.Headers,
		Body:         b,
		Uncompressed: head.Decompressed,
		Request:      request,
	}
	if request.URL.Scheme == "https" {
		response.TLS = &tls.ConnectionState{HandshakeComplete: true, ServerName: request.URL.Hostname()}
	}
	takeFraming(response)
	b.trailer = &response.Trailer
	return response, nil
}

// takeFraming moves headers into the response's fields, as http.ReadResponse does.
func takeFraming(response *http.Response) {
	headers, status := response.Header, response.StatusCode
	length, err := strconv.ParseInt(headers.Get("Content-Length"), 10, 64)
	if headers["Transfer-Encoding"] != nil {
		response.TransferEncoding = []string{"chunked"}
		for _, name := range strings.Split(strings.Join(headers["Trailer"], ","), ",") {
			if name = strings.TrimSpace(name); name != "" {
				if response.Trailer == nil {
					response.Trailer = http.Header{}
				}
				response.Trailer[http.CanonicalHeaderKey(name)] = nil
			}
		}
		delete(headers, "Transfer-Encoding")
		delete(headers, "Trailer")
	}
	if strings.EqualFold(headers.Get("Connection"), "close") {
		response.Close = true
		delete(headers, "Connection")
	}
	isHead := response.Request.Method == http.MethodHead
	if !isHead && (status == http.StatusNoContent || status == http.StatusNotModified) {
		length = 0
	} else if err != nil {
		length = -1
	}
	response.ContentLength = length
	if length == 0 || isHead {
		response.Body = http.NoBody
	}
}

// decode reads the JSON of the current frame.
func (b *body) decode(into any) error {
	text, err := b.readFrame()
	if err != nil {
		return err
	}
	return json.Unmarshal(text, into)
}

func (b *body) readFrame() ([]byte, error) {
	data := make([]byte, b.remaining)
	b.remaining = 0
	_, err := io.ReadFull(b.frames, data)
	return data, err
}

// nextFrame reads a frame's kind and length, and all of a failure or of trailers.
func (b *body) nextFrame() error {
	var header [5]byte
	if _, err := io.ReadFull(b.frames, header[:]); err != nil {
		return err
	}
	b.remaining = int(binary.LittleEndian.Uint32(header[1:]))
	switch header[0] {
	case kinds.Trailers:
		return b.decode(b.trailer)
	case kinds.Failure:
		message, err := b.readFrame()
		if err == nil && b.trailer != nil {
			err = cutOff(message)
		} else if err == nil {
			err = errors.New(string(message))
		}
		return err
	}
	return nil
}

// cutOff is the failure of a response after its head.
type cutOff string

func (message cutOff) Error() string { return string(message) }
func (cutOff) Unwrap() error         { return io.ErrUnexpectedEOF }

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
	b.lock.Lock()
	cause := b.cause
	b.lock.Unlock()
	if err != io.EOF && b.ctx.Err() != nil {
		err = context.Cause(b.ctx)
	} else if err != io.EOF && cause != nil {
		err = cause
	}
	b.err = err
	b.Close()
	return err
}

var errClosed = errors.New("http: read on closed response body")

func (b *body) Close() error {
	b.stop()
	b.cancel(errClosed)
	return nil
}
