package fn

import (
	"errors"
	"fmt"
	"strings"
	"testing"
)

func TestRunPassesBytesThrough(t *testing.T) {
	var out strings.Builder
	err := run(strings.NewReader("a\x00\xffb"), &out, func(input []byte) ([]byte, error) { return input, nil })
	if err != nil || out.String() != "a\x00\xffb" {
		t.Fatalf("got %q, %v", out.String(), err)
	}
}

func TestFailedHandlerWritesNoOutput(t *testing.T) {
	var out strings.Builder
	wanted := errors.New("no such user")
	err := run(strings.NewReader("{}"), &out, func([]byte) ([]byte, error) { return []byte("half"), wanted })
	if !errors.Is(err, wanted) || out.Len() != 0 {
		t.Fatalf("got %q, %v", out.String(), err)
	}
}

func TestParseJSONRejectsInvalidInput(t *testing.T) {
	var v struct{ Name string }
	if err := ParseJSON([]byte(`{"name":"x"}`), &v); err != nil || v.Name != "x" {
		t.Fatalf("got %+v, %v", v, err)
	}
	for _, bad := range []string{"", "{", "[1]"} {
		if ParseJSON([]byte(bad), &v) == nil {
			t.Errorf("%q was accepted", bad)
		}
	}
}

func TestACodeIsFoundInWrappedErrors(t *testing.T) {
	rejected := &Error{Call: "exec", Code: "CONSTRAINT_VIOLATION", Message: "UNIQUE"}
	if got := Code(fmt.Errorf("saving: %w", rejected)); got != "CONSTRAINT_VIOLATION" {
		t.Errorf("got %q", got)
	}
	if got := Code(errors.New("other")) + Code(nil); got != "" {
		t.Errorf("got %q", got)
	}
}

func TestOnlyFailSetsTheExitStatus(t *testing.T) {
	for err, wanted := range map[error]string{
		fmt.Errorf("row 7: %w", Fail(404, "no such\nitem")): "404 no such item",
		Fail(200, "fine"):  "1 error: fine",
		errors.New("boom"): "1 error: boom",
	} {
		if code, line := exitStatus(err); fmt.Sprint(code, " ", line) != wanted {
			t.Errorf("got %d %q, wanted %q", code, line, wanted)
		}
	}
}
