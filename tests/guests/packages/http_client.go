// One more route for the Go program of the guide. It uses net/http's client against the server in the query, which is
// tests/tests/functions/streaming_server.rs.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	_ "orama/fn/httpclient"
)

func init() {
	http.HandleFunc("GET /client", func(w http.ResponseWriter, r *http.Request) {
		json.NewEncoder(w).Encode(useClient(r.URL.RawQuery))
	})
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func useClient(base string) map[string]any {
	text := func(path string) string { return string(must(io.ReadAll(must(http.Get(base + path)).Body))) }
	results := map[string]any{}

	var tokens []string
	stream, buffer := must(http.Get(base+"/tokens")).Body, make([]byte, 100)
	for n, _ := stream.Read(buffer); n > 0; n, _ = stream.Read(buffer) {
		tokens = append(tokens, string(buffer[:n]))
		text("/next")
	}
	results["tokens"] = tokens

	texts := make(chan string)
	for i := 0; i < 5; i++ {
		go func() { texts <- text("/five") }()
	}
	results["parallel"] = <-texts + <-texts + <-texts + <-texts + <-texts

	put := must(http.NewRequest("PUT", base+"/redirect", strings.NewReader("ball")))
	put.Header.Set("X-Key", "k")
	echo := must(http.DefaultClient.Do(put))
	results["redirected"] = fmt.Sprintf("%s %s %v %s",
		echo.Status, echo.Request.URL.Path, echo.Header["Set-Cookie"], must(io.ReadAll(echo.Body)))

	ctx, cancel := context.WithCancel(context.Background())
	stalled := must(http.DefaultClient.Do(must(http.NewRequestWithContext(ctx, "GET", base+"/stalled?go", nil))))
	time.AfterFunc(20*time.Millisecond, cancel)
	_, err := io.ReadAll(stalled.Body)
	results["cancelled"] = errors.Is(err, context.Canceled)
	text("/closed/go")

	_, err = (&http.Client{Timeout: 20 * time.Millisecond}).Get(base + "/silent")
	results["timeout"] = errors.Is(err, context.DeadlineExceeded)
	_, err = io.ReadAll(must(http.Get(base + "/cut")).Body)
	results["cut"] = strings.Contains(fmt.Sprint(err), "was cut off")
	// The platform's error shows that https goes through it too.
	_, err = http.Get(strings.Replace(base, "http:", "https:", 1))
	results["https"] = strings.Contains(fmt.Sprint(err), "cannot connect to 127.0.0.1")
	return results
}
