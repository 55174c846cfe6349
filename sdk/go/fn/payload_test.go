package fn

import (
	"errors"
	"reflect"
	"strings"
	"testing"
)

func TestHandlerInputAndOutputAreConverted(t *testing.T) {
	type pair struct{ A, B int }
	sum := func(in pair) (int, error) { return in.A + in.B, nil }
	for input, want := range map[string]string{`{"a":1,"b":2}`: "3", "": "0"} {
		if got, err := callHandler([]byte(input), sum, decode, handlerOutput); err != nil || string(got) != want {
			t.Errorf("%q: got %s, %v", input, got, err)
		}
	}
	if _, err := callHandler([]byte("[1]"), sum, decode, handlerOutput); err == nil || !strings.Contains(err.Error(), "match the expected JSON") {
		t.Errorf("got %v", err)
	}
	echo := func(in string) ([]byte, error) { return []byte(in), nil }
	if got, err := callHandler([]byte("no { JSON"), echo, decode, handlerOutput); err != nil || string(got) != "no { JSON" {
		t.Errorf("got %s, %v", got, err)
	}
	nothing := func(any) (any, error) { return nil, nil }
	if got, err := callHandler([]byte("[]"), nothing, decode, handlerOutput); err != nil || string(got) != "null" {
		t.Errorf("got %s, %v", got, err)
	}
	reject := func(any) (any, error) { return 1, errors.New("no") }
	if got, err := callHandler(nil, reject, decode, handlerOutput); err == nil || got != nil {
		t.Errorf("got %s, %v", got, err)
	}
}

func TestEventFieldsAreDecoded(t *testing.T) {
	input := `{"event_id":"e1","topic":"calls:invite","data":{"Callee":"ada"},"namespace":"n","trigger_depth":2,"timestamp":1708972800}`
	var event Event[struct{ Callee string }]
	if err := decode([]byte(input), &event); err != nil {
		t.Fatal(err)
	}
	if event.ID != "e1" || event.Topic != "calls:invite" || event.Data.Callee != "ada" || event.Namespace != "n" ||
		event.Depth != 2 || event.Timestamp != 1708972800 {
		t.Errorf("got %+v", event)
	}
}

func TestJSONBodyGetsADefaultContentType(t *testing.T) {
	for _, c := range []struct {
		headers       map[string]string
		body          any
		list, content string
	}{
		{nil, nil, "", ""},
		{nil, "text", "", "text"},
		{map[string]string{"Accept": "a/b"}, []byte{1}, `{"Accept":"a/b"}`, "\x01"},
		{nil, []int{1}, `{"Content-Type":"application/json"}`, "[1]"},
		{map[string]string{"content-type": "a/b"}, 1, `{"Content-Type":"a/b"}`, "1"},
	} {
		list, content, err := message(c.headers, c.body)
		if err != nil || string(list) != c.list || string(content) != c.content {
			t.Errorf("%v %v: got %s, %s, %v", c.headers, c.body, list, content, err)
		}
	}
	if _, _, err := message[string](nil, func() {}); err == nil {
		t.Error("a func was accepted as a JSON body")
	}
}

func TestResponsesKeepTheirBytes(t *testing.T) {
	got, err := parseResponse(hostLock{}, []byte("é\n"+`{"status":404,"headers":{"Set-Cookie":["a","b"]}}`))
	want := Response{Status: 404, Headers: map[string][]string{"Set-Cookie": {"a", "b"}}, Body: []byte("é")}
	if err != nil || !reflect.DeepEqual(got, want) || got.Header("set-cookie") != "a" || got.Header("Etag") != "" {
		t.Errorf("got %+v, %v", got, err)
	}
	if got, err := parseResponse(hostLock{}, []byte("\n\xff\n\n"+`{"status":200}`)); err != nil || string(got.Body) != "\n\xff\n" {
		t.Errorf("got %+v, %v", got, err)
	}
	if _, err := parseResponse(hostLock{}, []byte(`{"status":0,"error":"refused"}`)); err == nil || err.Error() != "fetch: refused" {
		t.Errorf("got %v", err)
	}
	if _, err := parseResponse(hostLock{}, nil); err == nil {
		t.Error("an empty result was accepted as a response")
	}
}

func TestFailedPushDeliveryIsAnError(t *testing.T) {
	all, err := parseDeliveries(hostLock{}, []byte(`{"ok":true,"devices_attempted":0,"devices_succeeded":0,"results":[]}`))
	if err != nil || len(all) != 0 {
		t.Errorf("got %v, %v", all, err)
	}
	some, err := parseDeliveries(hostLock{}, []byte(`{"ok":false,"results":[{"device_id":"a","unregistered":true},{"device_id":"b","reason":"timeout","message":"no answer"}]}`))
	if err == nil || err.Error() != "push: device b was not reached: no answer" || len(some) != 2 || !some[0].Unregistered {
		t.Errorf("got %v, %v", some, err)
	}
}
