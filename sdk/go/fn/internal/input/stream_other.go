//go:build !wasip1 || tinygo

package input

import "os"

// TinyGo cannot wait for a descriptor in its scheduler, so it reads a stream with the blocking reads of os.Stdin.
func openStream() *os.File { return nil }
