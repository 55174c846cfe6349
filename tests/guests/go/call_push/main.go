// Call_push implements the specification's call-push-handler.
// For a call invite, it reads the callee's device from a table and a key from the secrets.
// Then it sends the notification and logs it.
package main

import (
	"encoding/json"
	"io"
	"os"
	"unsafe"
)

// Keeps the host's allocations alive until they have been read.
var pinned = map[unsafe.Pointer][]byte{}

//go:wasmexport malloc
func malloc(size uint32) unsafe.Pointer {
	block := make([]byte, max(size, 1))
	at := unsafe.Pointer(&block[0])
	pinned[at] = block
	return at
}

//go:wasmimport env db_query
func dbQuery(sql unsafe.Pointer, sqlLen uint32, args unsafe.Pointer, argsLen uint32) uint64

//go:wasmimport env get_secret
func getSecret(name unsafe.Pointer, nameLen uint32) uint64

//go:wasmimport env push_send
func pushSend(user unsafe.Pointer, userLen uint32, message unsafe.Pointer, messageLen uint32) uint32

//go:wasmimport env log_info
func logInfo(message unsafe.Pointer, messageLen uint32)

func text(text string) (unsafe.Pointer, uint32) {
	return unsafe.Pointer(unsafe.StringData(text)), uint32(len(text))
}

func taken(packed uint64) []byte {
	if packed == 0 {
		return nil
	}
	at := unsafe.Pointer(uintptr(packed >> 32))
	return pinned[at][:uint32(packed)]
}

func main() {
	input, _ := io.ReadAll(os.Stdin)
	var event struct {
		Data struct {
			CalleeID   string `json:"calleeId"`
			CallerName string `json:"callerName"`
		} `json:"data"`
	}
	json.Unmarshal(input, &event)
	callee := event.Data.CalleeID

	sql, sqlLen := text("SELECT push_token FROM devices WHERE user_id = ?")
	args, _ := json.Marshal([]string{callee})
	argsAt, argsLen := text(string(args))
	var devices []struct {
		PushToken string `json:"push_token"`
	}
	json.Unmarshal(taken(dbQuery(sql, sqlLen, argsAt, argsLen)), &devices)

	secret, secretLen := text("PUSH_KEY")
	key := string(taken(getSecret(secret, secretLen)))

	sent := 0
	for _, device := range devices {
		message, _ := json.Marshal(map[string]any{
			"title": event.Data.CallerName + " ruft an", "body": "key " + key, "priority": "high",
			"push_token": device.PushToken,
		})
		user, userLen := text(callee)
		messageAt, messageLen := text(string(message))
		sent += int(pushSend(user, userLen, messageAt, messageLen))
	}
	line, lineLen := text("Push sent to " + callee)
	logInfo(line, lineLen)
	output, _ := json.Marshal(map[string]any{"status": "sent", "callee": callee, "devices": sent})
	os.Stdout.Write(output)
}
