package fn

import (
	"fmt"
	"reflect"
	"testing"
	"time"

	"orama/fn/internal/native"
)

func fakeHost(t *testing.T, host func(native.Call) native.Result) {
	native.Host = host
	t.Cleanup(func() { native.Host = nil })
}

func errorOf[T any](_ T, err error) error { return err }

var outage = native.Error{Code: "UNAVAILABLE", Message: `no "leader"`, OutcomeUnknown: true}

func assertOutage(t *testing.T, name string, err error) {
	t.Helper()
	failed, ok := err.(*Error)
	if !ok || (native.Error{Code: failed.Code, Message: failed.Message, OutcomeUnknown: failed.OutcomeUnknown}) != outage {
		t.Errorf("%s: got %#v", name, err)
	}
}

func callsWithEnvelopes() map[string]error {
	return map[string]error{
		"IssueToken":       errorOf(IssueToken("ada", nil, 0)),
		"Push":             errorOf(Push("ada", Notification{})),
		"Fetch":            errorOf(Fetch(Request{})),
		"InvokeAsyncJSON":  errorOf(InvokeAsyncJSON("f", 1, InvokeOptions{})),
		"CancelInvocation": CancelInvocation("id"),
		"StartWorkflow":    errorOf(StartWorkflow("f", 1, "")),
		"SignalWorkflow":   SignalWorkflow("id", "s", 1),
		"GetWorkflow":      errorOf(GetWorkflow("id")),
		"CancelWorkflow":   CancelWorkflow("id"),
	}
}

func TestEveryCallReportsTheErrorOfTheHost(t *testing.T) {
	fakeHost(t, func(call native.Call) native.Result {
		if call.Function == "storage_size" {
			return native.Result{Number: -1, LastError: &outage}
		}
		return native.Result{LastError: &outage}
	})
	for name, err := range map[string]error{
		"CacheGet":         errorOf(CacheGet("k", new(int))),
		"CacheSet":         CacheSet("k", 1, 0),
		"CacheSetIfAbsent": errorOf(CacheSetIfAbsent("k", 1, 0)),
		"CacheDelete":      CacheDelete("k"),
		"CacheIncrement":   errorOf(CacheIncrement("k", 1, 0)),
		"StoragePut":       errorOf(StoragePut("n", nil)),
		"StorageGet":       errorOf(StorageGet("c")),
		"StorageSize":      errorOf(StorageSize("c")),
		"StorageURL":       errorOf(StorageURL("c", "", 0)),
		"StorageDelete":    StorageDelete("c"),
		"Secret":           errorOf(Secret("KEY")),
		"HashPassword":     errorOf(HashPassword("p")),
		"VerifyPassword":   errorOf(VerifyPassword("p", "h")),
		"Publish":          Publish("t", 1),
		"PublishBatch":     PublishBatch(Message{"t", 1}),
		"ExecAndPublish":   errorOf(ExecAndPublish("t", 1)),
		"InvokeJSON":       InvokeJSON("f", 1, nil),
		"InvokeAsync":      InvokeAsync("f", 1),
		"Send":             Send("c", 1),
		"SendText":         SendText("c", 1),
		"Broadcast":        Broadcast("t", 1),
		"Bridge":           Bridge("c", "t"),
		"Unbridge":         Unbridge("c", "t"),
		"UnbridgeUser":     UnbridgeUser("ada", "t"),
		"DisconnectUser":   DisconnectUser("ada"),
		"SetState":         SetState("t", "k", 1, 0),
		"ClearState":       ClearState("t", "k"),
		"States":           errorOf(States("t")),
		"SetResponse":      SetResponse(200, nil, nil),
		"Stream":           Stream(nil),
		"Query":            DB().Query(new(int), "SELECT 1"),
		"Exec":             errorOf(DB().Exec("DELETE FROM t")),
		"Transaction":      errorOf(DB().Transaction()),
		"Snapshot":         DB().Snapshot(Freshness{}),
		"Sleep":            Step{}.Sleep("nap", 0),
	} {
		assertOutage(t, name, err)
	}
	for name, err := range callsWithEnvelopes() {
		assertOutage(t, name, err)
	}
}

func TestAnErrorInAnEnvelopeGetsItsCodeAndOutcome(t *testing.T) {
	fakeHost(t, func(native.Call) native.Result {
		return native.Result{Bytes: []byte(`{"error":"no \"leader\""}`), LastError: &outage}
	})
	for name, err := range callsWithEnvelopes() {
		assertOutage(t, name, err)
	}
}

func TestAnEmptyResultIsNoFailure(t *testing.T) {
	fakeHost(t, func(call native.Call) native.Result {
		if call.Function == "cache_delete" {
			return native.Result{LastError: &outage}
		}
		if call.Function == "storage_size" && string(call.Bytes[0]) == "missing" {
			return native.Result{Number: -1}
		}
		return native.Result{}
	})
	assertOutage(t, "an earlier call", CacheDelete("k"))
	got := fmt.Sprintln(CacheGet("k", new(int))) + fmt.Sprintln(CacheIncrement("k", 0, 0)) +
		fmt.Sprintln(VerifyPassword("p", "")) + fmt.Sprintln(StorageGet("empty"))
	if got != "false <nil>\n0 <nil>\nfalse <nil>\n[] <nil>\n" {
		t.Error(got)
	}
	for _, err := range []error{errorOf(Secret("KEY")), errorOf(StorageGet("missing")), errorOf(StorageSize("missing"))} {
		if Code(err) != "NOT_FOUND" {
			t.Errorf("got %v", err)
		}
	}
}

func TestParallelTestsGetTheirOwnErrors(t *testing.T) {
	native.Host = func(call native.Call) native.Result {
		if key := string(call.Bytes[0]); key != "missing" {
			return native.Result{LastError: &native.Error{Code: key, Message: "m"}}
		}
		return native.Result{}
	}
	defer func() { native.Host = nil }()
	codes := map[string]string{"missing": "", "CONFLICT": "CONFLICT", "UNAVAILABLE": "UNAVAILABLE"}
	done := make(chan struct{})
	for key, code := range codes {
		go func(key, code string) {
			defer func() { done <- struct{}{} }()
			for n := 0; n < 50; n++ {
				if _, err := CacheGet(key, new(int)); Code(err) != code {
					t.Errorf("%s: got %v", key, err)
				}
			}
		}(key, code)
	}
	for range codes {
		<-done
	}
}

func TestOperationsUseTheirNamesAndRoundUp(t *testing.T) {
	var calls []string
	fakeHost(t, func(call native.Call) native.Result {
		calls = append(calls, fmt.Sprintf("%s %s %d", call.Function, call.Bytes, call.Numbers))
		return native.Result{Number: 1}
	})
	_ = DisconnectUser("ada")
	_ = UnbridgeUser("ada", "t")
	_ = SetState("t", "k", "v", time.Microsecond)
	_, _ = CacheIncrement("k", 1, -1)
	want := []string{
		"ws_disconnect_user [ada] []", "ws_pubsub_unbridge_user [ada t] []", "ephemeral_state_set [t k v] [1]",
		"cache_incr_ttl [k] [1 -1]",
	}
	if !reflect.DeepEqual(calls, want) {
		t.Errorf("got %q", calls)
	}
}
