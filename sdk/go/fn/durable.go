package fn

import (
	"encoding/json"
	"strconv"
	"time"
)

// InvokeOptions has the options of InvokeAsyncWith. All are optional.
type InvokeOptions struct {
	// Delay or At postpones the invocation, by up to a year.
	Delay time.Duration
	At    time.Time
	// ID deduplicates invocations of the same function, until a day after the invocation is due.
	ID string
	// Key makes the function's invocations with the same key run one at a time, in order.
	Key string
}

// Accepted is an invocation or a workflow run that has been queued.
type Accepted struct {
	// ID identifies the invocation or run, for example to cancel it.
	ID string
	// Duplicate is true if the ID was already used, in which case nothing was queued.
	Duplicate bool
}

// InvokeAsyncWith is InvokeAsync with options.
func InvokeAsyncWith(name string, input any, options InvokeOptions) (Accepted, error) {
	data, err := encoded(input)
	if err != nil {
		return Accepted{}, invalid("invoke", err)
	}
	var delay, at string
	if options.Delay != 0 {
		delay = milliseconds(options.Delay)
	}
	if !options.At.IsZero() {
		at = options.At.UTC().Format(time.RFC3339Nano)
	}
	optionsJSON := members(nil, "delay", delay, "at", at, "id", options.ID, "key", options.Key)
	request := members(append([]byte(`{"options":`), optionsJSON...), "op", "invoke", "function", name)
	var result struct {
		ID        string `json:"invocation_id"`
		Duplicate bool
	}
	err = durable("invoke", request, data, &result)
	return Accepted(result), err
}

// CancelInvocation cancels a delayed invocation that is not yet due.
func CancelInvocation(id string) error {
	return durable("cancel invocation", members(nil, "op", "cancel_invocation", "id", id), nil, nil)
}

// StartWorkflow starts a run of a function, unless a run with this id exists. An empty id is generated. The input is
// converted with encoding/json.
func StartWorkflow(name string, input any, id string) (run Accepted, err error) {
	data, err := json.Marshal(input)
	if err != nil {
		return run, invalid("start workflow", err)
	}
	err = durable("start workflow", members(nil, "op", "start", "function", name, "id", id), data, &run)
	return run, err
}

// SignalWorkflow sends a signal to a run, which keeps it until a step waits for it. The payload may be nil.
func SignalWorkflow(id, signal string, payload any) error {
	data, err := json.Marshal(payload)
	if err != nil {
		return invalid("signal workflow", err)
	}
	return durable("signal workflow", members(nil, "op", "signal", "id", id, "name", signal), data, nil)
}

// WorkflowRun is the state of a run.
type WorkflowRun struct {
	// Status is "running", "sleeping", "completed", "failed" or "cancelled".
	Status string
	// Output is the result of a completed run.
	Output json.RawMessage
	// Error is the reason of a failed run.
	Error string
}

// GetWorkflow returns the state of a run.
func GetWorkflow(id string) (WorkflowRun, error) {
	var details struct {
		Run    WorkflowRun
		Output json.RawMessage
	}
	err := durable("get workflow", members(nil, "op", "get", "id", id), nil, &details)
	details.Run.Output = details.Output
	return details.Run, err
}

// CancelWorkflow cancels a run.
func CancelWorkflow(id string) error {
	return durable("cancel workflow", members(nil, "op", "cancel", "id", id), nil, nil)
}

func durable(call string, encoded, payload []byte, result any) error {
	request, requestLen := raw(encoded)
	bytes, bytesLen := raw(payload)
	var response struct {
		Result      json.RawMessage
		Error, Code string
	}
	if json.Unmarshal(takeResult(lockHost(), durableRequest(request, requestLen, bytes, bytesLen)), &response) != nil {
		return &Error{Call: call, Message: "the platform returned no response"}
	}
	if response.Error != "" {
		return &Error{Call: call, Code: response.Code, Message: response.Error}
	}
	if result == nil {
		return nil
	}
	return json.Unmarshal(response.Result, result)
}

// members appends name-value pairs to an open JSON object and closes it. A nil out starts a new object. Empty values
// are omitted.
func members(out []byte, pairs ...string) []byte {
	if out == nil {
		out = []byte{'{'}
	}
	for i := 0; i < len(pairs); i += 2 {
		if pairs[i+1] != "" {
			out = appendQuoted(append(appendQuoted(appendComma(out), pairs[i]), ':'), pairs[i+1])
		}
	}
	return append(out, '}')
}

// milliseconds rounds up, so that nothing happens early. A negative duration becomes 0.
func milliseconds(duration time.Duration) string {
	count := max(duration, 0).Milliseconds()
	if duration%time.Millisecond > 0 {
		count++
	}
	return strconv.FormatInt(count, 10) + "ms"
}
