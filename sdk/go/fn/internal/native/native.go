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
	// IsPresent distinguishes empty Bytes from none.
	IsPresent bool
}

// Host gets every call if fntest is imported.
var Host func(Call) Result
