package main

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"

	"function.local/differential/cases"
)

func sometimes() bool { return random.Intn(4) == 0 }

func anySize() int { return pick(0, 1, 100, 511, 2048, 5000, 70_000) }

func anyTarget() string {
	path := ""
	for range random.Intn(4) {
		path += "/" + pick("a", "..", ".", "%2E%2E", "%2f", "", "é", "a;b=c", "a%20b", "a:b@c", "~'(*)")
	}
	return path + "?" + pick("", "a=1&a=2&", "q=it's&", "q=%zz&", "a[]={b|c}^&", "a=../b?&")
}

func serverCase(site string) request {
	var steps []cases.Step
	if sometimes() {
		steps = append(steps, cases.Step{Action: "request"})
	}
	for range random.Intn(6) {
		steps = append(steps, pick(
			cases.Step{Action: "header", Name: pick("X-A", "x-b"), Value: pick("a=1", "", " padded ", "two\nlines", "é")},
			cases.Step{Action: "header", Name: "Set-Cookie", Value: pick("a=1", "b=2; Path=/; HttpOnly")},
			cases.Step{Action: "header", Name: pick("Content-Type", "Content-Encoding", "Etag"), Value: pick("text/css", `"x"`)},
			cases.Step{Action: "status", Number: pick(103, 200, 201, 204, 304, 404, 503)},
			cases.Step{Action: "write", Value: pick("", "<html>", "%PDF-", "\x00"), Number: anySize()},
			cases.Step{Action: "write", Number: anySize()},
			cases.Step{Action: "flush"},
			cases.Step{Action: "control"},
		))
	}
	method := pick("GET", "GET", "POST", "PUT", "HEAD", "DELETE")
	size := anySize()
	endings := [][]cases.Step{
		{{Action: "report"}},
		{{Action: "report"}},
		{{Action: pick("abort", "report")}},
		{{Action: "error", Number: pick(400, 500)}},
		{{Action: "redirect", Value: pick("/next", "next?a=b", "https://other.test/"), Number: pick(301, 303)}},
	}
	steps = append(steps, pick(endings...)...)
	if sometimes() {
		steps = pick(
			[]cases.Step{{Action: "content", Name: pick("a.css", "a"), Number: size}},
			[]cases.Step{
				{Action: "length", Number: size + pick(0, 0, 1, 40_000)}, {Action: pick("flush", "control")},
				{Action: "write", Number: size}, {Action: "write", Number: pick(0, 0, 0, 2)},
			},
		)
	}
	headers := http.Header{"Steps": {string(must(json.Marshal(steps)))}}
	if sometimes() {
		header := pick([]string{"Range", "bytes=1-50"}, []string{"Pragma", "no-cache"}, []string{"X-List", "a", "b, c"})
		headers[header[0]] = header[1:]
	}
	var body []byte
	if method == "POST" || method == "PUT" {
		body = cases.Text(pick(0, 1, 5000))
	}
	// The reference lists that an empty query loses its question mark.
	target := strings.TrimSuffix("/server"+anyTarget(), "?")
	return request{site: site, method: method, target: target, headers: headers, body: body}
}

func clientCase() cases.Call {
	scheme := pick("http", "http", "https")
	reply := pick("plain", "gzip", "brotli", "chunks", "trailers", "cut", "empty", "reason", "redirect", "close")
	call := cases.Call{
		Method: pick("GET", "GET", "POST", "PUT", "HEAD", "DELETE", "report"),
		URL:    fmt.Sprintf("%s://%s%s%sreply=%s%s", scheme, pick("", "", "ada:pw@"), addresses[scheme], anyTarget(), reply, pick("", "#part")),
		Transport: pick("default", "default", "default", "clone", "dialer", "uncompressed",
			pick("dump", "trace", "insecure", "other name", "guard", "watcher", "proxy")),
		Proxy:   "http://" + addresses["http"],
		Headers: map[string][]string{},
	}
	if call.Transport == "proxy" {
		call.URL = "http://origin.test" + anyTarget() + "reply=" + reply
	}
	if sometimes() {
		call.Host = pick("other.test", "other.test:81")
	}
	for sometimes() || sometimes() {
		header := pick(
			[]string{"Accept-Encoding", pick("gzip", "identity", "br")}, []string{"Range", "bytes=0-"},
			[]string{"User-Agent", pick("", "shop/1")}, []string{"X-List", "a", " b ", ""}, []string{"x-low", "é"},
			[]string{"Authorization", "Bearer token"}, []string{"Content-Length", "7"}, []string{"Host", "ignored.test"},
		)
		call.Headers[header[0]] = header[1:]
	}
	if call.Method != "HEAD" && (call.Method != "GET" || sometimes()) {
		call.Body, call.Size = pick("", "bytes", "sized", "pipe"), anySize()
	}
	return call
}

func fileCase() (steps []cases.FileStep) {
	anyPath := func() string { return pick("a", "a", "b", "d", "d/a", "d/d", "d/d/a", "a/b") }
	for range 60 {
		steps = append(steps, cases.FileStep{
			Action: pick("open", "open", "open", "close", "write", "write", "write at", "read", "read", "read at", "seek", "truncate",
				"write file", "read file", "stat", "list", "mkdir", "mkdir all", "remove", "remove all", "rename"),
			Path: anyPath(), Other: anyPath(), Handle: random.Intn(3),
			Flags:  pick(random.Intn(48), 5, 11),
			Offset: random.Int63n(60), Size: random.Int63n(40),
		})
	}
	return steps
}

func sqlCase() (statements []cases.Statement) {
	name := func() any { return pick[any]("ada", "bo", "é'", "", nil) }
	value := func() any { return pick[any](1.5, -3, "text", "a\x00b", true, nil) }
	const insert = "INSERT INTO t (name, value) VALUES (?, ?)"
	for range 12 {
		statement := pick(
			cases.Statement{Action: pick("count", "count", "roll back"), SQL: insert, Args: []any{name(), value()}},
			cases.Statement{Action: "exec", SQL: insert + "; " + insert, Args: []any{name(), value(), name(), value()}},
			cases.Statement{Action: "exec", SQL: "UPDATE t SET value = ? WHERE name = ';?'; SELECT 1; " + insert, Args: []any{value(), name(), value()}},
			cases.Statement{Action: "count", SQL: "UPDATE t SET value = $1 WHERE name <> $2", Args: []any{value(), name()}},
			cases.Statement{Action: "count", SQL: "DELETE FROM t WHERE name = ?", Args: []any{name()}},
			cases.Statement{Action: "exec", SQL: strings.Replace(insert, " t ", pick(" missing ", " t "), 1), Args: []any{name()}},
			cases.Statement{Action: "query", SQL: "SELECT * FROM t WHERE value IS NOT ? ORDER BY id", Args: []any{value()}},
		)
		statements = append(statements, statement)
	}
	return append(statements, cases.Statement{Action: "query", SQL: "SELECT * FROM t ORDER BY id"})
}
