package fn

import (
	"reflect"

	"orama/fn/internal/warmup"
)

// prepare warms the type cache of encoding/json, which is slow to fill. The platform takes its snapshot when the input
// is first read, so invocations start with a warm cache. Without a snapshot, prepare does nothing.
func prepare[T any]() {
	if warmup.IsBeforeSnapshot() {
		warmup.Type(reflect.TypeOf((*T)(nil)).Elem())
	}
}
