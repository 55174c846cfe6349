package fn

// InvokeJSON calls another function of the namespace on behalf of the same caller, and waits for its output. Input and
// output are always JSON, also strings, as in HandleJSON. The output is decoded into the last argument, a pointer; nil
// discards it:
//
//	var price int64
//	err := fn.InvokeJSON("price", order, &price)
func InvokeJSON(name string, input, output any) error {
	return invoke(name, input, output, encodeJSON, decodeJSON)
}

// InvokeBytes is like InvokeJSON for raw bytes, as in Run.
func InvokeBytes(name string, input []byte) ([]byte, error) {
	function, functionLen := text(name)
	bytes, bytesLen := raw(input)
	return requiredBytes("invoke", lockHost(), functionInvoke(function, functionLen, bytes, bytesLen))
}

// Invoke is like InvokeJSON, but passes a []byte or a string as is, in both directions.
//
// Deprecated: A function that speaks JSON reads the string "42" as a number, and its strings arrive with quotes. Use
// InvokeJSON or InvokeBytes.
func Invoke(name string, input, output any) error {
	return invoke(name, input, output, encoded, decode)
}

func invoke(name string, input, output any, encodeInput encodeFunc, decodeOutput decodeFunc) error {
	data, err := encodeInput(input)
	if err != nil {
		return invalid("invoke", err)
	}
	response, err := InvokeBytes(name, data)
	if err != nil || output == nil {
		return err
	}
	if err := decodeOutput(response, output); err != nil {
		// Not INVALID_ARGUMENT, which says that the function did not run.
		return &Error{Call: "invoke", Code: "INTERNAL", Message: "the output of " + name + ": " + err.Error()}
	}
	return nil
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
