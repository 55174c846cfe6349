package main

import (
	"encoding/json"
	"testing"

	"messenger/chat"
	"orama/fn/fntest"
)

func request(t *testing.T, test *fntest.Test, user string, request chat.Request) (reply string) {
	test.SetCaller(user)
	test.SetClient("phone")
	if _, err := handle(request); err != nil {
		t.Fatal(err)
	}
	sent := test.Sent()
	return sent[len(sent)-1].Data
}

func TestRepeatedMessageArrivesOnceAndUnchanged(t *testing.T) {
	test := fntest.Start(t)
	for range 2 {
		request(t, test, "ada", chat.Request{Op: "send", ID: "1", To: "bob", Text: "{{seq}}"})
	}
	published := test.Published()
	var got chat.Message
	if len(published) != 1 || json.Unmarshal([]byte(published[0].Data), &got) != nil || got.Text != "{{seq}}" {
		t.Fatal(published)
	}
}

func TestHistoryIsPrivate(t *testing.T) {
	test := fntest.Start(t)
	request(t, test, "ada", chat.Request{Op: "send", ID: "1", To: "eve", Text: "hi"})
	for user, isEmpty := range map[string]bool{"ada": false, "eve": false, "bob": true} {
		if got := request(t, test, user, chat.Request{Op: "history"}); (got == `{"history":[]}`) != isEmpty {
			t.Error(user, got)
		}
	}
}
