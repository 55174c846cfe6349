package fn

import (
	"encoding/json"
	"fmt"
	"reflect"
	"strconv"
	"strings"
	"testing"
	"time"
)

// value returns JSON that the platform could write for a column.
func (s samples) value() string {
	switch s.Intn(6) {
	case 0:
		return strconv.FormatInt(s.integer(), 10)
	case 1:
		return fmt.Sprintf("%d.%0*d", s.integer()>>s.Intn(40), s.Intn(8), s.Intn(1000))
	case 2:
		return string(s.written(strings.Repeat("plain", s.Intn(5)) + s.text()))
	}
	values := strings.Fields(`null 0 1 2 -1 1.0 0.0 -0.0 1e21 1e999 -1e999 2147483648 999999999999999 0.1234567890123 {"blob":"AP8="}`)
	return values[s.Intn(len(values))]
}

func TestShortcutsGiveWhatTheGeneralConversionGives(t *testing.T) {
	for s, n := seeded(), 0; n < 5000; n++ {
		value := s.value()
		for _, example := range []any{"", 0, int32(0), int64(0), 0.0, false, new(string), new(int)} {
			got, want := reflect.New(reflect.TypeOf(example)), reflect.New(reflect.TypeOf(example))
			err := fill(got.Interface(), []byte(`[{"a":`+value+`}]`))
			general := rowReader{jsonReader: jsonReader{data: []byte(value + "}")}}
			wantErr := set(want.Elem(), general.value())
			// Printing tells the two zeros apart.
			isSame := reflect.DeepEqual(got.Interface(), want.Interface()) && (example != 0.0 || fmt.Sprint(got.Elem()) == fmt.Sprint(want.Elem()))
			if !isSame || (err == nil) != (wantErr == nil) {
				t.Fatalf("%s into %T: got %v, %v, want %v, %v", value, example, got.Elem(), err, want.Elem(), wantErr)
			}
		}
	}
}

func TestACursorReadsAndAssignsExactValues(t *testing.T) {
	for s, n := seeded(), 0; n < 5000; n++ {
		value := s.value()
		cursor, _ := (&reply{Types: []string{""}, Rows: []byte("[[" + value + "]]")}).cursor("", "")
		general := rowReader{jsonReader: jsonReader{data: []byte(value + "]")}}
		want := plain(general.value())
		if err := cursor.Next(); err != nil || fmt.Sprintf("%T %[1]v", cursor.Value(0)) != fmt.Sprintf("%T %[1]v", want) {
			t.Fatalf("%s: got %v, %v", value, cursor.Value(0), err)
		}
		for _, pointer := range []any{new(int64), new(float64), new(string)} {
			variable := reflect.ValueOf(pointer).Elem()
			fits := reflect.TypeOf(want) == variable.Type()
			if cursor.Assign(0, pointer) != fits || fits && variable.Interface() != want {
				t.Fatalf("%s into %T: got %v", value, pointer, variable)
			}
		}
	}
}

func TestRowsOfAnotherWidthAreAnError(t *testing.T) {
	for _, rows := range []string{`[[1]]`, `[[1,2,3]]`, `[[1,2],[3`, `[[1,x]]`} {
		cursor, _ := (&reply{Types: []string{"", ""}, Rows: []byte(rows)}).cursor("", "")
		if table, err := cursor.table(); err == nil {
			t.Errorf("%s: got %v", rows, table)
		}
	}
}

func TestFieldsAfterSizedRowsAreRead(t *testing.T) {
	rows := `[{"a":"]}"},{"a":"x"}]`
	response, err := parseReply("", []byte(fmt.Sprintf(`{"rows_count":2,"rows_bytes":%d,"rows":%s,"rows_affected":7}`, len(rows), rows)))
	var got []string
	if err != nil || response.into(&got) != nil || response.RowsAffected != 7 || !reflect.DeepEqual(got, []string{"]}", "x"}) {
		t.Errorf("got %+v, %q, %v", response, got, err)
	}
}

func TestEscapesAreReadAsByEncodingJSON(t *testing.T) {
	for _, quoted := range []string{`"\ud83d"`, `"\ud83dx"`, `"\ude00\ud83d\u0041"`, `"\b\f\n\r\t\/\u00E9"`} {
		var want string
		in := jsonReader{data: []byte(quoted)}
		if err := json.Unmarshal([]byte(quoted), &want); err != nil || in.text() != want || in.broken {
			t.Errorf("%s is not %q", quoted, want)
		}
	}
	for _, invalid := range []string{`"\u12"`, `"\x"`, `"a\"`, `"a\`} {
		if in := (jsonReader{data: []byte(invalid)}); in.text() != "" || !in.broken {
			t.Errorf("accepted %s", invalid)
		}
	}
}

func TestAStoredTimeIsReadBack(t *testing.T) {
	for s, n := seeded(), 0; n < 1000; n++ {
		want := time.Unix(s.Int63n(1<<36), s.Int63n(1e9)*s.Int63n(2)).UTC()
		if got, err := parseTextTime(want.Format(sqlTime)); got != want {
			t.Fatalf("got %v, %v, want %v", got, err, want)
		}
	}
}
