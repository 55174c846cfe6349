package fn

import (
	"encoding/json"
	"errors"
	"math"
	"math/big"
	"reflect"
	"strings"
	"testing"
	"time"

	"orama/fn/internal/native"
)

const notUTF8 = "a\xffb"

func TestAValueThatWouldChangeIsNeverSent(t *testing.T) {
	fakeHost(t, func(call native.Call) native.Result {
		t.Errorf("%s got %q", call.Function, call.Bytes)
		return native.Result{}
	})
	type named struct{ Name string }
	for _, value := range []any{
		[]float64{math.NaN()}, []float32{float32(math.Inf(1))}, named{notUTF8}, &named{notUTF8}, []any{notUTF8},
		map[string]int{notUTF8: 1}, struct{ named }{named{notUTF8}}, errors.New("opaque"), strings.NewReader("opaque"),
		[]json.RawMessage{[]byte(`"` + notUTF8 + `"`)}, func() {},
	} {
		for name, err := range map[string]error{
			"CacheSet":        CacheSet("k", value, 0),
			"Publish":         Publish("t", value),
			"Send":            Send("c", value),
			"InvokeJSON":      InvokeJSON("f", value, nil),
			"InvokeAsyncJSON": errorOf(InvokeAsyncJSON("f", value, InvokeOptions{})),
			"StartWorkflow":   errorOf(StartWorkflow("f", value, "")),
			"SignalWorkflow":  SignalWorkflow("id", "s", value),
			"Fetch":           errorOf(Fetch(Request{Body: value})),
			"Exec":            errorOf(DB().Exec("SELECT ?", value)),
			"Put":             new(Object).Put("k", value),
		} {
			if Code(err) != "INVALID_ARGUMENT" {
				t.Errorf("%s of %#v: got %v", name, value, err)
			}
		}
	}
	for name, err := range map[string]error{
		"a subject":      errorOf(IssueToken(notUTF8, nil, 0)),
		"a title":        errorOf(Push("ada", Notification{Title: notUTF8})),
		"a topic":        PublishBatch(Message{Topic: notUTF8}),
		"a run's id":     errorOf(StartWorkflow("f", nil, notUTF8)),
		"a key":          errorOf(InvokeAsyncJSON("f", nil, InvokeOptions{Key: notUTF8})),
		"a step":         Step{}.Sleep(notUTF8, 0),
		"a statement":    errorOf(DB().Transaction(SQL(notUTF8))),
		"a header":       SetResponse(200, map[string]string{"A": notUTF8}, nil),
		"a large int":    CacheSet("k", *big.NewInt(1), 0),
		"a negative TTL": SetState("t", "k", nil, -time.Second),
		"a negative age": DB().Snapshot(Freshness{MaxAge: -time.Second}),
	} {
		if Code(err) != "INVALID_ARGUMENT" {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

type hexText string

func (hexText) MarshalText() ([]byte, error) { return []byte("61ff62"), nil }

func TestTextThatIsNotEncodedMayBeAnything(t *testing.T) {
	value := struct {
		Valid   string
		Skipped string `json:"-"`
		Custom  hexText
		Binary  []byte
		Nothing *hexText
		hidden  string
	}{"\ufffd \\ufffd", notUTF8, notUTF8, []byte(notUTF8), nil, notUTF8}
	for _, value := range []any{value, &value, struct{}{}, map[string]int{}, big.NewInt(1)} {
		if _, err := encodeJSON(value); err != nil {
			t.Error(err)
		}
	}
	if got, err := handlerOutput([]string{notUTF8}); err != nil || !json.Valid(got) {
		t.Errorf("Handle: got %s, %v", got, err)
	}
}

func assertEchoed[T any](t *testing.T, value T) {
	t.Helper()
	fakeHost(t, func(call native.Call) native.Result {
		output, err := callHandler(call.Bytes[1], func(in T) (T, error) { return in, nil }, decodeJSON, encodeJSON)
		if err != nil || !json.Valid(call.Bytes[1]) {
			t.Errorf("%s: %v", call.Bytes[1], err)
		}
		return native.Result{Bytes: output}
	})
	var got T
	if err := InvokeJSON("echo", value, &got); err != nil || !reflect.DeepEqual(got, value) {
		t.Errorf("got %#v, %v, want %#v", got, err, value)
	}
}

func TestAJSONInvocationChangesNothing(t *testing.T) {
	for _, text := range []string{"ada", "10042", `"quoted"`, "", "null", "😀", `\ud800`} {
		assertEchoed(t, text)
	}
	assertEchoed(t, []byte(notUTF8))
	assertEchoed(t, int64(math.MinInt64))
	assertEchoed(t, uint64(math.MaxUint64))
	assertEchoed(t, []float64{0.1, math.MaxFloat64, math.SmallestNonzeroFloat64})
	assertEchoed(t, map[string]any{"id": json.Number("1234567890123456789")})
}

func TestExactDecodingRejectsWhatItWouldChange(t *testing.T) {
	for _, data := range []string{"", "ada", "10042", `"a" "b"`, `"a"]`, "\"\xff\"", `"\ud83d"`, `"\ude00a"`, `"\ud83d\n"`} {
		if decodeJSON([]byte(data), new(string)) == nil {
			t.Errorf("%q was accepted", data)
		}
	}
	var got string
	if err := decodeJSON([]byte(` "\ud83d\ude00"`+"\n"), &got); err != nil || got != "😀" {
		t.Errorf("got %q, %v", got, err)
	}
}

func TestAnEventHasTheExactBytes(t *testing.T) {
	for fields, want := range map[string]string{
		`"data":"\b*"`:                      "\x08\x2a",
		`"data":""`:                         "",
		`"data":null`:                       "null",
		`"data":1234567890123456789`:        "1234567890123456789",
		`"data":{"b": 1.0, "data":"}"}`:     `{"b": 1.0, "data":"}"}`,
		`"data":"a","data_text":"\"a\""`:    `"a"`,
		`"data": 1 ,"data_text":" 1 "`:      " 1 ",
		`"data":null,"data_base64":"AP8=" `: "\x00\xff",
	} {
		envelope := []byte(`{"topic":"t",` + fields + `,"namespace":"n","Other":7}`)
		var plain Event[any]
		var pointer *Event[json.RawMessage]
		var outer struct {
			Event[any]
			Other int
		}
		if err := errors.Join(decode(envelope, &plain), decodeJSON(envelope, &pointer), ParseJSON(envelope, &outer)); err != nil {
			t.Fatal(err)
		}
		if string(plain.Bytes) != want || string(pointer.Bytes) != want || string(outer.Bytes) != want || outer.Other != 7 {
			t.Errorf("%s: got %q, %q and %+v", fields, plain.Bytes, pointer.Bytes, outer)
		}
	}
}

func TestOtherInputLeavesAnEmbeddedEventAlone(t *testing.T) {
	type Inner struct {
		Other int
		Event[any]
	}
	var input struct{ *Inner }
	if err := decode([]byte(`{"do":"it"}`), &input); err != nil || input.Inner != nil {
		t.Errorf("got %+v, %v", input, err)
	}
}

func TestARealThatOverflowsAFloat32IsAnError(t *testing.T) {
	var got float32
	if err := fill(&got, []byte(`[{"a":1e300}]`)); err == nil {
		t.Errorf("got %v", got)
	}
}

func TestAnErrorInsideAValueIsNotSentAsAnEmptyObject(t *testing.T) {
	if _, err := encodeJSON(map[string]any{"err": errors.New("boom")}); err == nil {
		t.Error("the error's text was lost")
	}
	if _, err := encodeJSON(map[string]any{"err": error(nil), "empty": struct{}{}}); err != nil {
		t.Error(err)
	}
}
