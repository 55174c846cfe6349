// More routes for the Go program of the guide, with large bodies. tests/tests/functions/sdk_uploads.rs calls them.
package main

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"testing/iotest"

	"orama/fn"
)

type zeros struct{}

func (zeros) Read(buffer []byte) (int, error) {
	clear(buffer)
	return len(buffer), nil
}

func put(url string, body io.Reader, length int64) (any, error) {
	request := must(http.NewRequest("PUT", url, body))
	request.ContentLength = length
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	return string(text), err
}

func upload(r *http.Request) (any, error) {
	generated := io.LimitReader(zeros{}, 9<<20)
	broken := io.MultiReader(generated, iotest.ErrReader(errors.New("the source broke")))
	switch r.PathValue("action") {
	case "count":
		return io.Copy(io.Discard, r.Body)
	case "store":
		return fn.StoragePutReader("upload", r.Body, r.ContentLength)
	case "store-broken":
		return fn.StoragePutReader("broken", broken, -1)
	case "store-short":
		return fn.StoragePutReader("short", generated, 10<<20)
	case "relay":
		return put(r.URL.RawQuery, r.Body, r.ContentLength)
	case "send":
		return put(r.URL.RawQuery, generated, -1)
	default:
		return put(r.URL.RawQuery, broken, -1)
	}
}

func init() {
	http.HandleFunc("POST /uploads/{action}", func(w http.ResponseWriter, r *http.Request) {
		if result, err := upload(r); err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
		} else {
			fmt.Fprint(w, result)
		}
	})
}
