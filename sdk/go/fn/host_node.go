//go:build !wasm

package fn

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"runtime"
	"strings"
	"sync"
	"unsafe"

	"orama/fn/internal/native"
)

// In native tests, the stubs in host_other.go pass host calls to fntest. Without that package, calls for data fail, and
// others return empty results. Log lines go to stderr.

func logInfo(message unsafe.Pointer, length uint32) {
	fmt.Fprintln(os.Stderr, unsafe.String((*byte)(message), length))
}

func logError(message unsafe.Pointer, length uint32) { logInfo(message, length) }

// messageBytes needs no node, so that any test can decode an event that it has written.
func messageBytes(envelope unsafe.Pointer, length uint32) uint64 {
	var fields struct {
		Data   json.RawMessage
		Text   *string `json:"data_text"`
		Binary []byte  `json:"data_base64"`
	}
	err := json.Unmarshal(at(envelope, length), &fields)
	if err == nil && fields.Text == nil && bytes.HasPrefix(fields.Data, []byte(`"`)) {
		err = json.Unmarshal(fields.Data, &fields.Text)
	}
	result := nodeResult{Bytes: fields.Data}
	if err != nil {
		result = nodeResult{LastError: &native.Error{Code: "INVALID_ARGUMENT", Message: err.Error()}}
	} else if fields.Binary != nil {
		result.Bytes = fields.Binary
	} else if fields.Text != nil {
		result.Bytes = []byte(*fields.Text)
	}
	return result.recorded().kept()
}

// at copies an argument. The copy is never nil, which JSON would encode as null.
func at(start unsafe.Pointer, length uint32) []byte {
	return append([]byte{}, unsafe.Slice((*byte)(start), length)...)
}

type nodeResult native.Result

func newCall(function string, arguments []any) native.Call {
	call := native.Call{Function: function}
	for _, argument := range arguments {
		switch argument := argument.(type) {
		case int64:
			call.Numbers = append(call.Numbers, argument)
		case []byte:
			call.Bytes = append(call.Bytes, argument)
		}
	}
	return call
}

// inTest calls a host function that no node provides to native tests.
func inTest(function string, arguments ...any) nodeResult {
	call := newCall(function, arguments)
	switch function {
	case "last_error":
		stored, _ := lastErrors.Load(goroutineID())
		data, _ := stored.([]byte)
		return nodeResult{Bytes: data}
	case "log_warn", "log_handler_failure":
		logInfo(raw(call.Bytes[0]))
		return nodeResult{}
	}
	if native.Host == nil {
		return nodeResult{}.recorded()
	}
	return nodeResult(native.Host(call)).recorded()
}

// onNode calls a host function that needs the node of fntest, with arguments of the types []byte and int64.
func onNode(function string, arguments ...any) (result nodeResult) {
	if native.Host != nil {
		return inTest(function, arguments...)
	}
	if function == "storage_size" {
		// 0 would be the size of an empty file.
		result.Number = -1
	}
	if function != "cache_get" {
		result.LastError = &native.Error{Code: "UNAVAILABLE", Message: "there is no node: call fntest.Start"}
	}
	return result.recorded()
}

// lastErrors has the error of each goroutine's latest call. A lock would not do, because a fake may call the SDK.
var lastErrors sync.Map

func goroutineID() string {
	// A stack trace starts with "goroutine 7 [running]".
	trace := make([]byte, 64)
	return strings.Fields(string(trace[:runtime.Stack(trace, false)]))[1]
}

// recorded keeps the error of a call for last_error.
func (result nodeResult) recorded() nodeResult {
	if result.LastError == nil {
		lastErrors.Delete(goroutineID())
	} else {
		// These are strings and a bool.
		data, _ := json.Marshal(result.LastError)
		lastErrors.Store(goroutineID(), data)
	}
	return result
}

// storeFile reads all of the content first, because a forwarded call is one request.
func storeFile(name string, content io.Reader, length int64) (string, error) {
	data, err := io.ReadAll(content)
	if err != nil {
		return "", err
	}
	if length >= 0 && int64(len(data)) != length {
		return "", fmt.Errorf("the content has %d bytes, not %d", len(data), length)
	}
	return StoragePut(name, data)
}

// Native tests never get a descriptor.
type operation uint32

func (operation) Read([]byte) (int, error) { return 0, io.EOF }

func fdClose(uint32) uint32 { return 0 }

// A native pointer does not fit into a packed result, so byte results are stored here under a handle.
var pending = struct {
	sync.Mutex
	last    uint64
	results map[uint64][]byte
}{results: map[uint64][]byte{}}

func (result nodeResult) kept() uint64 {
	if len(result.Bytes) == 0 && !result.IsPresent {
		return 0
	}
	pending.Lock()
	defer pending.Unlock()
	pending.last++
	pending.results[pending.last] = result.Bytes
	return pending.last
}

func lockHost() hostLock { return hostLock{} }

func (hostLock) unlock() {}

func takeBuffer(result uint64) []byte {
	pending.Lock()
	defer pending.Unlock()
	defer delete(pending.results, result)
	return pending.results[result]
}
