package fn

// InvokeJSON calls another function of the namespace on behalf of the same caller, and waits for its output. Input and
// output are always JSON, also strings, as in HandleJSON. The output is decoded into the last argument, a pointer; nil
// discards it:
//
//	var price int64
//	err := fn.InvokeJSON("price", order, &price)
func InvokeJSON(name string, input, output any) error {
	data, err := encodeJSON(input)
	if err != nil {
		return invalid("invoke", err)
	}
	response, err := InvokeBytes(name, data)
	if err != nil || output == nil {
		return err
	}
	if err := decodeJSON(response, output); err != nil {
		// Not INVALID_ARGUMENT, which says that the function did not run.
		return &Error{Call: "invoke", Code: "INTERNAL", Message: "the output of " + name + ": " + err.Error()}
	}
	return nil
}

// InvokeBytes is like InvokeJSON for raw bytes, as in Run.
func InvokeBytes(name string, input []byte) ([]byte, error) {
	function, functionLen := text(name)
	bytes, bytesLen := raw(input)
	return requiredBytes("invoke", lockHost(), functionInvoke(function, functionLen, bytes, bytesLen))
}

// InvokeAsync queues an invocation of another function of the namespace and returns immediately. A []byte or a string
// is passed as is, other types as JSON. InvokeAsyncJSON always passes JSON.
func InvokeAsync(name string, input any) error {
	data, err := encoded(input)
	if err != nil {
		return invalid("invoke", err)
	}
	function, functionLen := text(name)
	bytes, bytesLen := raw(data)
	return checkSuccess("invoke", lockHost(), functionInvokeAsync(function, functionLen, bytes, bytesLen))
}
