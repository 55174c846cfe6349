// Package native connects the SDK to a temporary node, outside WebAssembly.
package native

// Call is a call of a host function outside WebAssembly.
type Call struct {
	Function string   `json:"function"`
	Bytes    [][]byte `json:"bytes,omitempty"`
	Numbers  []int64  `json:"numbers,omitempty"`
}

// Result is its result.
type Result struct {
	Bytes   []byte
	Number  int64
	Warning string
	// LastError is set if the call has failed.
	LastError *Error `json:"last_error"`
	// IsPresent distinguishes empty Bytes from none.
	IsPresent bool
}

// Error is why a call has failed.
type Error struct {
	Code           string `json:"code"`
	Message        string `json:"message"`
	OutcomeUnknown bool   `json:"outcome_unknown"`
}

// Host gets every call in a test that imports fntest, and in a program that imports web.
var Host func(Call) Result
