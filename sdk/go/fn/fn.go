// Package fn is what a function on Orama is written with: its input and output, and everything
// that the platform does for it.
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
// It compiles with TinyGo (-target wasi) and with Go 1.24 or newer (GOOS=wasip1 GOARCH=wasm), and
// needs nothing besides the standard library. On any other system it compiles too, so that editors
// and `go test` work: there the platform's functions answer as if nothing was there.
package fn

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
)

// Run gives the whole input to handler, and what it returns to the caller. Both are raw bytes.
//
// An error of handler is a failed invocation: its text is in the log, and nothing of the output
// is sent. Callers are told the text of an error of Fail; of any other, only those who may read the log.
func Run(handler func(input []byte) ([]byte, error)) {
	if err := run(os.Stdin, os.Stdout, handler); err != nil {
		code, line := ending(err)
		// The line before may be unfinished.
		fmt.Fprintln(os.Stderr, "\n"+line)
		os.Exit(code)
	}
}

// Handle is Run for values. The input is decoded from JSON as encoding/json does it, and the answer
// becomes JSON; a []byte or a string is taken and given as it is. Without any input the handler gets
// the zero value. Input that cannot be decoded is answered with 400.
func Handle[In, Out any](handler func(In) (Out, error)) {
	prepare[In]()
	prepare[Out]()
	Run(func(input []byte) ([]byte, error) { return handled(input, handler) })
}

func handled[In, Out any](input []byte, handler func(In) (Out, error)) ([]byte, error) {
	var in In
	if len(input) > 0 {
		if err := decode(input, &in); err != nil {
			return nil, unreadable(err)
		}
	}
	out, err := handler(in)
	if err != nil {
		return nil, err
	}
	return encoded(out)
}

func run(in io.Reader, out io.Writer, handler func([]byte) ([]byte, error)) error {
	input, err := io.ReadAll(in)
	if err != nil {
		return fmt.Errorf("reading the input: %w", err)
	}
	output, err := handler(input)
	if err != nil {
		return err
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

// ParseJSON decodes the input into what a pointer points to, for handlers of Run. Its errors are those of
// Fail, with status 400.
func ParseJSON(input []byte, into any) error {
	if len(input) == 0 {
		return Fail(400, "the input is empty, expected JSON")
	}
	if err := json.Unmarshal(input, into); err != nil {
		return unreadable(err)
	}
	return nil
}

func unreadable(err error) error {
	return &failure{400, "the input is not the JSON that is expected: " + err.Error(), err}
}
