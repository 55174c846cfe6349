//go:build !wasip1 || tinygo

package input

import "io"

// TinyGo cannot wait for a descriptor in its scheduler, so it reads a stream with the blocking reads of os.Stdin.
func openStream() io.Reader { return nil }
