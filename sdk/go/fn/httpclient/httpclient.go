// Package httpclient sends the requests of net/http through the node's HTTP client. The CLI's build does that for every
// http.Transport whose settings allow it. In another build, importing this package covers http.Get, http.DefaultClient
// and every client that uses http.DefaultTransport:
//
//	import _ "orama/fn/httpclient"
//
// Responses and large request bodies stream, other goroutines run while a request waits, and its context cancels it.
// In native tests, requests use the network as usual. The package requires the standard Go compiler.
package httpclient

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/textproto"
	"net/url"
	"runtime"
	"strings"
	"time"
)

// Transport sends requests through the platform.
type Transport struct {
	// DisableCompression and ResponseHeaderTimeout are as in http.Transport.
	DisableCompression    bool
	ResponseHeaderTimeout time.Duration
}

// operation is a request in progress. Writes send the rest of its body, reads yield its frames, and Close cancels it.
type operation interface {
	io.ReadWriteCloser
	// CloseWrite ends the request's body.
	CloseWrite() error
}

// native is separate from http.DefaultTransport, which a program may set to Transport{}.
var native = &http.Transport{}

// RoundTrip implements http.RoundTripper.
func (t Transport) RoundTrip(request *http.Request) (*http.Response, error) {
	if runtime.GOOS != "wasip1" {
		return native.RoundTrip(request)
	}
	content, rest, err := splitBody(request)
	if err != nil {
		return nil, err
	}
	frames, err := t.begin(request, content, rest != nil)
	if err != nil {
		if rest != nil {
			rest.Close()
		}
		return nil, err
	}
	// Closing the descriptor cancels the request, and wakes the goroutines that use it.
	ctx := request.Context()
	stream := &body{ctx: ctx, frames: frames, stop: context.AfterFunc(ctx, func() { frames.Close() })}
	if rest == nil {
		stream.limitHead(t.ResponseHeaderTimeout)
	} else {
		go func() {
			if err := upload(frames, rest); err != nil {
				stream.cancel(err)
			} else {
				stream.limitHead(t.ResponseHeaderTimeout)
			}
		}()
	}
	response, err := stream.response(request)
	if err != nil || response.Body == http.NoBody {
		stream.Close()
	}
	return response, err
}

// begin calls the host function fetch_exact_start.
func (t Transport) begin(request *http.Request, content []byte, isStreamed bool) (operation, error) {
	if ctx := request.Context(); ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	headers := headerList(request)
	// By the rule of http.Transport, a program that chooses the encoding also decodes it.
	decompress := !t.DisableCompression && request.Method != http.MethodHead &&
		request.Header.Get("Accept-Encoding") == "" && request.Header.Get("Range") == ""
	if decompress {
		headers = append(headers, [2]string{"Accept-Encoding", "gzip"})
	}
	origin := url.URL{Scheme: request.URL.Scheme, Host: request.URL.Host}
	fields := map[string]any{
		"method": request.Method, "url": origin.String() + request.URL.RequestURI(), "headers": headers, "decompress": decompress,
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

// headerList returns the headers that Request.Write would send, without those of the body's framing.
func headerList(request *http.Request) [][2]string {
	headers := [][2]string{}
	// The node's client leaves a default port out.
	if host, port := request.Host, request.URL.Port(); host != "" && host != request.URL.Host {
		headers = append(headers, [2]string{"Host", host})
	} else if port == "80" || port == "443" {
		headers = append(headers, [2]string{"Host", request.URL.Host})
	}
	if _, isSet := request.Header["User-Agent"]; !isSet {
		headers = append(headers, [2]string{"User-Agent", "Go-http-client/1.1"})
	} else if agent := request.Header.Get("User-Agent"); agent != "" {
		headers = append(headers, [2]string{"User-Agent", agent})
	}
	for name, values := range request.Header {
		if name == "User-Agent" || strings.EqualFold(name, "Host") {
			continue
		}
		for _, value := range values {
			headers = append(headers, [2]string{name, textproto.TrimString(value)})
		}
	}
	return headers
}

// headerTimeout is the error of ResponseHeaderTimeout, as in net/http.
type headerTimeout struct{}

func (headerTimeout) Error() string     { return "net/http: timeout awaiting response headers" }
func (headerTimeout) Timeout() bool     { return true }
func (headerTimeout) Temporary() bool   { return true }
func (headerTimeout) Is(err error) bool { return err == context.DeadlineExceeded }
