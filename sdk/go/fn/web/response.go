package web

import (
	"bytes"
	"errors"
	"fmt"
	"log"
	"net/http"
	"os"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"orama/fn"
	"orama/fn/internal/input"
)

const (
	// Once a response has started, at most this many bytes are buffered until the next Flush.
	bufferMax = 32 << 10
	// The platform's limit for a response that is not streamed.
	wholeMax = 10 << 20
	// With this header, the platform keeps the Content-Length of a stream.
	keepLength = "Proxy-Keep-Length"
)

// The host functions, which tests replace.
var setResponse, stream = fn.SetResponseHeaders, fn.Stream

var errEnded = errors.New("the response cannot be used after its handler has returned")

// response buffers a handler's output until it is flushed or the handler returns.
type response struct {
	// prefix is the part of the URL path that the handler does not see.
	prefix string
	isHead bool
	// isDiscarded is true if no client gets the response.
	isDiscarded bool
	headers     http.Header
	status      int
	// sent is a copy of the headers from when the body began. Later changes are ignored.
	sent http.Header
	body bytes.Buffer
	// declared is the Content-Length, or -1.
	declared, written int64
	// flushed is true once the status and headers have been sent.
	flushed bool
	// writeErr is the error that ended the response, if any.
	writeErr      error
	writeDeadline time.Time
	// hasEnded keeps a writer that the program has kept away from the next caller's response.
	hasEnded bool
}

func newResponse(request *http.Request, prefix string) *response {
	return &response{prefix: prefix, isHead: request.Method == http.MethodHead, headers: http.Header{}, declared: -1}
}

func (r *response) end() { r.hasEnded = true }

func (r *response) Header() http.Header { return r.headers }

func (r *response) WriteHeader(status int) {
	if r.status != 0 {
		return
	}
	if status < 100 || status > 999 {
		panic(fmt.Sprintf("invalid WriteHeader code %v", status))
	}
	// Ignore informational statuses such as 103, which are not the final status.
	if status < 200 {
		return
	}
	r.status, r.sent = status, r.headers.Clone()
	if text := r.sent.Get("Content-Length"); text != "" {
		if length, err := strconv.ParseInt(text, 10, 64); err == nil && length >= 0 {
			r.declared = length
		} else {
			log.Printf("http: invalid Content-Length of %q", text)
			r.sent.Del("Content-Length")
		}
	}
}

func (r *response) Write(data []byte) (int, error) {
	if r.hasEnded {
		return 0, errEnded
	}
	r.WriteHeader(http.StatusOK)
	if len(data) > 0 && !r.allowsBody() {
		return 0, http.ErrBodyNotAllowed
	}
	if r.writeErr != nil {
		return 0, r.writeErr
	}
	if r.declared >= 0 && r.written+int64(len(data)) > r.declared {
		return 0, http.ErrContentLength
	}
	r.written += int64(len(data))
	r.body.Write(data)
	if r.flushed && r.body.Len() >= bufferMax || r.body.Len() > wholeMax {
		return len(data), r.FlushError()
	}
	return len(data), nil
}

// WriteString implements io.StringWriter.
func (r *response) WriteString(text string) (int, error) { return r.Write([]byte(text)) }

// Flush implements http.Flusher.
func (r *response) Flush() { r.FlushError() }

// CloseNotify implements http.CloseNotifier. It never fires, because the platform ends a stream whose client has left.
func (r *response) CloseNotify() <-chan bool { return make(chan bool) }

// The following methods are called by http.ResponseController.

func (r *response) EnableFullDuplex() error { return nil }

func (r *response) SetReadDeadline(deadline time.Time) error {
	if r.hasEnded {
		return errEnded
	}
	return input.SetDeadline(deadline)
}

func (r *response) SetWriteDeadline(deadline time.Time) error {
	r.writeDeadline = deadline
	return nil
}

func (r *response) FlushError() error {
	if r.hasEnded {
		return errEnded
	}
	r.WriteHeader(http.StatusOK)
	// An empty stream would lose its length.
	if r.isDiscarded || r.declared == 0 {
		return nil
	}
	r.checkDeadline()
	if !r.flushed && r.writeErr == nil {
		headers := r.finalHeaders()
		if r.declared > 0 {
			headers.Set(keepLength, "1")
		}
		r.flushed, r.writeErr = true, setResponse(r.status, headers, nil)
	}
	// The call above lets other goroutines run, so the handler may have returned.
	if r.writeErr == nil && r.allowsBody() && !r.hasEnded {
		r.writeErr = stream(r.content())
	}
	r.body.Reset()
	return r.writeErr
}

func (r *response) checkDeadline() {
	if r.writeErr == nil && !r.writeDeadline.IsZero() && time.Now().After(r.writeDeadline) {
		r.writeErr = fmt.Errorf("writing the response: %w", os.ErrDeadlineExceeded)
	}
}

// finish sends the rest of the response after the handler has returned. An error fails the invocation, so that a part
// of the body does not pass for all of it.
func (r *response) finish() error {
	r.WriteHeader(http.StatusOK)
	if r.flushed && r.body.Len() > 0 {
		r.FlushError()
	} else if !r.flushed {
		r.checkDeadline()
	}
	switch {
	case r.writeErr != nil:
		return r.writeErr
	case r.written < r.declared && r.allowsBody() && !r.isHead:
		return fmt.Errorf("the body has %d bytes, but its Content-Length is %d", r.written, r.declared)
	case r.flushed:
		return nil
	}
	return setResponse(r.status, r.finalHeaders(), r.content())
}

// content returns the buffered body. For HEAD, the platform would take its length in place of a declared one.
func (r *response) content() []byte {
	if r.isHead && r.declared >= 0 {
		return nil
	}
	return r.body.Bytes()
}

func (r *response) allowsBody() bool {
	return r.status != http.StatusNoContent && r.status != http.StatusNotModified
}

// finalHeaders returns the headers that the server of net/http would send before the buffered body.
func (r *response) finalHeaders() http.Header {
	_, hasType := r.sent["Content-Type"]
	if r.status == http.StatusNotModified {
		r.sent.Del("Content-Type")
	} else if !hasType && r.body.Len() > 0 && r.sent.Get("Content-Encoding") == "" {
		r.sent.Set("Content-Type", http.DetectContentType(r.body.Bytes()))
	}
	if location := r.sent.Get("Location"); isOwnPath(location) {
		r.sent.Set("Location", r.prefix+location)
	}
	if isPlain(r.sent) {
		return r.sent
	}
	// Sanitize the headers with Header.Write, which drops invalid names and headers without a value, and replaces line
	// breaks. The platform would reject all three, and bytes that are not UTF-8.
	var text strings.Builder
	r.sent.Write(&text)
	headers := http.Header{}
	for _, line := range strings.Split(string([]rune(text.String())), "\r\n") {
		if name, value, found := strings.Cut(line, ": "); found {
			headers.Add(name, value)
		}
	}
	return headers
}

// isPlain reports whether writing the headers and reading them again would change nothing.
func isPlain(headers http.Header) bool {
	for name, values := range headers {
		if name == "" || len(values) == 0 {
			return false
		}
		for i := 0; i < len(name); i++ {
			c, isFirst := name[i], i == 0 || name[i-1] == '-'
			if !(isFirst && 'A' <= c && c <= 'Z' || !isFirst && 'a' <= c && c <= 'z' || c == '-') {
				return false
			}
		}
		for _, value := range values {
			hasBreak := strings.Contains(value, "\r") || strings.Contains(value, "\n")
			if hasBreak || strings.TrimSpace(value) != value || !utf8.ValidString(value) {
				return false
			}
		}
	}
	return true
}

// isOwnPath reports whether a redirect points at a path of the handler, not at another host, function or stored file.
func isOwnPath(location string) bool {
	for _, other := range []string{"//", "/v1/invoke/", "/v1/files/"} {
		if strings.HasPrefix(location, other) {
			return false
		}
	}
	return strings.HasPrefix(location, "/")
}
