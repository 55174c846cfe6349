// Package native connects the SDK to the package fntest.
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

// Host gets every call if fntest is imported.
var Host func(Call) Result
