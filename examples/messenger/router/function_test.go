package main

import (
	"errors"
	"testing"

	"orama/fn"
	"orama/fn/fntest"
)

func TestAnonymousCallerIsRejected(t *testing.T) {
	fntest.Start(t)
	if open("phone") == nil {
		t.Fatal("it was accepted")
	}
}

func TestFramesAreRouted(t *testing.T) {
	test := fntest.Start(t)
	test.SetCaller("ada")
	test.SetClient("phone")
	err := errors.Join(
		open("phone"),
		route("phone", []byte(`{"op":"typing","to":"bob"}`)),
		route("phone", []byte(`{"op":"send","to":"bob","id":"1"}`)),
		route("phone", []byte(`{"op":"send","to":"*","id":"2"}`)),
	)
	if err != nil {
		t.Fatal(err)
	}
	if got := test.Bridged(); len(got) != 1 || got[0].Data != "inbox:ada" {
		t.Error(got)
	}
	if got, _ := fn.States("inbox:bob"); len(got) != 1 || got[0].Key != "ada" {
		t.Error(got)
	}
	if got := test.Invoked(); len(got) != 1 || got[0].To != "messages" {
		t.Error(got)
	}
}
