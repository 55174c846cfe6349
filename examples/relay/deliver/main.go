// Deliver sends a stored event to the target. The platform retries it after an error.
package main

import (
	"bytes"
	"context"
	"fmt"
	"log"
	"net/http"
	"os"
	"time"

	"orama/fn"
	"relay/store"
)

var client = &http.Client{Timeout: 10 * time.Second}

func main() {
	queries, err := store.Open()
	if err != nil {
		log.Fatal(err)
	}
	fn.HandleJSON(func(id string) (any, error) { return nil, deliver(context.Background(), queries, id) })
}

func deliver(ctx context.Context, queries *store.Queries, id string) error {
	event, err := queries.GetEvent(ctx, id)
	if err != nil || event.DeliveredAt.Valid {
		return err
	}
	request, err := http.NewRequestWithContext(ctx, "POST", os.Getenv("TARGET_URL"), bytes.NewReader(event.Body))
	if err != nil {
		return err
	}
	// The target gets the event again if its response is lost.
	request.Header.Set("Idempotency-Key", id)
	response, err := client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode/100 != 2 {
		return fmt.Errorf("the target returned %s", response.Status)
	}
	return queries.MarkDelivered(ctx, id, time.Now())
}
