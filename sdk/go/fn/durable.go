package fn

import (
	"encoding/json"
	"strconv"
	"time"
)

// InvokeOptions has the options of InvokeAsyncJSON and InvokeAsyncWith. All are optional.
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

// InvokeAsyncJSON queues an invocation of another function of the namespace and returns immediately. The input is
// always JSON, as in InvokeJSON.
func InvokeAsyncJSON(name string, input any, options InvokeOptions) (Accepted, error) {
	data, err := encodeJSON(input)
	if err != nil {
		return Accepted{}, invalid("invoke", err)
	}
	return InvokeAsyncWith(name, data, options)
}

// InvokeAsyncWith is InvokeAsync with options.
func InvokeAsyncWith(name string, input any, options InvokeOptions) (Accepted, error) {
	data, err := encoded(input)
	if err != nil {
		return Accepted{}, invalid("invoke", err)
	}
	if err := checkTexts("invoke", name, options.ID, options.Key); err != nil {
		return Accepted{}, err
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
	return control("cancel invocation", nil, nil, "op", "cancel_invocation", "id", id)
}

// StartWorkflow starts a run of a function, unless a run with this id exists. An empty id is generated. The input is
// converted with encoding/json.
func StartWorkflow(name string, input any, id string) (run Accepted, err error) {
	data, err := encodeJSON(input)
	if err != nil {
		return run, invalid("start workflow", err)
	}
	err = control("start workflow", data, &run, "op", "start", "function", name, "id", id)
	return run, err
}

// SignalWorkflow sends a signal to a run, which keeps it until a step waits for it. The payload may be nil.
func SignalWorkflow(id, signal string, payload any) error {
	data, err := encodeJSON(payload)
	if err != nil {
		return invalid("signal workflow", err)
	}
	return control("signal workflow", data, nil, "op", "signal", "id", id, "name", signal)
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
	err := control("get workflow", nil, &details, "op", "get", "id", id)
	details.Run.Output = details.Output
	return details.Run, err
}

// CancelWorkflow cancels a run.
func CancelWorkflow(id string) error {
	return control("cancel workflow", nil, nil, "op", "cancel", "id", id)
}

// control sends a request that consists of name-value pairs.
func control(call string, payload []byte, result any, pairs ...string) error {
	if err := checkTexts(call, pairs...); err != nil {
		return err
	}
	return durable(call, members(nil, pairs...), payload, result)
}

func durable(call string, encoded, payload []byte, result any) error {
	request, requestLen := raw(encoded)
	bytes, bytesLen := raw(payload)
	var response struct {
		Result      json.RawMessage
		Error, Code string
	}
	lock := lockHost()
	defer lock.unlock()
	if json.Unmarshal(takeBuffer(durableRequest(request, requestLen, bytes, bytesLen)), &response) != nil {
		return lock.failure(call)
	}
	if response.Error != "" {
		return lock.envelopeError(call, response.Code, response.Error)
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

// wholeMilliseconds rounds up, so that nothing happens early. A negative duration has passed, and becomes 0.
func wholeMilliseconds(duration time.Duration) int64 {
	count := max(duration, 0).Milliseconds()
	if duration%time.Millisecond > 0 {
		count++
	}
	return count
}

func milliseconds(duration time.Duration) string {
	return strconv.FormatInt(wholeMilliseconds(duration), 10) + "ms"
}
