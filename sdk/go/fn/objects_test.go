package fn

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"reflect"
	"sort"
	"strings"
	"testing"

	"orama/fn/internal/kinds"
)

func frame(kind byte, data string) string {
	return string(binary.LittleEndian.AppendUint32([]byte{kind}, uint32(len(data)))) + data
}

func TestObjectRequestsRoundTrip(t *testing.T) {
	for s, n := seeded(), 0; n < 1000; n++ {
		url, value, body := s.text(), s.text(), s.text()
		head := appendQuoted([]byte(`{"type":"request","new":[{"a":"}"}],"url":`), url)
		data, _ := writeHTTPMessage(head, map[string][]string{"x-a-B": {value, ""}, "None": nil}, []byte(body))
		got, err := parseObjectMessage(data)
		headers := map[string][]string{"X-A-B": {value, ""}}
		if err != nil || got.url != url || string(got.payload) != body || !reflect.DeepEqual(got.headers, headers) {
			t.Fatalf("%q: got %+v, %v", data, got, err)
		}
	}
}

func TestObjectArgumentsAreSplitAsByEncodingJSON(t *testing.T) {
	for s, n := seeded(), 0; n < 1000; n++ {
		packed, _ := packValue([]any{s.text(), s.unknown(), s.integer(), nil}[:1+s.Intn(4)])
		var want []json.RawMessage
		json.Unmarshal(packed[1:], &want)
		if got, err := parseArguments(packed); err != nil || !reflect.DeepEqual(got, want) {
			t.Fatalf("%q: got %q, %v", packed, got, err)
		}
	}
}

func TestDamagedObjectMessagesDoNotPanic(t *testing.T) {
	const valid = `{"type":"call","path":["a"],"headers":{"a":["b"]},"status":200}` + "\n\x00[1,\"a\"]"
	for s, n := seeded(), 0; n < 5000; n++ {
		data := []byte(valid)[s.Intn(2)*s.Intn(len(valid)):]
		data[s.Intn(len(data))] = byte(s.Intn(256))
		data = data[:s.Intn(len(data)+1)]
		parseObjectMessage(data)
		parseArguments(data)
		parseBatch(data)
		parseEvent(data)
		parseSocketEvent(data)
		parseClose(data)
		parseAlarm(data)
		parseSelf(data)
		parseCallFailure(data)
	}
}

func TestListsMatchASortedSlice(t *testing.T) {
	for s, n := seeded(), 0; n < 2000; n++ {
		key := func() string {
			return strings.Join([]string{"\x00ab\xff"[s.Intn(4):][:1], "\x00ab\xff"[s.Intn(4):][:1]}[:s.Intn(3)], "")
		}
		stored := map[string]bool{}
		for i := 0; i < 12; i++ {
			stored[key()] = true
		}
		selected := func(o ListOptions) (keys []string) {
			for key := range stored {
				if strings.HasPrefix(key, o.Prefix) && key >= o.Start && (o.End == "" || key < o.End) {
					keys = append(keys, key)
				}
			}
			sort.Slice(keys, func(a, b int) bool { return keys[a] < keys[b] != o.Reverse })
			if o.Limit > 0 && o.Limit < len(keys) {
				return keys[:o.Limit]
			}
			return keys
		}
		options := ListOptions{key(), key(), key(), s.Intn(6), s.Intn(2) == 0}
		entries, err := listEntries(options, func(start, end string, limit, reverse uint32) []byte {
			batch := []byte{1}
			for _, key := range selected(ListOptions{"", start, end, min(int(limit), 2), reverse == 1}) {
				batch = append(batch, frame(0, key)[1:]+frame(0, "\x007")[1:]...)
			}
			return batch
		})
		var got []string
		for _, entry := range entries {
			got = append(got, entry.Key)
		}
		if want := selected(options); err != nil || !reflect.DeepEqual(got, want) {
			t.Fatalf("%#v: got %q, want %q, %v", options, got, want, err)
		}
	}
}

func TestMethodsGetTypedArguments(t *testing.T) {
	repeat := func(_ int, text string, count int) (string, error) { return strings.Repeat(text, count), nil }
	class := Class[int]{Name: "Text", Methods: Methods[int]{"repeat": Method2(repeat)}}
	for message, want := range map[string]string{
		"repeat\"]}\n\x00[\"a\",3,9]": "{\"type\":\"value\"}\n\x00\"aaa\"",
		"repeat\"]}\n\x00[\"a\"]":     "{\"type\":\"value\"}\n\x00\"\"",
		"repeat\"]}\n\x00[1]":         "argument 1 has the wrong type",
		"repeat\"]}\n\x01[]":          "an argument is not JSON",
		"other\"]}\n\x00[]":           `the class Text has no method "other"`,
	} {
		reply, err := class.handle(0, objectEvent{kind: kinds.CallEvent, message: []byte(`{"type":"call","path":["` + message)})
		if err != nil {
			reply.message = []byte(err.Error())
		}
		if !bytes.HasPrefix(reply.message, []byte(want)) {
			t.Errorf("%q: got %q", message, reply.message)
		}
	}
}

func TestRepliesBecomeResultsAndErrors(t *testing.T) {
	const instance = "\x01\x00\x00\x00\x00\x00\x00\xff"
	thrown := string(errorMessage(errors.New("no\nseat")))
	for frames, want := range map[string]ObjectError{
		frame(1, instance+"\x00"+thrown):                           {Name: "Error", Message: "no\nseat", Remote: true},
		frame(1, instance+"\x01"+thrown):                           {Name: "Error", Message: "no\nseat", Reset: true},
		frame(3, `{"message":"m","retryable":true,"reset":false}`): {Name: "Error", Message: "m", Retryable: true},
	} {
		if _, err := new(Stub).receive(strings.NewReader(frames)); *AsObjectError(err) != want {
			t.Errorf("%q: got %+v", frames, err)
		}
	}
	var stub Stub
	streamed := frame(1, instance+"\x00"+`{"type":"response","body":"stream"}`+"\n") + frame(2, "a") + frame(2, "b")
	reply, err := stub.receive(strings.NewReader(streamed))
	if err != nil || string(reply.payload) != "ab" || stub.instance != "1000000000000ff" {
		t.Errorf("got %+v, %+v, %v", reply, stub, err)
	}
	for _, cut := range []string{"", streamed[:len(streamed)-1], streamed + frame(0, "broken")} {
		if _, err := stub.receive(strings.NewReader(cut)); err == nil {
			t.Errorf("%q has no error", cut)
		}
	}
}

func TestObjectsReportThatTheyNeedANode(t *testing.T) {
	ServeObjects()
	_, stubErr := Objects("Counter").Named("a")
	for _, err := range []error{stubErr, new(Object).Put("a", 1)} {
		if err == nil || !strings.Contains(err.Error(), "native tests") {
			t.Errorf("got %v", err)
		}
	}
}
