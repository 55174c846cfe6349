package main

import (
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/http/httputil"
	"net/url"
	"os"
	"syscall"
	"time"

	"function.local/differential/cases"
)

func init() { route("/client", call) }

var errGuard = errors.New("the guard has rejected the address")

// kind describes an error by what programs ask of it.
func kind(err error) []bool {
	var network net.Error
	kinds := []bool{err != nil, errors.As(err, &network) && network.Timeout()}
	for _, target := range []error{errGuard, context.Canceled, context.DeadlineExceeded, io.ErrUnexpectedEOF, os.ErrDeadlineExceeded} {
		kinds = append(kinds, errors.Is(err, target))
	}
	return kinds
}

func transport(given cases.Call, report report) http.RoundTripper {
	switch given.Transport {
	case "default", "dump", "trace":
		return http.DefaultTransport
	case "clone":
		return http.DefaultTransport.(*http.Transport).Clone()
	case "dialer":
		return &http.Transport{DialContext: (&net.Dialer{Timeout: time.Minute}).DialContext, ResponseHeaderTimeout: time.Minute}
	case "uncompressed":
		return &http.Transport{DisableCompression: true}
	case "proxy":
		return &http.Transport{Proxy: func(request *http.Request) (*url.URL, error) {
			report("asked for a proxy", request.URL)
			return url.Parse(given.Proxy)
		}}
	case "insecure":
		return &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}
	case "other name":
		return &http.Transport{TLSClientConfig: &tls.Config{ServerName: "other.test"}}
	case "guard", "watcher":
		control := func(network, address string, _ syscall.RawConn) error {
			if given.Transport == "guard" {
				return errGuard
			}
			report(network, address)
			return nil
		}
		return &http.Transport{DialContext: (&net.Dialer{Control: control}).DialContext}
	}
	panic(given.Transport)
}

func call(given cases.Call, report report) {
	var body io.Reader
	switch text := bytes.NewReader(cases.Text(given.Size)); given.Body {
	case "bytes":
		body = text
	case "sized":
		body = io.MultiReader(text)
	case "pipe":
		reader, writer := io.Pipe()
		go func() {
			_, err := io.Copy(writer, text)
			writer.CloseWithError(err)
		}()
		body = reader
	}
	request := must(http.NewRequest(given.Method, given.URL, body))
	if given.Body == "sized" {
		request.ContentLength = int64(given.Size)
	}
	if given.Host != "" {
		request.Host = given.Host
	}
	for name, values := range given.Headers {
		request.Header[name] = values
	}
	if given.Transport == "dump" {
		report(sha256.Sum256(must(httputil.DumpRequestOut(request, true))))
	}
	isConnected := false
	if given.Transport == "trace" {
		trace := httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { isConnected = true }}
		request = request.WithContext(httptrace.WithClientTrace(request.Context(), &trace))
	}
	client := http.Client{Transport: transport(given, report)}
	defer client.CloseIdleConnections()
	response, err := client.Do(request)
	report(kind(err), isConnected)
	if err != nil {
		return
	}
	defer response.Body.Close()
	report(response.Status, response.Header, response.Trailer, response.Request.URL)
	report(response.ContentLength, response.TransferEncoding, response.Uncompressed, response.Close, response.TLS != nil)
	content, err := io.ReadAll(response.Body)
	report(len(content), sha256.Sum256(content), kind(err), response.Trailer)
}
