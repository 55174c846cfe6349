//go:build !wasm

package fn

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"sync"
	"time"
	"unsafe"
)

// In tests on your own machine, these functions are those of the node that ORAMA_API_URL names, in the
// namespace of the API key in ORAMA_TOKEN. Without ORAMA_API_URL they answer nothing.

type pointer = unsafe.Pointer

func dbQuery(sql pointer, sqlLen uint32, args pointer, argsLen uint32) uint64 {
	return onNode("db_query_v2", at(sql, sqlLen), at(args, argsLen)).kept()
}

func dbExecute(sql pointer, sqlLen uint32, args pointer, argsLen uint32) uint64 {
	return onNode("db_execute_v2", at(sql, sqlLen), at(args, argsLen)).kept()
}

func dbTransaction(ops pointer, opsLen uint32) uint64 {
	return onNode("db_transaction", at(ops, opsLen)).kept()
}

func dbQueryBatch(ops pointer, opsLen uint32) uint64 {
	return onNode("db_query_batch", at(ops, opsLen)).kept()
}

func execAndPublish(ops pointer, opsLen uint32, topic pointer, topicLen uint32, data pointer, dataLen uint32) uint64 {
	return onNode("exec_and_publish", at(ops, opsLen), at(topic, topicLen), at(data, dataLen)).kept()
}

func pubsubPublish(topic pointer, topicLen uint32, data pointer, dataLen uint32) uint32 {
	return uint32(onNode("pubsub_publish", at(topic, topicLen), at(data, dataLen)).Number)
}

func pubsubPublishBatch(messages pointer, messagesLen uint32) uint32 {
	return uint32(onNode("pubsub_publish_batch", at(messages, messagesLen)).Number)
}

func cacheGet(key pointer, keyLen uint32) uint64 {
	return onNode("cache_get", at(key, keyLen)).kept()
}

func cachePut(key pointer, keyLen uint32, value pointer, valueLen uint32, seconds int64) uint32 {
	return uint32(onNode("cache_put", at(key, keyLen), at(value, valueLen), seconds).Number)
}

func cachePutIfAbsent(key pointer, keyLen uint32, value pointer, valueLen uint32, seconds int64) uint32 {
	return uint32(onNode("cache_put_if_absent", at(key, keyLen), at(value, valueLen), seconds).Number)
}

func cacheDelete(key pointer, keyLen uint32) uint32 {
	return uint32(onNode("cache_delete", at(key, keyLen)).Number)
}

func cacheAdd(key pointer, keyLen uint32, by int64) int64 {
	return onNode("cache_incr_by", at(key, keyLen), by).Number
}

func cacheAddFor(key pointer, keyLen uint32, by int64, seconds int64) int64 {
	return onNode("cache_incr_ttl", at(key, keyLen), by, seconds).Number
}

func storagePut(name pointer, nameLen uint32, content pointer, contentLen uint32) uint64 {
	return onNode("storage_put", at(name, nameLen), at(content, contentLen)).kept()
}

func storageGet(cid pointer, cidLen uint32, from int64, length int64) uint64 {
	return onNode("storage_get", at(cid, cidLen), from, length).kept()
}

func storageSize(cid pointer, cidLen uint32) int64 {
	if nodeURL() == "" {
		return -1
	}
	return onNode("storage_size", at(cid, cidLen)).Number
}

func storageURL(cid pointer, cidLen uint32, kind pointer, kindLen uint32, seconds int64) uint64 {
	return onNode("storage_url", at(cid, cidLen), at(kind, kindLen), seconds).kept()
}

func storageDelete(cid pointer, cidLen uint32) uint32 {
	return uint32(onNode("storage_delete", at(cid, cidLen)).Number)
}

func issueToken(asked pointer, askedLen uint32) uint64 {
	return onNode("issue_token", at(asked, askedLen)).kept()
}

func hashPassword(password pointer, passwordLen uint32) uint64 {
	return onNode("hash_password", at(password, passwordLen)).kept()
}

func checkPassword(password pointer, passwordLen uint32, hash pointer, hashLen uint32) uint32 {
	return uint32(onNode("check_password", at(password, passwordLen), at(hash, hashLen)).Number)
}

// at is a copy of an argument. It is never nil, which JSON would write as null.
func at(start pointer, length uint32) []byte {
	return append([]byte{}, unsafe.Slice((*byte)(start), length)...)
}

type nodeAnswer struct {
	Bytes   []byte `json:"bytes"`
	Number  int64  `json:"number"`
	Warning string `json:"warning"`
}

func nodeURL() string { return strings.TrimRight(os.Getenv("ORAMA_API_URL"), "/") }

// onNode calls a host function with arguments of the types []byte and int64. It panics when the node
// does not answer, since a test would take that for an empty cache.
func onNode(function string, arguments ...any) (answer nodeAnswer) {
	if nodeURL() == "" {
		return answer
	}
	texts, numbers := []any{}, []any{}
	for _, argument := range arguments {
		if _, isNumber := argument.(int64); isNumber {
			numbers = append(numbers, argument)
		} else {
			texts = append(texts, argument)
		}
	}
	call := map[string]any{"function": function, "bytes": texts, "numbers": numbers}
	if err := postToNode(call, &answer); err != nil {
		panic(fmt.Sprintf("%s at ORAMA_API_URL, with the API key in ORAMA_TOKEN: %v", function, err))
	}
	if answer.Warning != "" {
		fmt.Fprintln(os.Stderr, answer.Warning)
	}
	return answer
}

func postToNode(call any, answer *nodeAnswer) error {
	body, err := json.Marshal(call)
	if err != nil {
		return err
	}
	request, err := http.NewRequest("POST", nodeURL()+"/v1/host-calls", bytes.NewReader(body))
	if err != nil {
		return err
	}
	request.Header.Set("Authorization", "Bearer "+os.Getenv("ORAMA_TOKEN"))
	response, err := (&http.Client{Timeout: time.Minute}).Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if body, err = io.ReadAll(response.Body); err != nil {
		return err
	}
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", response.Status, body)
	}
	return json.Unmarshal(body, answer)
}

// An address of this machine does not fit into an answer, so answers of bytes wait here under a number.
var waiting = struct {
	sync.Mutex
	last    uint64
	answers map[uint64][]byte
}{answers: map[uint64][]byte{}}

func (answer nodeAnswer) kept() uint64 {
	if len(answer.Bytes) == 0 {
		return 0
	}
	waiting.Lock()
	defer waiting.Unlock()
	waiting.last++
	waiting.answers[waiting.last] = answer.Bytes
	return waiting.last
}

func turn() struct{} { return struct{}{} }

func taken(_ struct{}, answer uint64) []byte {
	waiting.Lock()
	defer waiting.Unlock()
	defer delete(waiting.answers, answer)
	return waiting.answers[answer]
}
