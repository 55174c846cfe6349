package fn

import "unsafe"

// The platform calls these in a function with `ws_persistent: true`.

//go:wasmexport ws_open
func wsOpen(event unsafe.Pointer, length uint32) int32 {
	keepHeapSmall()
	return handleOpen(takeArgument(event, length))
}

//go:wasmexport ws_frame
func wsFrame(frame unsafe.Pointer, length uint32) int32 {
	return handleFrame(takeArgument(frame, length))
}

//go:wasmexport ws_close
func wsClose(reason unsafe.Pointer, length uint32) { handleClose(takeArgument(reason, length)) }

func takeArgument(start unsafe.Pointer, length uint32) []byte {
	return takeBuffer(uint64(uintptr(start))<<32 | uint64(length))
}
