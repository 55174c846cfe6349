package fn

import "unsafe"

// text passes a string to a host function as a pointer and a length.
func text(s string) (unsafe.Pointer, uint32) {
	if s == "" {
		return nil, 0
	}
	return unsafe.Pointer(unsafe.StringData(s)), uint32(len(s))
}

// raw passes bytes to a host function as a pointer and a length.
func raw(b []byte) (unsafe.Pointer, uint32) {
	if len(b) == 0 {
		return nil, 0
	}
	return unsafe.Pointer(unsafe.SliceData(b)), uint32(len(b))
}

// hostLock is the result of lockHost, which precedes every host call that can fail. As an earlier argument than the
// call's result, it is taken before the call is made.
type hostLock struct{}

// takeResult returns the result of a host call that cannot fail in Go, and releases the lock.
func takeResult(lock hostLock, packed uint64) []byte {
	defer lock.unlock()
	return takeBuffer(packed)
}

// takeNumber returns the result of a host call that has no error to read, and releases the lock.
func takeNumber[T uint32 | int64](lock hostLock, number T) T {
	lock.unlock()
	return number
}
