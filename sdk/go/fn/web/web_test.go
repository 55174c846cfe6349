package web

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"reflect"
	"testing"

	"orama/fn"
	"orama/fn/internal/input"
)

type result struct {
	status  int
	headers http.Header
	body    string
}

// throughAdapter returns the response that the adapter passes to the platform.
func throughAdapter(t *testing.T, handler http.Handler, prefix, path string) (got result) {
	setResponse = func(status int, headers map[string][]string, body any) error {
		content, _ := body.([]byte)
		got = result{status, headers, string(content)}
		return nil
	}
	stream = func(data []byte) error {
		got.body += string(data)
		return nil
	}
	headers := map[string][]string{"Host": {"shop.example"}}
	ctx, cancel := requestContext()
	defer cancel()
	request, err := asRequest(ctx, fn.IncomingRequest{Method: "GET", Path: path, Headers: headers, Client: "127.0.0.1"})
	if err != nil {
		t.Fatal(err)
	}
	writer := newResponse(request, prefix)
	handler.ServeHTTP(writer, request)
	if err := writer.finish(); err != nil {
		t.Fatal(err)
	}
	return got
}

func TestHandlersRespondAsWithNetHTTP(t *testing.T) {
	handlers := map[string]http.HandlerFunc{
		"/status-first": func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(422)
			fmt.Fprint(w, "<h1>x</h1>")
		},
		"/template": func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprint(w, "\n")
			fmt.Fprint(w, "<!DOCTYPE html>")
		},
		"/flushed": func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprint(w, " ")
			fmt.Fprint(w, "<html>")
			w.(http.Flusher).Flush()
			fmt.Fprint(w, "</html>")
		},
		"/empty": func(w http.ResponseWriter, _ *http.Request) { w.Write(nil) },
		"/untyped": func(w http.ResponseWriter, _ *http.Request) {
			w.Header()["Content-Type"] = nil
			fmt.Fprint(w, "<html>")
		},
		"/encoded": func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Encoding", "br")
			fmt.Fprint(w, "<html>")
		},
		"/not-modified": func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "text/html")
			w.WriteHeader(304)
			fmt.Fprint(w, "<html>")
		},
		"/headers": func(w http.ResponseWriter, _ *http.Request) {
			w.Header()["X-Values"] = []string{"a\nb", "", "c: d"}
			w.Header()["Not Valid"] = []string{"x"}
			fmt.Fprint(w, "text")
			w.Header().Set("X-Late", "x")
		},
		"/lower-case": func(w http.ResponseWriter, _ *http.Request) { w.Header()["x-low"] = []string{"a"} },
		"/padded":     func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("X-Padded", " a\t") },
		"/two-lines":  func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("X-Lines", "a\nb") },
		"/request": func(w http.ResponseWriter, r *http.Request) {
			host, _, err := net.SplitHostPort(r.RemoteAddr)
			fmt.Fprintln(w, host, err, r.Header["Host"], r.Body == http.NoBody)
		},
		"/dir/": http.NotFound,
	}
	mux, paths := http.NewServeMux(), []string{"/dir"}
	for path, handler := range handlers {
		mux.Handle(path, handler)
		paths = append(paths, path)
	}
	server := httptest.NewServer(mux)
	defer server.Close()
	client := server.Client()
	client.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	for _, path := range paths {
		reply, err := client.Get(server.URL + path)
		if err != nil {
			t.Fatal(err)
		}
		body, _ := io.ReadAll(reply.Body)
		reply.Body.Close()
		// The platform adds these.
		reply.Header.Del("Date")
		reply.Header.Del("Content-Length")
		want := result{reply.StatusCode, reply.Header, string(body)}
		if got := throughAdapter(t, mux, "", path); !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %v, want %v", path, got, want)
		}
	}
}

func TestRedirectsStayBelowTheFunction(t *testing.T) {
	for location, want := range map[string]string{
		"/dir/?a=1":             "/v1/invoke/shop/page/dir/?a=1",
		"next":                  "/v1/invoke/shop/page/a/next",
		"https://shop.example/": "https://shop.example/",
		"//shop.example/":       "//shop.example/",
		"/v1/invoke/shop/other": "/v1/invoke/shop/other",
		"/v1/files/shop/cid":    "/v1/files/shop/cid",
	} {
		reply := throughAdapter(t, http.RedirectHandler(location, 303), "/v1/invoke/shop/page", "/a/b")
		if got := reply.headers.Get("Location"); got != want {
			t.Errorf("%s: got %s, want %s", location, got, want)
		}
	}
}

func TestAReverseProxyAbortsWhenItsUpstreamBreaksOff(t *testing.T) {
	upstream := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Length", "8")
		fmt.Fprint(w, "half")
	}))
	defer upstream.Close()
	defer func() {
		if got := recover(); got != http.ErrAbortHandler {
			t.Errorf("the handler ended with %v", got)
		}
	}()
	target, _ := url.Parse(upstream.URL)
	throughAdapter(t, httputil.NewSingleHostReverseProxy(target), "", "/")
}

func TestAnEarlierRequestCannotReadALaterBody(t *testing.T) {
	stdin, caller, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer func(original *os.File) { os.Stdin = original }(os.Stdin)
	os.Stdin = stdin
	earlier, later := &http.Request{}, &http.Request{}
	setBody(earlier, input.Open(), 5)
	input.End()
	caller.WriteString("second")
	caller.Close()

	// Another goroutine can run before the later request has its body.
	if leaked, err := io.ReadAll(earlier.Body); len(leaked) > 0 || err != input.ErrEnded {
		t.Errorf("the earlier request read %q, %v", leaked, err)
	}
	setBody(later, input.Open(), 6)
	if body, err := io.ReadAll(later.Body); string(body) != "second" || err != nil || later.ContentLength != 6 {
		t.Errorf("the later request read %q of %d bytes, %v", body, later.ContentLength, err)
	}
}
