package native

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
)

// The CLI process that serves all tests of a package. It ends when this process does.
var host struct {
	sync.Mutex
	requests  *json.Encoder
	responses *json.Decoder
	command   *exec.Cmd
}

// A test may change its working directory.
var packageDir, _ = os.Getwd()

func startHost() error {
	program := os.Getenv("ORAMA_BIN")
	if program == "" {
		program = "orama"
	}
	command := exec.Command(program, "function", "test-host")
	command.Dir, command.Stderr = packageDir, new(strings.Builder)
	input, inputErr := command.StdinPipe()
	output, outputErr := command.StdoutPipe()
	if err := errors.Join(inputErr, outputErr, command.Start()); err != nil {
		return fmt.Errorf("put the orama CLI on PATH, or its path in ORAMA_BIN: %w", err)
	}
	host.command, host.requests, host.responses = command, json.NewEncoder(input), json.NewDecoder(output)
	return nil
}

// Send makes a call in the namespace of a test.
func Send(test int64, call Call) (Result, error) {
	host.Lock()
	defer host.Unlock()
	var response struct {
		Result
		Error string
	}
	if host.command == nil {
		if err := startHost(); err != nil {
			return response.Result, err
		}
	}
	if host.requests.Encode(map[string]any{"test": test, "call": call}) != nil || host.responses.Decode(&response) != nil {
		_ = host.command.Process.Kill()
		_ = host.command.Wait()
		return response.Result, fmt.Errorf("the orama CLI has exited: %s", host.command.Stderr)
	}
	if response.Error != "" {
		return response.Result, fmt.Errorf("%s: %s", call.Function, response.Error)
	}
	if response.Warning != "" {
		fmt.Fprintln(os.Stderr, response.Warning)
	}
	return response.Result, nil
}

// Temporary returns a Host for a program that is no test. Its first call starts a node, which ends with the program.
func Temporary() func(Call) Result {
	begin := sync.OnceValues(func() (Result, error) { return Send(0, Call{Function: "test_begin"}) })
	return func(call Call) Result {
		result, err := begin()
		if err == nil {
			result, err = Send(result.Number, call)
		}
		if err != nil {
			result = Result{LastError: &Error{Code: "UNAVAILABLE", Message: err.Error()}}
			if call.Function == "storage_size" {
				// 0 would be the size of an empty file.
				result.Number = -1
			}
		}
		return result
	}
}
