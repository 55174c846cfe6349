//go:build wasm && tinygo

package fn

// This export makes the host pass `env` as environment variables. It is never called.
//
//export orama_wants_env
func wantsEnv() {}
