package fn

import (
	"net/url"
	"strings"
)

// IncomingRequest is the HTTP request that invoked the function. Its body is the function's input.
type IncomingRequest struct {
	Method string
	// Host is the host name that the client requested, with the port if it gave one.
	Host string
	// Path is the URL path after the function's name, or "/". It is not percent-decoded.
	Path string
	// Prefix is the part of the URL path before Path, such as /v1/invoke/shop/page. It is empty on a site's own host.
	Prefix string
	// Query is the query string, without the question mark.
	Query string
	// Headers has canonical names such as Content-Type, each with all its values. The credential that the platform
	// verified is removed; Caller returns its identity.
	Headers map[string][]string
	// Client is the client's IP address. Behind a proxy that the node does not trust, it is the proxy's address.
	Client string
}

// Incoming returns the HTTP request that invoked the function. It returns false for an invocation by a pub/sub
// trigger, a cron trigger or another function. The frame of an end user or an anonymous client has its handshake.
//
//	request, _ := fn.Incoming()
//	if request.Path == "/items" && request.Method == "GET" { … }
func Incoming() (IncomingRequest, bool) {
	return incoming(takeResult(lockHost(), getHTTPRequest()))
}

// incoming decodes the result of get_http_request.
func incoming(data []byte) (request IncomingRequest, ok bool) {
	in := jsonReader{data: data}
	for ok := in.enter('{'); ok && in.more(); {
		switch in.text() {
		case "method":
			request.Method = in.text()
		case "host":
			request.Host = in.text()
		case "path":
			request.Path = in.text()
		case "prefix":
			request.Prefix = in.text()
		case "query":
			request.Query = in.text()
		case "client":
			request.Client = in.text()
		case "headers":
			request.Headers = in.lists()
		default:
			in.raw()
		}
	}
	if in.broken {
		return IncomingRequest{}, false
	}
	return request, true
}

// Header returns the first value of a header, or "". The name is case-insensitive.
func (r IncomingRequest) Header(name string) string { return Response{Headers: r.Headers}.Header(name) }

// Param returns the first value of a query parameter, or "".
func (r IncomingRequest) Param(name string) string {
	values, _ := url.ParseQuery(r.Query)
	return values.Get(name)
}

// Cookie returns the value of a cookie, or "".
func (r IncomingRequest) Cookie(name string) string {
	for _, line := range r.Headers["Cookie"] {
		for _, cookie := range strings.Split(line, ";") {
			key, value, _ := strings.Cut(strings.TrimSpace(cookie), "=")
			if key == name {
				return strings.Trim(value, `"`)
			}
		}
	}
	return ""
}
