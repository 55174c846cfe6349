package fn

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"reflect"
	"runtime"
	"unicode/utf8"
)

// Event is the input of a function invoked by a pub/sub trigger:
//
//	fn.Handle(func(event fn.Event[Invite]) (any, error) { … event.Data.Callee … })
//
// A caller without a key of the namespace gets 403 from a function that decodes its input into an Event.
type Event[Data any] struct {
	// ID stays the same when the event is redelivered, for example after a failure.
	ID    string `json:"event_id" orama:"event"`
	Topic string `json:"topic"`
	// Data is the decoded message if that is JSON, and otherwise its text. It is empty for a binary message.
	// With Handle, Event[json.RawMessage] accepts every message.
	Data Data `json:"data"`
	// Bytes is the message exactly as it was published. Handle, HandleJSON and ParseJSON set it; json.Unmarshal does so
	// only for a message that is not UTF-8.
	Bytes     []byte `json:"data_base64"`
	Namespace string `json:"namespace"`
	// Depth is 1 for an external message, and higher for messages published by triggered functions.
	Depth int `json:"trigger_depth"`
	// Timestamp is the publish time, in Unix seconds.
	Timestamp int64 `json:"timestamp"`
	// Sender is the end user who published the message. It is empty if an API key or a function did.
	Sender string `json:"sender"`
}

// runningInput is the input of the handler of Run that is running.
var runningInput []byte

func withInput(input []byte, handler func([]byte) ([]byte, error)) ([]byte, error) {
	// Only native tests run handlers in parallel.
	if runtime.GOARCH == "wasm" {
		runningInput = input
		defer func() { runningInput = nil }()
	}
	return handler(input)
}

// isInput is false for JSON that is known to come from elsewhere, such as an event that the function has stored.
func isInput(data []byte) bool {
	return runningInput == nil || bytes.Contains(runningInput, data)
}

// rejectForgedEvent ends the invocation if its decoded input is an Event from a caller without a key. A struct that
// embeds an Event may also serve requests, as long as these leave the Event empty.
func rejectForgedEvent(input reflect.Value, isEmbedded bool) {
	if isEmbedded && input.IsZero() {
		return
	}
	for input.Kind() == reflect.Ptr {
		if input.IsNil() {
			input = reflect.New(input.Type().Elem())
		}
		input = input.Elem()
	}
	if input.Kind() != reflect.Struct {
		return
	}
	for i := 0; i < input.NumField(); i++ {
		// The tag also marks a type that is defined as an Event, which has none of its methods.
		if field := input.Type().Field(i); field.Tag.Get("orama") == "event" {
			checkEvent()
		} else if field.Anonymous {
			rejectForgedEvent(input.Field(i), true)
		}
	}
}

// completeEvent sets the Bytes of an Event that was decoded from the envelope. An UnmarshalJSON method would take over
// the decoding of every struct that embeds an Event.
func completeEvent(envelope []byte, into any) error {
	if pointer := reflect.ValueOf(into).Elem(); pointer.Kind() == reflect.Ptr && !pointer.IsNil() {
		into = pointer.Interface()
	}
	// Other input may have left nil a pointer through which the Event is embedded.
	if event, ok := into.(interface{ setBytes([]byte) error }); ok && bytes.Contains(envelope, []byte(`"topic"`)) {
		return event.setBytes(envelope)
	}
	return nil
}

func (e *Event[Data]) setBytes(envelope []byte) (err error) {
	if e != nil && e.Topic != "" {
		e.Bytes, err = optionalBytes("event", lockHost(), messageBytes(raw(envelope)))
	}
	return err
}

// Message is a topic and a payload. Data is a []byte or a string; other types are sent as JSON.
type Message struct {
	Topic string
	Data  any
}

// Publish sends a message to the topic's subscribers and invokes the functions with a trigger on the topic. A
// []byte or a string is sent as is, other types as JSON.
func Publish(topic string, data any) error {
	message, err := encoded(data)
	if err != nil {
		return invalid("publish", err)
	}
	topicPtr, topicLen := text(topic)
	bytes, bytesLen := raw(message)
	return checkSuccess("publish", lockHost(), pubsubPublish(topicPtr, topicLen, bytes, bytesLen))
}

// PublishBatch publishes up to 100 messages. It is not atomic: after an error, some may have been sent.
func PublishBatch(messages ...Message) error {
	contents := make([][]byte, len(messages))
	size := len("[]")
	for i, message := range messages {
		if !utf8.ValidString(message.Topic) {
			return invalidArgument("publish", "a topic is not UTF-8")
		}
		var err error
		if contents[i], err = encoded(message.Data); err != nil {
			return invalid("publish", err)
		}
		size += len(`{"topic":"","data_base64":""},`) + len(message.Topic) + base64.StdEncoding.EncodedLen(len(contents[i]))
	}
	request := append(make([]byte, 0, size), '[')
	for i, message := range messages {
		request = appendQuoted(append(appendComma(request), `{"topic":`...), message.Topic)
		request = append(appendBase64(append(request, `,"data_base64":"`...), contents[i]), `"}`...)
	}
	request = append(request, ']')
	return checkSuccess("publish", lockHost(), pubsubPublishBatch(raw(request)))
}

// Committed is the result of ExecAndPublish.
type Committed struct {
	Results []Result
	// Seq is a number that increases with each call.
	Seq int64
}

// ExecAndPublish runs the statements like Transaction and publishes a message atomically with the commit.
//
//	fn.ExecAndPublish("orders", "7", fn.SQL("INSERT INTO orders (id) VALUES (?)", 7))
func ExecAndPublish(topic string, message any, statements ...Statement) (Committed, error) {
	data, err := encoded(message)
	if err != nil {
		return Committed{}, invalid("exec and publish", err)
	}
	return commitAndPublish(topic, data, statements, []byte(`,"literal":true`))
}

func commitAndPublish(topic string, data []byte, statements []Statement, options []byte) (Committed, error) {
	const call = "exec and publish"
	ops, err := operations(call, statements, writes, options)
	if err != nil {
		return Committed{}, err
	}
	list, listLen := text(ops)
	topicPtr, topicLen := text(topic)
	template, templateLen := raw(data)
	response, err := sqlResult(call, lockHost(), execAndPublish(list, listLen, topicPtr, topicLen, template, templateLen))
	if err != nil {
		return Committed{}, err
	}
	results, err := response.committed(statements)
	if err == nil && response.PublishError != "" {
		err = &Error{Call: call, Message: "the statements are committed, the message is not sent: " + response.PublishError}
	}
	return Committed{Results: results, Seq: response.Seq}, err
}

// ExecAndPublishJSON is like ExecAndPublish for a struct or a map. It sets the field "seq" to the sequence number.
func ExecAndPublishJSON(topic string, message any, statements ...Statement) (Committed, error) {
	const call = "exec and publish"
	data, err := encodeJSON(message)
	if err != nil {
		return Committed{}, invalid(call, err)
	}
	var fields map[string]json.RawMessage
	if json.Unmarshal(data, &fields) != nil || fields == nil {
		return Committed{}, invalidArgument(call, "the message must be a JSON object")
	}
	delete(fields, "seq")
	if data, err = json.Marshal(fields); err != nil {
		return Committed{}, invalid(call, err)
	}
	// The node replaces each {{seq}}. In JSON, one can only be part of a string, where an escape has the same meaning.
	data = bytes.ReplaceAll(data[:len(data)-1], []byte("{{seq}}"), []byte(`{\u007bseq}}`))
	return commitAndPublish(topic, append(appendComma(data), `"seq":{{seq}}}`...), statements, nil)
}
