// Package fn is the Go SDK for Orama functions. It handles input and output, and gives access to the database, the
// cache, file storage, pub/sub and the other platform services.
//
//	type request struct{ Name string }
//	type response struct{ Message string }
//
//	func main() {
//		fn.Handle(func(in request) (response, error) {
//			fn.Log("greeting", in.Name)
//			return response{"Hello, " + in.Name + "!"}, nil
//		})
//	}
//
// It compiles with TinyGo (-target wasi) and with Go 1.24 or newer (GOOS=wasip1 GOARCH=wasm), and depends only on
// the standard library. It also compiles natively, for editors and `go test`. See the package fntest.
package fn

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"reflect"

	"orama/fn/internal/input"
)

// Run passes the input to handler and sends its result to the caller, both as raw bytes.
//
// If handler returns an error, the invocation fails: the error is logged and no output is sent. All callers see the
// message of an error from Fail. Other messages are shown only to callers who may read the logs.
//
// With `reuse: true` in function.yaml, Run calls handler for one invocation after another, and may never return.
func Run(handler func(input []byte) ([]byte, error)) {
	serve(func() error { return run(os.Stdin, os.Stdout, handler) })
}

// RunReader is like Run, but passes the input as a reader. With `stream_request: true` in function.yaml, a large
// request body is read as it arrives. A body that breaks off never ends with io.EOF: Read returns another error, or,
// with TinyGo, the invocation is stopped.
func RunReader(handler func(input io.Reader) ([]byte, error)) {
	serve(func() error {
		output, err := handler(input.Open())
		if err != nil {
			return err
		}
		return writeOutput(os.Stdout, output)
	})
}

// serve runs one invocation, or several if the instance is reused.
func serve(invoke func() error) {
	for {
		code := 0
		hasLeaked, err := withGoroutines(invoke)
		isInputIdle := input.End()
		if err != nil {
			var line string
			code, line = exitStatus(err)
			// The previous line may lack its newline.
			fmt.Fprintln(os.Stderr, "\n"+line)
		}
		// Reuse the instance only if no goroutine leaked, because it would run during the next caller's invocation.
		if !hasLeaked && isInputIdle && nextInvocation(uint32(code)) == 1 {
			continue
		}
		if code != 0 {
			os.Exit(code)
		}
		return
	}
}

// withGoroutines lets the goroutines that invoke starts finish, also after a panic. A failure is reported by the exit
// code, so its caller waits for them.
func withGoroutines(invoke func() error) (areLeft bool, err error) {
	beginHandler()
	hasSucceeded := false
	defer func() {
		areLeft = finishGoroutines(func() {
			if hasSucceeded {
				sendResponse()
			}
		})
	}()
	err = invoke()
	hasSucceeded = err == nil
	return false, err
}

// Handle is like Run for typed values. Input and output are converted with encoding/json; a []byte or a string is
// passed as is. Empty input gives the handler the zero value. Input that cannot be decoded returns 400.
//
// What the handler prints goes to the log, unless it returns an empty []byte or string.
func Handle[In, Out any](handler func(In) (Out, error)) { handle(handler, decode, handlerOutput) }

// HandleJSON is like Handle, but input and output are always JSON, as InvokeJSON and JavaScript's invoke send and
// expect them. So a string has quotes, and a []byte is base64. A number in an `any` is a json.Number, which keeps all
// its digits. An output with a string that is not UTF-8 fails the invocation.
func HandleJSON[In, Out any](handler func(In) (Out, error)) { handle(handler, decodeJSON, encodeJSON) }

type (
	decodeFunc func(data []byte, into any) error
	encodeFunc func(value any) ([]byte, error)
)

func handle[In, Out any](handler func(In) (Out, error), decodeInput decodeFunc, encodeOutput encodeFunc) {
	prepare[In]()
	prepare[Out]()
	Run(func(input []byte) ([]byte, error) {
		// A handler that returns nothing may have printed its response.
		isEmpty := false
		defer func() {
			if !isEmpty {
				logStdout()
			}
		}()
		output, err := callHandler(input, handler, decodeInput, encodeOutput)
		isEmpty = err == nil && len(output) == 0
		return output, err
	})
}

func callHandler[In, Out any](
	input []byte, handler func(In) (Out, error), decodeInput decodeFunc, encodeOutput encodeFunc,
) ([]byte, error) {
	var in In
	if len(input) > 0 {
		if err := decodeInput(input, &in); err != nil {
			return nil, invalidInput(err)
		}
	}
	rejectForgedEvent(reflect.ValueOf(&in), false)
	out, err := handler(in)
	if err != nil {
		return nil, err
	}
	return encodeOutput(out)
}

// handlerOutput lets encoding/json replace invalid UTF-8, as in any Go server: the handler's work is done by now.
func handlerOutput(value any) ([]byte, error) {
	if data, ok := asBytes(value); ok {
		return data, nil
	}
	return JSON(value)
}

func run(in io.Reader, out io.Writer, handler func([]byte) ([]byte, error)) error {
	input, err := io.ReadAll(in)
	if err != nil {
		return fmt.Errorf("reading the input: %w", err)
	}
	output, err := withInput(input, handler)
	if err != nil {
		return err
	}
	return writeOutput(out, output)
}

func writeOutput(out io.Writer, output []byte) error {
	if len(output) == 0 {
		return nil
	}
	if _, err := out.Write(output); err != nil {
		return fmt.Errorf("writing the output: %w", err)
	}
	return nil
}

// JSON encodes a value, for handlers of Run.
func JSON(value any) ([]byte, error) {
	output, err := json.Marshal(value)
	if err != nil {
		return nil, fmt.Errorf("encoding the output: %w", err)
	}
	return output, nil
}

// ParseJSON decodes the input into a pointer, for handlers of Run. It returns errors from Fail, with status 400.
func ParseJSON(input []byte, into any) error {
	if len(input) == 0 {
		return Fail(400, "the input is empty, expected JSON")
	}
	if err := unmarshal(input, into); err != nil {
		return invalidInput(err)
	}
	if isInput(input) {
		rejectForgedEvent(reflect.ValueOf(into), false)
	}
	return nil
}

func invalidInput(err error) error {
	return &failure{400, "the input does not match the expected JSON: " + err.Error(), err}
}
