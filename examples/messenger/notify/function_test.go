package main

import (
	"slices"
	"testing"

	"messenger/chat"
	"orama/fn"
	"orama/fn/fntest"
)

func TestRecipientIsNotified(t *testing.T) {
	test := fntest.Start(t)
	_, err := notify(fn.Event[chat.Message]{Data: chat.Message{Sender: "ada", Recipient: "bob", Text: "hi"}})
	want := []fntest.Outgoing{{To: "bob", Data: `{"title":"ada","body":"hi"}`}}
	if err != nil || !slices.Equal(test.Pushed(), want) {
		t.Fatal(err, test.Pushed())
	}
}
