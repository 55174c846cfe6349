package fn

import (
	"errors"
	"strings"
)

// Error is a call that the platform refused or could not carry out.
type Error struct {
	// Call is what was asked, such as "query" or "fetch".
	Call string
	// Code is one of the platform's codes, such as CONSTRAINT_VIOLATION, or empty.
	Code string
	// Message is for people.
	Message string
	// OutcomeUnknown tells of a write that may have happened although nobody acknowledged it.
	OutcomeUnknown bool
}

func (e *Error) Error() string {
	if e.Code == "" {
		return e.Call + ": " + e.Message
	}
	return e.Call + ": " + e.Message + " (" + e.Code + ")"
}

// Code is the platform's code of an error or of one that it wraps, and empty if it has none:
//
//	if fn.Code(err) == "CONSTRAINT_VIOLATION" { … }
func Code(err error) string {
	// Not errors.As: it panics in programs of TinyGo before 0.41.
	for ; err != nil; err = errors.Unwrap(err) {
		if refused, ok := err.(*Error); ok {
			return refused.Code
		}
	}
	return ""
}

// invalid is an argument that cannot be sent.
func invalid(call string, err error) error {
	return &Error{Call: call, Code: "INVALID_ARGUMENT", Message: err.Error()}
}

// done is the error of a host function that only tells whether it succeeded.
func done(call string, success uint32) error {
	if success == 1 {
		return nil
	}
	return &Error{Call: call, Message: "refused; the log has the reason"}
}

// Fail is an error that the caller is told: it gets this status, from 400 to 599, and the message. It counts when a
// handler of Run or Handle returns it, also wrapped.
//
//	return item{}, fn.Fail(404, "no such item")
func Fail(status int, message string) error { return &failure{status: status, message: message} }

type failure struct {
	status  int
	message string
	cause   error
}

func (f *failure) Error() string { return f.message }
func (f *failure) Unwrap() error { return f.cause }

// ending is how the program tells the platform of an error: its exit code, and its last line on stderr.
func ending(err error) (code int, line string) {
	for inner := err; inner != nil; inner = errors.Unwrap(inner) {
		if f, ok := inner.(*failure); ok && f.status >= 400 && f.status <= 599 {
			return f.status, strings.ReplaceAll(f.message, "\n", " ")
		}
	}
	return 1, "error: " + err.Error()
}
