// Package fntest runs unit tests against a temporary node:
//
//	func TestSend(t *testing.T) {
//		test := fntest.Start(t)
//		test.SetCaller("ada")
//		send(message{Text: "hi"})
//		if len(test.Published()) != 1 { … }
//	}
//
// Tests never use ORAMA_API_URL or the CLI's credentials.
package fntest

import (
	"encoding/json"
	"os"
	"sync/atomic"
	"testing"

	"orama/fn"
	"orama/fn/internal/native"
)

// Test controls what the SDK sees during one test.
type Test struct {
	t     testing.TB
	id    int64
	fakes fakes
}

var current atomic.Pointer[Test]

func init() {
	native.Host = func(call native.Call) native.Result {
		test := current.Load()
		if test == nil {
			// Package variables may read settings.
			if call.Function == "get_env" || call.Function == "get_secret" {
				return native.Result{}
			}
			panic(call.Function + " was called outside a test: call fntest.Start(t) first")
		}
		if answer := test.fakeOf(call.Function); answer != nil {
			return answer(call)
		}
		result, err := native.Send(test.id, call)
		if err != nil {
			// Fatal works only on the test's own goroutine.
			test.t.Error(err)
		}
		return result
	}
}

// Start gives the test a fresh namespace, with the nearest migrations/ applied and the variables of function.yaml. The
// test cannot be parallel, since the SDK's functions are global.
func Start(t testing.TB) *Test {
	t.Helper()
	// This also makes the testing package reject t.Parallel.
	t.Setenv("ORAMA_API_URL", "")
	test := &Test{t: t}
	begun := test.call("test_begin")
	test.id = begun.Number
	var inputs []string
	test.check(json.Unmarshal(begun.Bytes, &inputs))
	for _, path := range inputs {
		// go test caches a result until a file that the test has looked at changes.
		_, _ = os.Stat(path)
	}
	var variables map[string]string
	test.check(json.Unmarshal(test.call("test_env").Bytes, &variables))
	for name, value := range variables {
		t.Setenv(name, value)
	}
	outer := current.Swap(test)
	t.Cleanup(func() {
		current.Store(outer)
		test.call("test_end")
	})
	return test
}

// SetCaller makes an end user without claims the caller. At first the caller is "", which is anonymous.
func (test *Test) SetCaller(subject string) { test.call("test_set_caller", subject) }

// SetClaim gives the caller a custom claim.
func (test *Test) SetClaim(name, value string) { test.call("test_set_claim", name, value) }

// SetClient sets the result of fn.SocketClient.
func (test *Test) SetClient(id string) { test.call("test_set_client", id) }

// SetEnv sets a variable, for fn.Env and os.Getenv.
func (test *Test) SetEnv(name, value string) {
	test.call("test_set_env", name, value)
	test.t.Setenv(name, value)
}

// SetSecret sets a secret.
func (test *Test) SetSecret(name, value string) { test.call("test_set_secret", name, value) }

// Step is the argument for a workflow's handler. Each step has one attempt, and nothing waits.
func (test *Test) Step() fn.Step { return fn.Step{ID: "test"} }

// Signal keeps a signal for a later WaitFor, which otherwise times out at once.
func (test *Test) Signal(name string, payload any) {
	data, err := json.Marshal(payload)
	test.check(err)
	test.call("test_signal", name, string(data))
}

// Outgoing is data for a topic, a user, a client or a function.
type Outgoing struct{ To, Data string }

// Published returns the messages that were published or broadcast.
func (test *Test) Published() []Outgoing { return test.effects("published") }

// Pushed returns the notifications, as JSON.
func (test *Test) Pushed() []Outgoing { return test.effects("pushed") }

// Sent returns the frames for WebSocket clients.
func (test *Test) Sent() []Outgoing { return test.effects("sent") }

// Invoked returns the asynchronous invocations and started workflows, which do not run.
func (test *Test) Invoked() []Outgoing { return test.effects("invoked") }

// Bridged returns the subscribed clients, each with a topic as its data.
func (test *Test) Bridged() []Outgoing { return test.effects("bridged") }

// Disconnected returns the users of fn.DisconnectUser.
func (test *Test) Disconnected() []Outgoing { return test.effects("disconnected") }

func (test *Test) effects(kind string) (list []Outgoing) {
	var all map[string][]struct {
		To   string
		Data []byte
	}
	test.check(json.Unmarshal(test.call("test_effects").Bytes, &all))
	for _, effect := range all[kind] {
		list = append(list, Outgoing{effect.To, string(effect.Data)})
	}
	return list
}

func (test *Test) call(function string, arguments ...string) native.Result {
	test.t.Helper()
	call := native.Call{Function: function}
	for _, argument := range arguments {
		call.Bytes = append(call.Bytes, []byte(argument))
	}
	result, err := native.Send(test.id, call)
	test.check(err)
	return result
}

func (test *Test) check(err error) {
	test.t.Helper()
	if err != nil {
		test.t.Fatal(err)
	}
}
