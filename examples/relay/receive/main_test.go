package main

import (
	"net/http/httptest"
	"strings"
	"testing"

	"orama/fn/fntest"
	"relay/store"
)

func TestOnlySignedEventsAreQueued(t *testing.T) {
	test := fntest.Start(t)
	test.SetSecret("WEBHOOK_KEY", "key")
	queries, err := store.Open()
	if err != nil {
		t.Fatal(err)
	}
	for _, attempt := range []struct {
		key            string
		status, queued int
	}{{"", 401, 0}, {"key", 202, 1}, {"key", 202, 1}} {
		request := httptest.NewRequest("PUT", "/events/e1", strings.NewReader("paid"))
		request.Header.Set("X-Signature", sign(attempt.key, "e1", []byte("paid")))
		response := httptest.NewRecorder()
		routes(queries).ServeHTTP(response, request)
		if response.Code != attempt.status || len(test.Invoked()) != attempt.queued {
			t.Fatal(attempt, response.Code, test.Invoked())
		}
	}
}
