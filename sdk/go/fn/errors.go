package fn

import "strings"

// Error is a host call that was rejected or failed.
type Error struct {
	// Call is the operation, such as "query" or "fetch".
	Call string
	// Code is an error code such as CONSTRAINT_VIOLATION, or empty.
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
func invalid(call string, err error) error {
	return &Error{Call: call, Code: "INVALID_ARGUMENT", Message: err.Error()}
}

// checkSuccess converts the result of a host function that only reports success.
func checkSuccess(call string, success uint32) error {
	if success == 1 {
		return nil
	}
	return &Error{Call: call, Message: "refused; the log has the reason"}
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
