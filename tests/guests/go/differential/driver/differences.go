package main

import (
	"net/http"
	"slices"
	"strings"
)

// differences removes what the Go reference lists, by the first cell of its row.
var differences = []struct {
	row    string
	remove func(r request, native, node *result)
}{
	{"A response that breaks off", func(r request, native, node *result) {
		// How much arrives before the break depends on buffers.
		if native.isBroken && (node.isBroken || node.status == http.StatusInternalServerError) {
			*native, *node = result{}, result{}
		}
		// Natively, a client may have all that it waits for before the handler panics.
		if strings.Contains(r.headers.Get("Steps"), `"abort"`) && (node.isBroken || node.status == http.StatusInternalServerError) {
			*native, *node = result{}, result{}
		}
	}},
	{"Response headers", func(_ request, native, node *result) {
		for _, name := range []string{
			"Date", "X-Request-Id", "X-Duration-Ms", "X-Orama-Node", "X-Accel-Buffering",
			"Access-Control-Expose-Headers", "X-Content-Type-Options", "X-Frame-Options",
		} {
			native.headers.Del(name)
			node.headers.Del(name)
		}
	}},
	{"The length of a body", func(r request, native, node *result) {
		if !strings.Contains(r.headers.Get("Steps"), `"length"`) || native.headers.Get("Content-Length") == "" || native.status == 204 {
			native.headers.Del("Content-Length")
			node.headers.Del("Content-Length")
		}
	}},
	{"Hop-by-hop headers", func(_ request, native, node *result) {
		native.headers.Del("Connection")
		node.headers.Del("Connection")
	}},
	{"Requests through the node", func(_ request, _, node *result) {
		node.received = slices.DeleteFunc(node.received, func(line string) bool {
			return line == "Accept: [*/*]" || line == "Orama-Function: [1]"
		})
	}},
}

func checkDifferencesAreListed(reference string) {
	for _, difference := range differences {
		if !strings.Contains(reference, "\n| "+difference.row+" |") {
			panic("the Go reference lacks the row " + difference.row)
		}
	}
}
