package main

import (
	"slices"
	"testing"

	"messenger/chat"
	"orama/fn"
	"orama/fn/fntest"
)

func TestOtherMembersAreNotifiedOnce(t *testing.T) {
	test := fntest.Start(t)
	if _, err := fn.DB().Exec("INSERT INTO members VALUES ('ada+bob', 'ada'), ('ada+bob', 'bob')"); err != nil {
		t.Fatal(err)
	}
	event := fn.Event[chat.Message]{ID: "1", Data: chat.Message{Conversation: "ada+bob", Sender: "ada", Text: "hi"}}
	want := []fntest.Outgoing{{To: "bob", Data: `{"title":"ada","body":"hi"}`}}
	for range 2 {
		if _, err := notify(event); err != nil || !slices.Equal(test.Pushed(), want) {
			t.Fatal(err, test.Pushed())
		}
	}
}
