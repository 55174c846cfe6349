package fntest

import (
	"bytes"
	"encoding/json"
	"errors"
	"net/http"
	"sync"

	"orama/fn"
	"orama/fn/internal/native"
)

// fakes are the host functions that a test answers itself.
type fakes struct {
	sync.Mutex
	functions map[string]func(native.Call) native.Result
	response  fn.Response
}

func (test *Test) fake(function string, answer func(native.Call) native.Result) {
	test.fakes.Lock()
	defer test.fakes.Unlock()
	if test.fakes.functions == nil {
		test.fakes.functions = map[string]func(native.Call) native.Result{}
	}
	test.fakes.functions[function] = answer
}

func (test *Test) fakeJSON(function string, result any) {
	test.fake(function, func(native.Call) native.Result { return jsonResult(result) })
}

func (test *Test) fakeOf(function string) func(native.Call) native.Result {
	if function == "set_http_response" || function == "stream_http_response" {
		return test.respond
	}
	test.fakes.Lock()
	defer test.fakes.Unlock()
	return test.fakes.functions[function]
}

// OnFetch answers the calls of fn.Fetch. The request's Body is a []byte, and an error stands for a failed connection.
func (test *Test) OnFetch(handler func(fn.Request) (fn.Response, error)) {
	test.fake("http_fetch_bytes", func(call native.Call) native.Result {
		request := fn.Request{Method: orDefault(string(call.Bytes[0]), "GET"), URL: string(call.Bytes[1]), Body: call.Bytes[3]}
		// A request without headers has no JSON.
		_ = json.Unmarshal(call.Bytes[2], &request.Headers)
		response, err := handler(request)
		if err != nil {
			failed := hostError(err, "UNAVAILABLE")
			result := jsonResult(map[string]any{"error": failed.Message})
			result.LastError = failed
			return result
		}
		head := jsonResult(map[string]any{
			"status":  orDefault(response.Status, http.StatusOK),
			"headers": canonical(response.Headers),
		})
		return native.Result{Bytes: bytes.Join([][]byte{response.Body, head.Bytes}, []byte("\n"))}
	})
}

// OnInvoke answers the calls of fn.InvokeJSON and fn.InvokeBytes. The caller sees the Code, the Message and
// OutcomeUnknown of an *fn.Error.
func (test *Test) OnInvoke(handler func(name string, input []byte) ([]byte, error)) {
	test.fake("function_invoke", func(call native.Call) native.Result {
		output, err := handler(string(call.Bytes[0]), call.Bytes[1])
		if err != nil {
			return native.Result{LastError: hostError(err, "FUNCTION_EXECUTION_FAILED")}
		}
		return native.Result{Bytes: output, IsPresent: true}
	})
}

func hostError(err error, defaultCode string) *native.Error {
	failed := &fn.Error{Message: err.Error()}
	errors.As(err, &failed)
	return &native.Error{
		Code:           orDefault(failed.Code, defaultCode),
		Message:        orDefault(failed.Message, "the fake has failed"),
		OutcomeUnknown: failed.OutcomeUnknown,
	}
}

// SetTrigger sets the result of fn.Trigger, which is fn.TriggerHTTP at first.
func (test *Test) SetTrigger(kind fn.TriggerKind) {
	test.fake("get_trigger", func(native.Call) native.Result { return native.Result{Number: int64(kind)} })
}

// SetRequest sets the result of fn.Incoming, by default GET /, and forgets the last response.
func (test *Test) SetRequest(request fn.IncomingRequest) {
	test.fakeJSON("get_http_request", map[string]any{
		"method":  orDefault(request.Method, "GET"),
		"host":    request.Host,
		"path":    orDefault(request.Path, "/"),
		"prefix":  request.Prefix,
		"query":   request.Query,
		"headers": canonical(request.Headers),
		"client":  request.Client,
	})
	test.fakes.Lock()
	defer test.fakes.Unlock()
	test.fakes.response = fn.Response{}
}

// Response returns what fn.SetResponse and fn.Stream have produced. Without them, its Status is 0.
func (test *Test) Response() fn.Response {
	test.fakes.Lock()
	defer test.fakes.Unlock()
	return test.fakes.response
}

func (test *Test) respond(call native.Call) native.Result {
	test.fakes.Lock()
	defer test.fakes.Unlock()
	response := test.fakes.response
	if call.Function == "set_http_response" {
		response = fn.Response{Status: int(call.Numbers[0]), Headers: responseHeaders(call.Bytes[0])}
	}
	if response.Status < 200 || response.Status > 599 {
		message := "the response needs a status from 200 to 599"
		return native.Result{LastError: &native.Error{Code: "INVALID_ARGUMENT", Message: message}}
	}
	response.Body = append(response.Body, call.Bytes[len(call.Bytes)-1]...)
	test.fakes.response = response
	return native.Result{Number: 1}
}

// responseHeaders decodes an object whose values are all strings, or all lists.
func responseHeaders(data []byte) http.Header {
	var lists map[string][]string
	if json.Unmarshal(data, &lists) == nil {
		return canonical(lists)
	}
	var values map[string]string
	_ = json.Unmarshal(data, &values)
	headers := http.Header{}
	for name, value := range values {
		headers.Add(name, value)
	}
	return headers
}

func canonical(lists map[string][]string) http.Header {
	headers := http.Header{}
	for name, values := range lists {
		for _, value := range values {
			headers.Add(name, value)
		}
	}
	return headers
}

func jsonResult(value any) native.Result {
	// These are strings, numbers and bytes.
	data, _ := json.Marshal(value)
	return native.Result{Bytes: data}
}

func orDefault[T comparable](value, fallback T) T {
	var zero T
	if value == zero {
		return fallback
	}
	return value
}
