package fn

import (
	"errors"
	"fmt"
	"testing"
)

func TestJoinedErrorsKeepTheirMeaning(t *testing.T) {
	err := fmt.Errorf("order: %w", errors.Join(errors.New("other"), &Error{Code: "BUSY"}, Fail(404, "gone")))
	if status, _ := exitStatus(err); status != 404 || Code(err) != "BUSY" {
		t.Errorf("got %d and %q", status, Code(err))
	}
}

func TestAPanicInAStepIsAFailedAttempt(t *testing.T) {
	_, err := runAttempt(func(Attempt) (int, error) { panic("no stock") }, Attempt{})
	if err == nil || err.Error() != "panic: no stock" {
		t.Errorf("got %v", err)
	}
}

type unencodable struct{}

func (unencodable) MarshalJSON() ([]byte, error) { panic("boom") }

func TestAPanicWhileAResultIsEncodedFailsTheAttempt(t *testing.T) {
	if _, err := runAttempt(func(Attempt) (any, error) { return unencodable{}, nil }, Attempt{}); err == nil {
		t.Error("no error")
	}
}

func TestJoinedErrorsCloseASocketAndKeepAnObjectsError(t *testing.T) {
	objectError := &ObjectError{Message: "sold out"}
	err := errors.Join(errors.New("other"), ErrClose, objectError)
	if !isClose(err) || AsObjectError(err) != objectError {
		t.Errorf("got %v and %v", isClose(err), AsObjectError(err))
	}
}
