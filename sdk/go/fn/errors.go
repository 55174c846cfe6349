package fn

import (
	"strconv"
	"strings"
	"unicode/utf8"
)

// Error is a host call that was rejected or failed.
type Error struct {
	// Call is the operation, such as "query" or "fetch".
	Call string
	// Code is an error code such as UNAVAILABLE or CONSTRAINT_VIOLATION, or empty.
	Code string
	// Message is a human-readable description.
	Message string
	// OutcomeUnknown is true if a write was not acknowledged but may have been committed.
	OutcomeUnknown bool
}

func (e *Error) Error() string {
	if e.Code == "" {
		return e.Call + ": " + e.Message
	}
	return e.Call + ": " + e.Message + " (" + e.Code + ")"
}

// Code returns the error code of err or of an error that it wraps, or "" if there is none:
//
//	if fn.Code(err) == "CONSTRAINT_VIOLATION" { … }
func Code(err error) string {
	for _, err := range causes(err) {
		if hostError, ok := err.(*Error); ok {
			return hostError.Code
		}
	}
	return ""
}

// causes returns err and all errors that it wraps or joins. It replaces errors.As, which panics with TinyGo before 0.41.
func causes(err error) []error {
	all := []error{err}
	switch err := err.(type) {
	case nil:
		return nil
	case interface{ Unwrap() error }:
		all = append(all, causes(err.Unwrap())...)
	case interface{ Unwrap() []error }:
		for _, inner := range err.Unwrap() {
			all = append(all, causes(inner)...)
		}
	}
	return all
}

// invalid returns the error for an argument that cannot be encoded.
func invalid(call string, err error) error { return invalidArgument(call, err.Error()) }

func invalidArgument(call, message string) error {
	return &Error{Call: call, Code: "INVALID_ARGUMENT", Message: message}
}

// checkTexts rejects arguments that appendQuoted would change.
func checkTexts(call string, texts ...string) error {
	for _, text := range texts {
		if !utf8.ValidString(text) {
			return invalidArgument(call, strconv.Quote(text[:min(len(text), 64)])+" is not UTF-8")
		}
	}
	return nil
}

// errorIfAny returns the error of the latest host call, or nil if it has succeeded.
func (hostLock) errorIfAny(call string) error {
	packed := lastError()
	if packed == 0 {
		return nil
	}
	failed := &Error{Call: call}
	in := jsonReader{data: takeBuffer(packed)}
	for ok := in.enter('{'); ok && in.more(); {
		switch in.text() {
		case "code":
			failed.Code = in.text()
		case "message":
			failed.Message = in.text()
		case "outcome_unknown":
			failed.OutcomeUnknown = string(in.raw()) == "true"
		default:
			in.raw()
		}
	}
	return failed
}

// failure returns the error of the latest host call, whose result says that it has failed.
func (lock hostLock) failure(call string) error {
	if err := lock.errorIfAny(call); err != nil {
		return err
	}
	return &Error{Call: call, Code: "INTERNAL", Message: "the platform returned no response"}
}

// envelopeError completes the error in the result of the latest host call. The code is empty if the result has none.
func (lock hostLock) envelopeError(call, code, message string) error {
	failed := &Error{Call: call, Code: code, Message: message}
	if reported, ok := lock.errorIfAny(call).(*Error); ok {
		failed.OutcomeUnknown = reported.OutcomeUnknown
		if code == "" {
			failed.Code = reported.Code
		}
	}
	return failed
}

// The functions below convert the result of a host call, and release the lock.

// checkSuccess is for a host function that returns 1 on success.
func checkSuccess(call string, lock hostLock, success uint32) error {
	_, err := requiredNumber(call, lock, success)
	return err
}

// requiredNumber is for a host function that returns 0 only after a failure.
func requiredNumber(call string, lock hostLock, number uint32) (uint32, error) {
	defer lock.unlock()
	if number == 0 {
		return 0, lock.failure(call)
	}
	return number, nil
}

// ambiguousNumber is for a host function that returns the sentinel after a failure, but also as a result.
func ambiguousNumber(call string, sentinel int64, lock hostLock, number int64) (int64, error) {
	defer lock.unlock()
	if number == sentinel {
		return number, lock.errorIfAny(call)
	}
	return number, nil
}

// requiredBytes is for a host function that returns 0 only after a failure.
func requiredBytes(call string, lock hostLock, packed uint64) ([]byte, error) {
	defer lock.unlock()
	if packed == 0 {
		return nil, lock.failure(call)
	}
	return takeBuffer(packed), nil
}

// optionalBytes is for a host function that also returns 0 for something absent or empty.
func optionalBytes(call string, lock hostLock, packed uint64) ([]byte, error) {
	defer lock.unlock()
	if packed == 0 {
		return nil, lock.errorIfAny(call)
	}
	return takeBuffer(packed), nil
}

// Fail returns an error that sends the caller an HTTP status from 400 to 599 and a message. It takes effect when a
// handler of Run or Handle returns it, wrapped or not.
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

// exitStatus returns the exit code and the last stderr line that report an error to the platform.
func exitStatus(err error) (code int, line string) {
	for _, inner := range causes(err) {
		if f, ok := inner.(*failure); ok && f.status >= 400 && f.status <= 599 {
			return f.status, strings.ReplaceAll(f.message, "\n", " ")
		}
	}
	return 1, "error: " + err.Error()
}
