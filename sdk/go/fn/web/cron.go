package web

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"

	"orama/fn"
)

// CronPath is the path to which a cron trigger's tick is posted. A client's request with it gets 404.
//
//	http.HandleFunc("POST "+web.CronPath, cleanUp)
const CronPath = "/_orama_cron"

// withoutCron rejects the name anywhere in a path, because routers strip prefixes, clean paths and ignore case.
func withoutCron(handler http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if strings.Contains(strings.ToLower(r.URL.Path), CronPath[1:]) {
			http.NotFound(w, r)
		} else {
			handler.ServeHTTP(w, r)
		}
	}
}

// tick fails unless the handler responds with success, so that the trigger's retries apply.
func tick(ctx context.Context, handler http.Handler, body io.Reader, length int64) error {
	request, err := asRequest(ctx, fn.IncomingRequest{
		Method:  http.MethodPost,
		Host:    "localhost",
		Path:    CronPath,
		Headers: http.Header{"Content-Type": {"application/json"}},
		Client:  "127.0.0.1",
	})
	if err != nil {
		return err
	}
	setBody(request, body, length)
	writer := newResponse(request, "")
	writer.isDiscarded = true
	defer writer.end()
	handler.ServeHTTP(writer, request)
	if writer.status < http.StatusMultipleChoices {
		return nil
	}
	return fmt.Errorf("a cron tick goes to POST %s, which responded with %d: %.200s",
		CronPath, writer.status, bytes.TrimSpace(writer.body.Bytes()))
}
