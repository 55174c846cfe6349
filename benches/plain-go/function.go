// A function without the SDK: it reads stdin, imports host functions itself, and uses encoding/json for everything.
package main

import (
	"bytes"
	"encoding/json"
	"io"
	"os"
	"sort"
	"unsafe"
)

//go:wasmimport env get_secret
func getSecret(name string) uint64

//go:wasmimport env db_query_v2
func query(sql, args string) uint64

//go:wasmimport env db_execute_v2
func execute(sql, args string) uint64

//go:wasmimport env pubsub_publish
func publish(topic, data string) uint32

type call struct {
	Callee string `json:"callee"`
	Caller string `json:"caller"`
	Kind   string `json:"kind"`
}

type event struct {
	Topic string          `json:"topic"`
	Data  json.RawMessage `json:"data"`
}

type sqlResult struct {
	Rows []struct {
		Token    string `json:"token"`
		Platform string `json:"platform"`
	} `json:"rows"`
	Affected int `json:"rows_affected"`
}

func main() {
	input, _ := io.ReadAll(os.Stdin)
	os.Stdout.WriteString(encode(respond(input)))
}

func respond(input []byte) any {
	if input[0] == '[' {
		calls := decode[[]call](input)
		sort.Slice(calls, func(a, b int) bool { return calls[a].Callee < calls[b].Callee })
		return calls
	}
	if !bytes.Contains(input, []byte(`"topic"`)) {
		decode[map[string]any](input)
		return map[string]any{"result": "Hello!"}
	}
	message := decode[event](input)
	ring := decode[call](message.Data)
	require(getSecret("KEY") != 0)
	devices := resultOf(query("SELECT token, platform FROM devices WHERE owner = ?", encode([]string{ring.Callee})))
	if message.Topic == "write" {
		require(resultOf(execute("INSERT INTO calls VALUES (?, ?)", encode([]any{ring.Callee, ring.Caller}))).Affected == 1)
	}
	require(publish("ring", encode(ring)) == 1)
	return map[string]any{"callee": ring.Callee, "platform": devices.Rows[0].Platform}
}

func resultOf(packed uint64) sqlResult {
	return decode[sqlResult](unsafe.Slice((*byte)(unsafe.Add(nil, packed>>32)), uint32(packed)))
}

func decode[T any](data []byte) (value T) {
	require(json.Unmarshal(data, &value) == nil)
	return value
}

func encode(value any) string {
	data, err := json.Marshal(value)
	require(err == nil)
	return string(data)
}

func require(holds bool) {
	if !holds {
		panic("a call has failed")
	}
}
