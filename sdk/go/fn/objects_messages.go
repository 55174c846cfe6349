package fn

// The formats are those of sdk/js/runtime/bindings/durable-objects/messages.js and values.js.

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"io"
	"sort"
	"strconv"
	"strings"
	"time"

	"orama/fn/internal/kinds"
)

const (
	objectMessageMax = 32 << 20
	errorTextMax     = 8192
)

var errBodyTooLarge = errors.New("the body exceeds the limit of 32 MiB")

type objectEvent struct {
	number  uint32
	kind    byte
	hasBody bool
	message []byte
}

// parseEvent decodes the result of durable_next_event: a number, a kind, flags and a message.
func parseEvent(data []byte) (objectEvent, bool) {
	if len(data) < 6 {
		return objectEvent{}, false
	}
	return objectEvent{binary.LittleEndian.Uint32(data), data[4], data[5]&1 != 0, data[6:]}, true
}

// parseSelf decodes the result of durable_self.
func parseSelf(data []byte) (class string, object *Object) {
	object = &Object{}
	in := jsonReader{data: data}
	for ok := in.enter('{'); ok && in.more(); {
		switch in.text() {
		case "class":
			class = in.text()
		case "id":
			object.ID = in.text()
		case "name":
			object.Name = in.text()
		case "constructFirst":
			object.constructsFirst = string(in.raw()) == "true"
		default:
			in.raw()
		}
	}
	return class, object
}

func parseAlarm(data []byte) (alarm Alarm) {
	in := jsonReader{data: data}
	for ok := in.enter('{'); ok && in.more(); {
		switch in.text() {
		case "scheduledTime":
			alarm.ScheduledTime = time.UnixMilli(in.integer())
		case "retryCount":
			alarm.RetryCount = int(in.integer())
		default:
			in.raw()
		}
	}
	return alarm
}

func parseSocketEvent(data []byte) (socket ObjectSocket, kind byte, payload []byte, err error) {
	if len(data) < 5 || data[4] < kinds.Text || data[4] > kinds.Close {
		return socket, 0, nil, errUnknownMessage()
	}
	return ObjectSocket{binary.LittleEndian.Uint32(data)}, data[4], data[5:], nil
}

// parseClose decodes the payload of a WebSocket's Close frame.
func parseClose(payload []byte) (code int, reason string) {
	if len(payload) < 2 {
		return 1005, ""
	}
	return int(binary.BigEndian.Uint16(payload)), string(payload[2:])
}

// objectMessage is a line of JSON and a payload. Its kind decides which fields are set.
type objectMessage struct {
	kind string
	// path is the method, with dots between the parts of a nested one.
	path        string
	method, url string
	status      int
	headers     map[string][]string
	isStreamed  bool
	name, text  string
	payload     []byte
}

func parseObjectMessage(data []byte) (message objectMessage, err error) {
	head, payload, hasHead := bytes.Cut(data, []byte{'\n'})
	message.payload, message.headers = payload, map[string][]string{}
	in := jsonReader{data: head}
	for ok := in.enter('{'); ok && in.more(); {
		switch in.text() {
		case "type":
			message.kind = in.text()
		case "path":
			message.path = strings.Join(readTexts(&in), ".")
		case "method":
			message.method = in.text()
		case "url":
			message.url = in.text()
		case "status":
			message.status = int(in.integer())
		case "headers":
			for ok := in.enter('{'); ok && in.more(); {
				name := canonicalHeader(in.text())
				message.headers[name] = append(message.headers[name], readTexts(&in)...)
			}
		case "body":
			message.isStreamed = in.text() == "stream"
		case "name":
			message.name = in.text()
		case "message":
			message.text = in.text()
		default:
			in.raw()
		}
	}
	if !hasHead || in.broken {
		return objectMessage{}, errUnknownMessage()
	}
	return message, nil
}

func readTexts(in *jsonReader) (texts []string) {
	for ok := in.enter('['); ok && in.more(); {
		texts = append(texts, in.text())
	}
	return texts
}

func canonicalHeader(name string) string {
	out := []byte(strings.ToLower(name))
	for i, c := range out {
		if 'a' <= c && c <= 'z' && (i == 0 || out[i-1] == '-') {
			out[i] = c - 'a' + 'A'
		}
	}
	return string(out)
}

// appendHeaders appends a JSON object with names in lower case, as JavaScript expects them.
func appendHeaders(out []byte, headers map[string][]string) []byte {
	lists := map[string][]string{}
	names := make([]string, 0, len(headers))
	for name, values := range headers {
		if name = strings.ToLower(name); len(values) > 0 {
			if lists[name] == nil {
				names = append(names, name)
			}
			lists[name] = append(lists[name], values...)
		}
	}
	sort.Strings(names)
	out = append(out, '{')
	for _, name := range names {
		out = appendTexts(append(appendQuoted(appendComma(out), name), ':'), lists[name])
	}
	return append(out, '}')
}

func appendTexts(out []byte, texts []string) []byte {
	out = append(out, '[')
	for _, text := range texts {
		out = appendQuoted(appendComma(out), text)
	}
	return append(out, ']')
}

func writeObjectMessage(head, payload []byte) ([]byte, error) {
	if size := len(head) + 1 + len(payload); size > objectMessageMax {
		return nil, errors.New("the message has " + strconv.Itoa(size) + " bytes, the limit is 32 MiB")
	}
	return append(append(head, '\n'), payload...), nil
}

// writeHTTPMessage completes the open head of a request or a response.
func writeHTTPMessage(head []byte, headers map[string][]string, body []byte) ([]byte, error) {
	head = appendHeaders(append(head, `,"headers":`...), headers)
	if len(body) > 0 {
		head = append(head, `,"body":"inline"`...)
	}
	return writeObjectMessage(append(head, '}'), body)
}

func errorMessage(err error) []byte {
	name, text := "Error", err.Error()
	if objectError, ok := err.(*ObjectError); ok && objectError.Name != "" {
		name = objectError.Name
	}
	head := appendQuoted([]byte(`{"type":"error","name":`), name[:min(len(name), errorTextMax)])
	head = appendQuoted(append(head, `,"message":`...), text[:min(len(text), errorTextMax)])
	return append(head, '}', '\n')
}

func typeError(message string) error { return &ObjectError{Name: "TypeError", Message: message} }

func errUnknownMessage() error {
	return errors.New("the Durable Object message is not valid, or needs a newer SDK")
}

// packValue encodes a value for storage or for a message: the byte 0, and JSON.
func packValue(value any) ([]byte, error) {
	data, err := encodeJSON(value)
	if err != nil {
		return nil, err
	}
	return append(append(make([]byte, 0, 1+len(data)), 0), data...), nil
}

// valueJSON returns the JSON of a packed value. Only JavaScript writes other values.
func valueJSON(what string, packed []byte) ([]byte, error) {
	if len(packed) == 0 || packed[0] != 0 {
		return nil, typeError(what + " is not JSON: Go cannot read undefined, a Date, a Map, a BigInt or binary data")
	}
	return packed[1:], nil
}

func unpackValue(what string, packed []byte, into any) error {
	data, err := valueJSON(what, packed)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(data, into); err != nil {
		return typeError(what + " has the wrong type: " + err.Error())
	}
	return nil
}

func parseArguments(packed []byte) (arguments []json.RawMessage, err error) {
	data, err := valueJSON("an argument", packed)
	if err != nil {
		return nil, err
	}
	in := jsonReader{data: data}
	for ok := in.enter('['); ok && in.more(); {
		arguments = append(arguments, in.raw())
	}
	if in.broken {
		return nil, errUnknownMessage()
	}
	return arguments, nil
}

// readFrame waits for an operation's next frame. It returns io.EOF after the last, and the error of a failure.
func readFrame(frames io.Reader) (kind byte, data []byte, err error) {
	header := make([]byte, 5)
	if _, err := io.ReadFull(frames, header); err != nil {
		return 0, nil, err
	}
	data = make([]byte, binary.LittleEndian.Uint32(header[1:]))
	if _, err := io.ReadFull(frames, data); err != nil {
		return 0, nil, io.ErrUnexpectedEOF
	}
	switch header[0] {
	case 0:
		return 0, nil, errors.New(string(data))
	case kinds.CallFailure:
		return 0, nil, parseCallFailure(data)
	}
	return header[0], data, nil
}

// readBody collects the chunks of a streamed body.
func readBody(frames io.Reader) (body []byte, err error) {
	for {
		_, chunk, err := readFrame(frames)
		if err == io.EOF {
			return body, nil
		}
		if err != nil {
			return nil, err
		}
		if len(body)+len(chunk) > objectMessageMax {
			return nil, errBodyTooLarge
		}
		body = append(body, chunk...)
	}
}

func parseCallFailure(data []byte) *ObjectError {
	failure := &ObjectError{Name: "Error"}
	in := jsonReader{data: data}
	for ok := in.enter('{'); ok && in.more(); {
		switch in.text() {
		case "message":
			failure.Message = in.text()
		case "retryable":
			failure.Retryable = string(in.raw()) == "true"
		case "overloaded":
			failure.Overloaded = string(in.raw()) == "true"
		case "reset":
			failure.Reset = string(in.raw()) == "true"
		default:
			in.raw()
		}
	}
	return failure
}
