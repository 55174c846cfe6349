// Package web runs net/http handlers as Orama functions.
//
//	func main() {
//		http.HandleFunc("GET /items/{id}", item)
//		web.Serve(http.DefaultServeMux)
//	}
//
// Paths, including those of redirects, are relative to the function's name. With `stream: true` in function.yaml,
// http.Flusher streams the response. With `stream_request: true`, a large request body is read as it arrives. The
// request's context has the function's deadline, and stdout goes to the log. The package requires the standard Go
// compiler, because TinyGo lacks parts of net/http.
package web

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"unicode/utf8"

	"orama/fn"
	"orama/fn/internal/input"
)

// Serve passes the incoming HTTP request to a handler and sends the handler's response to the caller. A nil handler
// means http.DefaultServeMux.
func Serve(handler http.Handler) {
	if handler == nil {
		handler = http.DefaultServeMux
	}
	fn.RunReader(func(body io.Reader) ([]byte, error) {
		logStdout()
		incoming, ok := fn.Incoming()
		if !ok || fn.Trigger() == fn.TriggerWebSocket {
			return nil, fmt.Errorf("this function must be invoked by an HTTP request")
		}
		ctx, cancel := requestContext()
		defer cancel()
		request, err := asRequest(ctx, incoming)
		if err != nil {
			return nil, fn.Fail(http.StatusBadRequest, "the path is not valid")
		}
		if input.IsStreamed() {
			setStreamedBody(request, body)
		} else if err := setBufferedBody(request, body); err != nil {
			return nil, fmt.Errorf("reading the input: %w", err)
		}
		writer := response{prefix: incoming.Prefix, headers: http.Header{}}
		handler.ServeHTTP(&writer, request)
		return nil, writer.finish()
	})
}

// The host functions, which tests replace.
var setResponse, stream = fn.SetResponseHeaders, fn.Stream

func asRequest(ctx context.Context, incoming fn.IncomingRequest) (*http.Request, error) {
	target := incoming.Path
	if incoming.Query != "" {
		target += "?" + incoming.Query
	}
	address, err := url.ParseRequestURI(target)
	if err != nil {
		return nil, err
	}
	headers := incoming.Headers
	if headers == nil {
		headers = http.Header{}
	}
	// As in net/http, these describe the request itself and are not in its headers.
	delete(headers, "Host")
	delete(headers, "Transfer-Encoding")
	request := http.Request{
		Method:     incoming.Method,
		URL:        address,
		Proto:      "HTTP/1.1",
		ProtoMajor: 1,
		ProtoMinor: 1,
		Header:     headers,
		Body:       http.NoBody,
		Host:       incoming.Host,
		RemoteAddr: net.JoinHostPort(incoming.Client, "0"), // Functions do not learn the port.
		RequestURI: target,
	}
	return request.WithContext(ctx), nil
}

func setBufferedBody(request *http.Request, body io.Reader) error {
	content, err := io.ReadAll(body)
	if len(content) > 0 {
		request.Body = io.NopCloser(bytes.NewReader(content))
		request.ContentLength = int64(len(content))
	}
	return err
}

func setStreamedBody(request *http.Request, body io.Reader) {
	length, err := strconv.ParseInt(request.Header.Get("Content-Length"), 10, 64)
	if err != nil {
		length = -1
		request.TransferEncoding = []string{"chunked"}
	}
	request.Body = io.NopCloser(body)
	request.ContentLength = length
}

// Once a response has started, at most this many bytes are buffered until the next Flush.
const bufferMax = 32 << 10

// response buffers a handler's output until it is flushed or the handler returns.
type response struct {
	// prefix is the part of the URL path that the handler does not see.
	prefix  string
	headers http.Header
	status  int
	// sent is a copy of the headers from when the body began. Later changes are ignored.
	sent http.Header
	body bytes.Buffer
	// flushed is true once the status and headers have been sent.
	flushed bool
	// writeErr is the error that ended the response, if any.
	writeErr error
}

func (r *response) Header() http.Header { return r.headers }

func (r *response) WriteHeader(status int) {
	// Ignore informational statuses such as 103, which are not the final status.
	if r.status == 0 && status >= 200 {
		r.status, r.sent = status, r.headers.Clone()
	}
}

func (r *response) Write(data []byte) (int, error) {
	r.WriteHeader(http.StatusOK)
	if len(data) > 0 && !r.allowsBody() {
		return 0, http.ErrBodyNotAllowed
	}
	if r.writeErr != nil {
		return 0, r.writeErr
	}
	r.body.Write(data)
	if r.flushed && r.body.Len() >= bufferMax {
		return len(data), r.FlushError()
	}
	return len(data), nil
}

// Flush implements http.Flusher.
func (r *response) Flush() { r.FlushError() }

// FlushError is called by http.ResponseController.
func (r *response) FlushError() error {
	r.WriteHeader(http.StatusOK)
	if !r.flushed {
		r.flushed, r.writeErr = true, setResponse(r.status, r.finalHeaders(), nil)
	}
	if r.writeErr == nil && r.allowsBody() {
		r.writeErr = stream(r.body.Bytes())
	}
	r.body.Reset()
	return r.writeErr
}

// finish sends the rest of the response after the handler has returned.
func (r *response) finish() error {
	if r.flushed {
		return r.FlushError()
	}
	r.WriteHeader(http.StatusOK)
	return setResponse(r.status, r.finalHeaders(), r.body.Bytes())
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
