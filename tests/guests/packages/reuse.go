package main

import (
	"fmt"
	"io"
	"net/http"
	"time"

	"orama/fn"
	"orama/fn/web"
)

func main() {
	served := 0
	web.Serve(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		served++
		input, _ := io.ReadAll(r.Body)
		if string(input) == "goroutine" {
			go time.Sleep(time.Hour)
		}
		fmt.Fprintf(w, "[%d,%q,%q]", served, fn.Caller().Subject, input)
	}))
}
