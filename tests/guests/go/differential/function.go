// The program of the differential test, which is built natively and for a node. Each route reports what it has seen.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/signal"

	"orama/fn/web"
)

func main() {
	stopped, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	go web.Serve(nil)
	<-stopped.Done()
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

type report func(values ...any)

// route serves a function that takes its case as JSON, and reports lines of text.
func route[Case any](path string, run func(Case, report)) {
	http.HandleFunc("POST "+path, func(w http.ResponseWriter, r *http.Request) {
		var given Case
		if err := json.Unmarshal(must(io.ReadAll(r.Body)), &given); err != nil {
			panic(err)
		}
		run(given, func(values ...any) { fmt.Fprintln(w, values...) })
	})
}
