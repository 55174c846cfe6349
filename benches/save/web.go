// A small application with a router, JSON, a logger and an HTTP client.
package main

import (
	"encoding/json"
	"io"
	"log/slog"
	"net/http"

	"orama/fn"
	_ "orama/fn/httpclient"
	"orama/fn/web"
)

type item struct {
	ID   int64  `json:"id"`
	Name string `json:"name"`
}

func main() {
	http.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "Hello") })
	http.HandleFunc("GET /items", func(w http.ResponseWriter, _ *http.Request) {
		var items []item
		if err := fn.DB().Query(&items, "SELECT id, name FROM items"); err != nil {
			slog.Error("no items", "error", err)
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		json.NewEncoder(w).Encode(items)
	})
	http.HandleFunc("GET /rates", func(w http.ResponseWriter, _ *http.Request) {
		response, err := http.Get(fn.Env("RATES_URL"))
		if err != nil {
			w.WriteHeader(http.StatusBadGateway)
			return
		}
		defer response.Body.Close()
		io.Copy(w, response.Body)
	})
	web.Serve(nil)
}
