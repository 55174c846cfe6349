package fn

import (
	"encoding/json"
	"fmt"
	"os"
	"runtime"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
)

// Workflow is like Handle for a function that runs as a workflow. After each sleep, wait or retry, handler runs
// again from the top, and finished steps return their stored results. So everything that has an effect, or that may
// give another result next time, belongs in a step. All values are converted with encoding/json, also strings.
//
// A step that has to wait ends the program without running deferred calls. Call steps from one goroutine.
func Workflow[In, Out any](handler func(In, Step) (Out, error)) {
	prepare[In]()
	prepare[stepRequest]()
	prepare[stepResponse]()
	Run(func([]byte) ([]byte, error) {
		if Trigger() != TriggerWorkflow {
			return nil, Fail(400, "this function is a workflow; `orama workflow start` starts it")
		}
		output, err := runWorkflow(handler)
		if err != nil {
			return failedReport(err.Error()), nil
		}
		return report("output", output), nil
	})
}

func runWorkflow[In, Out any](handler func(In, Step) (Out, error)) ([]byte, error) {
	// For a panic, which has no report.
	defer logStdout()
	run, err := stepRequest{Op: "load"}.send(nil)
	if err != nil {
		return nil, err
	}
	var in In
	if err := ParseJSON(run.Input, &in); err != nil {
		return nil, err
	}
	out, err := handler(in, Step{ID: run.ID})
	if err != nil {
		return nil, err
	}
	return JSON(out)
}

// Step runs the steps of a workflow. Each step of a run needs its own name.
type Step struct {
	// ID is the id of the run.
	ID      string
	retries *int
	backoff string
	timeout string
}

// Retry returns a copy of the Step with this retry policy for Do. The delay starts at backoff and doubles. The default
// is 3 retries and one second.
func (s Step) Retry(retries int, backoff time.Duration) Step {
	s.retries, s.backoff = &retries, milliseconds(backoff)
	return s
}

// Timeout returns a copy of the Step with this timeout for each attempt of Do. The function's timeout is both the
// default and the maximum.
func (s Step) Timeout(timeout time.Duration) Step {
	s.timeout = milliseconds(timeout)
	return s
}

// Attempt is one attempt of a step.
type Attempt struct {
	// Number starts at 1.
	Number int
	// Key is the same in all attempts of the step. Use it as an idempotency key.
	Key string
}

// Do runs code at least once and stores its result. It returns an error once the retries are used up.
//
//	payment, err := fn.Do(step, "charge", func(a fn.Attempt) (string, error) { return charge(order, a.Key) })
func Do[T any](step Step, name string, code func(Attempt) (T, error)) (result T, err error) {
	request := stepRequest{Op: "begin", Name: name, Retries: step.retries, Backoff: step.backoff, Timeout: step.timeout}
	response, err := request.send(nil)
	if err == nil && response.State == "run" {
		output, problem := runAttempt(code, Attempt{response.Attempt, response.Key})
		if problem == nil {
			request = stepRequest{Op: "end", Name: name}
		} else {
			message := problem.Error()
			request.Op, request.Error, request.Timeout = "fail", &message, ""
			output = errorDetails(problem)
		}
		for _, cause := range causes(problem) {
			if _, ok := cause.(*nonRetryable); ok {
				request.Retries = new(int)
			}
		}
		response, err = request.send(output)
	}
	if err == nil {
		err = stored(name, response.Output, &result)
	}
	return result, err
}

// errorDetails returns what a failed step stores about the host call that caused err, or nil if none did.
func errorDetails(err error) []byte {
	for _, cause := range causes(err) {
		if failed, ok := cause.(*Error); ok {
			details := append(appendQuoted([]byte(`{"code":`), failed.Code), `,"outcome_unknown":`...)
			return append(strconv.AppendBool(details, failed.OutcomeUnknown), '}')
		}
	}
	return nil
}

// runAttempt turns a panic into an error. Otherwise the workflow's deferred calls, such as a refund, would run
// although the step is tried again.
func runAttempt[T any](code func(Attempt) (T, error), attempt Attempt) (output []byte, err error) {
	runningAttempts.Add(1)
	defer func() {
		runningAttempts.Add(-1)
		if reason := recover(); reason != nil {
			err = fmt.Errorf("panic: %v", reason)
		}
	}()
	value, err := code(attempt)
	if err != nil {
		return nil, err
	}
	// Not encodeJSON: the step has had its effect, and must not fail for a text that was cut inside a character.
	output, err = JSON(value)
	return output, NonRetryable(err)
}

var runningAttempts atomic.Int32

// isInAttempt reports whether the caller is a step's code, and not merely another goroutine.
func isInAttempt() bool {
	if runningAttempts.Load() == 0 {
		return false
	}
	stack := make([]byte, 64<<10)
	return strings.Contains(view(stack[:runtime.Stack(stack, false)]), "fn.runAttempt[")
}

// NonRetryable marks an error, so that Do fails without another attempt. It returns nil for nil.
func NonRetryable(err error) error {
	if err == nil {
		return nil
	}
	return &nonRetryable{err}
}

type nonRetryable struct{ error }

func (n *nonRetryable) Unwrap() error { return n.error }

// Transaction runs the statements atomically and exactly once. It returns no rows.
func (Step) Transaction(name string, statements ...Statement) error {
	ops, err := operations("step "+name, statements, writes, nil)
	if err != nil {
		return err
	}
	_, err = stepRequest{Op: "transaction", Name: name}.send([]byte(ops))
	if failed, ok := err.(*Error); ok {
		if code, message, ok := strings.Cut(failed.Message, ": "); ok {
			failed.Code, failed.Message = code, message
		}
	}
	return err
}

// Sleep continues the run after a duration.
func (Step) Sleep(name string, duration time.Duration) error {
	_, err := stepRequest{Op: "sleep", Name: name, Delay: milliseconds(duration)}.send(nil)
	return err
}

// SleepUntil continues the run at a time.
func (s Step) SleepUntil(name string, at time.Time) error { return s.Sleep(name, time.Until(at)) }

// Wait has the options of WaitFor.
type Wait struct {
	// Signal is the signal's name. The default is the step's name.
	Signal string
	// Timeout is how long to wait. The default is a year.
	Timeout time.Duration
}

// WaitFor waits for a signal, and returns false after the timeout. The signal's payload, if it has one, is decoded
// into the last argument, a pointer; nil discards it.
func (Step) WaitFor(name string, wait Wait, payload any) (bool, error) {
	request := stepRequest{Op: "wait", Name: name, Signal: wait.Signal}
	if wait.Timeout != 0 {
		request.Timeout = milliseconds(wait.Timeout)
	}
	response, err := request.send(nil)
	if err != nil || string(response.Output) == "null" {
		return false, err
	}
	// A signal without a payload arrives as true.
	if _, isBool := payload.(*bool); payload == nil || string(response.Output) == "true" && !isBool {
		return true, nil
	}
	return true, stored(name, response.Output, payload)
}

func stored(name string, output []byte, into any) error {
	if err := json.Unmarshal(output, into); err != nil {
		return &Error{Call: "step " + name, Message: "its result does not match the expected JSON: " + err.Error()}
	}
	return nil
}

type stepRequest struct {
	Op      string  `json:"op"`
	Name    string  `json:"name,omitempty"`
	Retries *int    `json:"retries,omitempty"`
	Backoff string  `json:"backoff,omitempty"`
	Error   *string `json:"error,omitempty"`
	Delay   string  `json:"delay,omitempty"`
	Signal  string  `json:"signal,omitempty"`
	Timeout string  `json:"timeout,omitempty"`
}

type stepResponse struct {
	State, ID, Key, Error string
	Attempt               int
	Input, Output, Until  json.RawMessage
	Details               struct {
		Code           any
		OutcomeUnknown any `json:"outcome_unknown"`
	}
}

// send passes a step request to the host. If the run is suspended or aborted, it exits the process, because workflow
// code could ignore a returned error.
func (r stepRequest) send(payload []byte) (response stepResponse, err error) {
	if isInAttempt() {
		os.Stdout.Write(failedReport(fmt.Sprintf("step %q was started inside another step; steps cannot be nested", r.Name)))
		os.Exit(0)
	}
	if err := checkTexts("step", r.Name, r.Signal); err != nil {
		return response, err
	}
	encoded, _ := json.Marshal(r)
	request, requestLen := raw(encoded)
	bytes, bytesLen := raw(payload)
	result, err := requiredBytes("step "+r.Name, lockHost(), workflowStep(request, requestLen, bytes, bytesLen))
	if err != nil {
		return response, err
	}
	if err := json.Unmarshal(result, &response); err != nil {
		return response, &Error{Call: "step " + r.Name, Code: "INTERNAL", Message: "invalid platform response: " + err.Error()}
	}
	switch response.State {
	case "failed":
		code, _ := response.Details.Code.(string)
		// Error appends the code again.
		message := strings.TrimSuffix(response.Error, " ("+code+")")
		isUnknown := response.Details.OutcomeUnknown == true
		return response, &Error{Call: "step " + r.Name, Code: code, Message: message, OutcomeUnknown: isUnknown}
	case "suspended":
		finishGoroutines(func() {})
		os.Stdout.Write(report("suspend", response.Until))
		os.Exit(0)
	case "aborted":
		os.Stdout.Write(failedReport(response.Error))
		os.Exit(0)
	}
	return response, nil
}

// report is the output that tells the platform how the invocation ended. What was printed before it goes to the log.
func report(kind string, value []byte) []byte {
	logStdout()
	return append(append([]byte("\x1e{\""+kind+"\":"), value...), '}')
}

func failedReport(message string) []byte {
	LogError(message)
	return report("error", appendQuoted(nil, message))
}
