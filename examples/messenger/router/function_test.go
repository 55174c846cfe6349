package main

import (
	"encoding/json"
	"strings"
	"testing"

	"messenger/chat"
	"orama/fn/fntest"
)

// expect sends a user's frame, and checks that the reply contains a text.
func expect(t *testing.T, test *fntest.Test, user, frame, want string) {
	t.Helper()
	test.SetCaller(user)
	if err := route(user+"-phone", []byte(frame)); err != nil {
		t.Fatal(err)
	}
	sent := test.Sent()
	if got := sent[len(sent)-1].Data; !strings.Contains(got, want) {
		t.Fatal(got)
	}
}

func TestAnonymousCallerIsRejected(t *testing.T) {
	fntest.Start(t)
	if open("phone") == nil {
		t.Fatal("it was accepted")
	}
}

func TestRepeatedMessageArrivesOnceAndUnchanged(t *testing.T) {
	test := fntest.Start(t)
	for range 2 {
		expect(t, test, "ada", `{"op":"send","id":"1","to":"bob","text":"{{seq}}"}`, `{"reply":"1"}`)
	}
	// The first two tell Ada and Bob of their new conversation.
	published := test.Published()
	var got chat.Message
	if len(published) != 3 || json.Unmarshal([]byte(published[2].Data), &got) != nil || got.Text != "{{seq}}" {
		t.Fatal(published)
	}
	expect(t, test, "bob", `{"op":"sync"}`, `{"ada+bob":1}`)
	expect(t, test, "bob", `{"op":"history","to":"ada+bob"}`, `"number":1`)
	expect(t, test, "eve", `{"op":"history","to":"ada+bob"}`, `"result":[]`)
}

func TestRemovedMemberIsCutOff(t *testing.T) {
	test := fntest.Start(t)
	expect(t, test, "eve", `{"op":"add","to":"ada/team","user":"eve"}`, "error")
	expect(t, test, "ada", `{"op":"add","to":"ada/team","user":"bob"}`, `{"reply":""}`)
	expect(t, test, "ada", `{"op":"sync"}`, `{"ada/team":0}`)
	expect(t, test, "bob", `{"op":"sync"}`, `{"ada/team":0}`)
	expect(t, test, "bob", `{"op":"remove","to":"ada/team","user":"ada"}`, "error")
	expect(t, test, "ada", `{"op":"remove","to":"ada/team","user":"bob"}`, `{"reply":""}`)
	expect(t, test, "bob", `{"op":"send","id":"1","to":"ada/team"}`, "error")
	if got := test.Bridged(); len(got) != 1 || got[0].To != "ada-phone" {
		t.Fatal(got)
	}
}
