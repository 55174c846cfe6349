package fn

import "encoding/json"

// Invoke calls another function of the namespace on behalf of the same caller, and waits for its output. A []byte
// or a string is passed as is, other types as JSON. The output is decoded the same way into the last argument, a
// pointer; nil discards it:
//
//	var price int64
//	err := fn.Invoke("price", order, &price)
func Invoke(name string, input, output any) error {
	data, err := encoded(input)
	if err != nil {
		return invalid("invoke", err)
	}
	function, functionLen := text(name)
	bytes, bytesLen := raw(data)
	// One lock covers the call and its error, so that another goroutine cannot replace the error.
	lock := lockHost()
	result := functionInvoke(function, functionLen, bytes, bytesLen)
	if result == 0 {
		return invokeError(name+" failed", takeResult(lock, functionInvokeLastError()))
	}
	response := takeResult(lock, result)
	if output == nil {
		return nil
	}
	if err := decode(response, output); err != nil {
		return &Error{Call: "invoke", Message: "the output of " + name + ": " + err.Error()}
	}
	return nil
}

// InvokeAsync queues an invocation of another function of the namespace and returns immediately.
func InvokeAsync(name string, input any) error {
	data, err := encoded(input)
	if err != nil {
		return invalid("invoke", err)
	}
	function, functionLen := text(name)
	bytes, bytesLen := raw(data)
	lock := lockHost()
	if functionInvokeAsync(function, functionLen, bytes, bytesLen) != 1 {
		return invokeError("refused", takeResult(lock, functionInvokeLastError()))
	}
	takeResult(lock, 0)
	return nil
}

// invokeError returns an error with the code in the result of function_invoke_last_error, such as NOT_FOUND.
func invokeError(message string, lastError []byte) error {
	var reason struct{ Code string }
	// Without a result, as in native tests, the code stays empty.
	_ = json.Unmarshal(lastError, &reason)
	return &Error{Call: "invoke", Code: reason.Code, Message: message + "; the log has the reason"}
}
