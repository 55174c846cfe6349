package main

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"time"

	"function.local/differential/cases"
)

func init() {
	http.HandleFunc("/server/", func(w http.ResponseWriter, r *http.Request) {
		var steps []cases.Step
		if err := json.Unmarshal([]byte(r.Header.Get("Steps")), &steps); err != nil {
			panic(err)
		}
		r.Header.Del("Steps")
		// Natively, closing a connection with an unread body resets it, which may cut the response short.
		defer io.Copy(io.Discard, r.Body)
		var seen bytes.Buffer
		for _, step := range steps {
			fmt.Fprintln(&seen, step.Action, serve(w, r, step, seen.String()))
		}
	})
	http.HandleFunc("POST /upload", upload)
}

func serve(w http.ResponseWriter, r *http.Request, step cases.Step, seen string) []any {
	control := http.NewResponseController(w)
	all := func(values ...any) []any { return values }
	switch step.Action {
	case "header":
		w.Header().Add(step.Name, step.Value)
	case "length":
		w.Header().Set("Content-Length", strconv.Itoa(step.Number))
	case "status":
		w.WriteHeader(step.Number)
	case "write":
		return all(w.Write(append([]byte(step.Value), cases.Text(step.Number)...)))
	case "report":
		return all(io.WriteString(w, seen))
	case "flush":
		return all(control.Flush())
	case "abort":
		panic(http.ErrAbortHandler)
	case "error":
		http.Error(w, "no", step.Number)
	case "redirect":
		http.Redirect(w, r, step.Value, step.Number)
	case "content":
		http.ServeContent(w, r, step.Name, time.Unix(1e9, 0), bytes.NewReader(cases.Text(step.Number)))
	case "control":
		_, notifies := w.(http.CloseNotifier)
		_, hasAddress := r.Context().Value(http.LocalAddrContextKey).(net.Addr)
		later := time.Now().Add(time.Hour)
		return all(notifies, hasAddress, control.SetReadDeadline(later), control.SetWriteDeadline(later), control.EnableFullDuplex())
	case "request":
		body, err := io.ReadAll(r.Body)
		return all(r.Method, r.RequestURI, r.URL.Path, r.URL.Query(), r.Host, r.Proto, r.ContentLength, r.Header, sha256.Sum256(body), err)
	default:
		panic(step.Action)
	}
	return nil
}

// upload keeps a large file in /tmp.
func upload(w http.ResponseWriter, r *http.Request) {
	if err := r.ParseMultipartForm(1 << 20); err != nil {
		panic(err)
	}
	file, header, err := r.FormFile("photo")
	if err != nil {
		panic(err)
	}
	defer file.Close()
	fmt.Fprintf(w, "%T %d %x", file, header.Size, sha256.Sum256(must(io.ReadAll(file))))
}
