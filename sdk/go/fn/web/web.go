// Package web runs net/http handlers as Orama functions.
//
//	func main() {
//		http.HandleFunc("GET /items/{id}", item)
//		web.Serve(http.DefaultServeMux)
//	}
//
// Paths, including those of redirects, are relative to the function's name. With `stream: true` in function.yaml,
// http.Flusher streams the response. With `stream_request: true`, a large request body is read as it arrives. The
// request's context has the function's deadline, and stdout goes to the log. A cron trigger posts to CronPath.
// The package requires the standard Go compiler, because TinyGo lacks parts of net/http.
package web

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strconv"

	"orama/fn"
)

// Serve passes each request to a handler. A nil handler means http.DefaultServeMux. Built natively, it listens on
// 127.0.0.1:$PORT, or on port 8080.
func Serve(handler http.Handler) {
	if handler == nil {
		handler = http.DefaultServeMux
	}
	serve(handler)
}

// invoke handles the current invocation. length is that of the body, or -1 if it is still arriving.
func invoke(handler http.Handler, body io.Reader, length int64) error {
	incoming, isRequest := fn.Incoming()
	trigger := fn.Trigger()
	ctx, cancel := requestContext()
	defer cancel()
	if trigger == fn.TriggerCron {
		return tick(ctx, handler, body, length)
	} else if !isRequest || trigger == fn.TriggerWebSocket {
		return fmt.Errorf("this function must be invoked by an HTTP request")
	}
	request, err := asRequest(ctx, incoming)
	if err != nil {
		return fn.Fail(http.StatusBadRequest, "the path is not valid")
	}
	setBody(request, body, length)
	writer := newResponse(request, incoming.Prefix)
	defer writer.end()
	withoutCron(handler)(writer, request)
	if request.MultipartForm != nil {
		request.MultipartForm.RemoveAll()
	}
	return writer.finish()
}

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
	if _, isSet := headers["Cache-Control"]; !isSet && http.Header(headers).Get("Pragma") == "no-cache" {
		headers["Cache-Control"] = []string{"no-cache"}
	}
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

func setBody(request *http.Request, body io.Reader, length int64) {
	if length == 0 {
		return
	} else if length > 0 {
		// Each read is a host call, so small ones share a buffer.
		body = bufio.NewReaderSize(body, int(min(length, 4<<10)))
	} else if declared, err := strconv.ParseInt(request.Header.Get("Content-Length"), 10, 64); err == nil {
		length = declared
	} else {
		request.TransferEncoding = []string{"chunked"}
	}
	request.Body, request.ContentLength = io.NopCloser(body), length
}
