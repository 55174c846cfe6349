package main

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"

	"orama/fn/fntest"
	"relay/store"
)

func TestAnEventIsSentUntilTheTargetAcceptsIt(t *testing.T) {
	requests := 0
	target := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if requests++; requests == 1 {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	}))
	defer target.Close()
	fntest.Start(t).SetEnv("TARGET_URL", target.URL)
	ctx := context.Background()
	queries, err := store.Open()
	if err != nil {
		t.Fatal(err)
	}
	if err := queries.CreateEvent(ctx, "e1", []byte("paid")); err != nil {
		t.Fatal(err)
	}
	for attempt, fails := range []bool{true, false, false} {
		if err := deliver(ctx, queries, "e1"); (err != nil) != fails {
			t.Fatal(attempt, err)
		}
	}
	if requests != 2 {
		t.Fatal(requests)
	}
}
