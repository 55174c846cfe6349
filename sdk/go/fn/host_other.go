//go:build !wasm

package fn

import (
	"fmt"
	"os"
	"unsafe"
)

// Outside of the platform these answer nothing; host_node.go has those that a node answers. Log lines go to stderr.

func getCallerWallet() uint64                      { return 0 }
func getCallerJWTSubject() uint64                  { return 0 }
func getCallerClaim(unsafe.Pointer, uint32) uint64 { return 0 }
func getRequestID() uint64                         { return 0 }
func getHTTPRequest() uint64                       { return 0 }
func getEnv(unsafe.Pointer, uint32) uint64         { return 0 }
func getSecret(unsafe.Pointer, uint32) uint64      { return 0 }

func functionInvoke(unsafe.Pointer, uint32, unsafe.Pointer, uint32) uint64      { return 0 }
func functionInvokeAsync(unsafe.Pointer, uint32, unsafe.Pointer, uint32) uint32 { return 0 }
func getWSClientID() uint64                                                     { return 0 }
func wsSend(unsafe.Pointer, uint32, unsafe.Pointer, uint32) uint32              { return 0 }
func wsSendAs(unsafe.Pointer, uint32, unsafe.Pointer, uint32, uint32) uint32    { return 0 }
func wsBroadcast(unsafe.Pointer, uint32, unsafe.Pointer, uint32) uint32         { return 0 }
func wsBridge(unsafe.Pointer, uint32, unsafe.Pointer, uint32) uint32            { return 0 }
func wsUnbridge(unsafe.Pointer, uint32, unsafe.Pointer, uint32) uint32          { return 0 }
func ephemeralClear(unsafe.Pointer, uint32, unsafe.Pointer, uint32) uint32      { return 0 }
func ephemeralList(unsafe.Pointer, uint32) uint64                               { return 0 }
func ephemeralSet(unsafe.Pointer, uint32, unsafe.Pointer, uint32, unsafe.Pointer, uint32, int64) uint32 {
	return 0
}
func httpFetch(unsafe.Pointer, uint32, unsafe.Pointer, uint32, unsafe.Pointer, uint32, unsafe.Pointer, uint32) uint64 {
	return 0
}
func setHTTPResponse(int32, unsafe.Pointer, uint32, unsafe.Pointer, uint32) uint32 { return 0 }
func streamHTTPResponse(unsafe.Pointer, uint32) uint32                             { return 0 }
func pushSend(unsafe.Pointer, uint32, unsafe.Pointer, uint32) uint64               { return 0 }

func logInfo(message unsafe.Pointer, length uint32) {
	fmt.Fprintln(os.Stderr, unsafe.String((*byte)(message), length))
}

func logError(message unsafe.Pointer, length uint32) { logInfo(message, length) }
