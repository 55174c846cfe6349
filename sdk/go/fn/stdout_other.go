//go:build !wasm

package fn

func logStdout() {}
