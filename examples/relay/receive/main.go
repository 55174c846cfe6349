// Receive checks a webhook's signature, stores it, and queues its delivery.
package main

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"io"
	"log"
	"log/slog"
	"net/http"
	"os"

	"orama/fn"
	"orama/fn/web"
	"relay/store"
)

var logger = slog.New(slog.NewJSONHandler(os.Stdout, nil))

func main() {
	queries, err := store.Open()
	if err != nil {
		log.Fatal(err)
	}
	web.Serve(routes(queries))
}

func routes(queries *store.Queries) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("PUT /events/{id}", func(w http.ResponseWriter, r *http.Request) {
		status, err := receive(queries, r)
		if err != nil {
			logger.Error("not accepted", "id", r.PathValue("id"), "error", err)
		}
		w.WriteHeader(status)
	})
	return mux
}

func receive(queries *store.Queries, r *http.Request) (int, error) {
	id := r.PathValue("id")
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return http.StatusBadRequest, err
	}
	key, err := fn.Secret("WEBHOOK_KEY")
	if err != nil {
		return http.StatusInternalServerError, err
	}
	if !hmac.Equal([]byte(r.Header.Get("X-Signature")), []byte(sign(key, id, body))) {
		return http.StatusUnauthorized, nil
	}
	// Both steps ignore a repeated ID, so the sender can retry after a failure between them.
	if err := queries.CreateEvent(r.Context(), id, body); err != nil {
		return http.StatusServiceUnavailable, err
	}
	if _, err := fn.InvokeAsyncJSON("deliver", id, fn.InvokeOptions{ID: id}); err != nil {
		return http.StatusServiceUnavailable, err
	}
	logger.Info("accepted", "id", id)
	return http.StatusAccepted, nil
}

// sign covers the ID, so that a recorded request cannot be replayed under another one.
func sign(key, id string, body []byte) string {
	mac := hmac.New(sha256.New, []byte(key))
	mac.Write([]byte(id + "\n"))
	mac.Write(body)
	return hex.EncodeToString(mac.Sum(nil))
}
