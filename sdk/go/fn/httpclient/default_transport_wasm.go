package httpclient

import (
	"crypto/tls"
	"net/http"
)

// The CLI leaves this file out, because its build decides for each request.

// Modify http.DefaultTransport instead of replacing it, because libraries assert that it is an *http.Transport.
func init() {
	if standard, ok := http.DefaultTransport.(*http.Transport); ok {
		// Disable HTTP/2, which would also try to register itself for https.
		standard.TLSNextProto = map[string]func(string, *tls.Conn) http.RoundTripper{}
		standard.RegisterProtocol("http", Transport{})
		standard.RegisterProtocol("https", Transport{})
	}
}
