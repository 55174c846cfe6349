// Package cases describes what the driver asks of the program.
package cases

// Step is one action of a handler.
type Step struct {
	Action      string
	Name, Value string `json:",omitempty"`
	Number      int    `json:",omitempty"`
}

// Call is an outbound request.
type Call struct {
	Method, URL, Host string
	Headers           map[string][]string
	// Body is "", "bytes", "sized" or "pipe".
	Body string
	Size int
	// Transport names its settings.
	Transport string
	// Proxy is the URL for the transport "proxy".
	Proxy string
}

// FileStep is one call of the package os.
type FileStep struct {
	Action, Path, Other string
	Flags, Handle       int
	Offset, Size        int64
}

// Statement is one call of database/sql.
type Statement struct {
	Action, SQL string
	Args        []any
}

// Text returns the same bytes for the same size.
func Text(size int) []byte {
	text := make([]byte, size)
	for i := range text {
		text[i] = "abcdefghijklmnopqrstuvw"[(i+size)%23]
	}
	return text
}
