package fn

import (
	"database/sql"
	"encoding/json"
	"errors"
	"math"
	"math/big"
	"reflect"
	"runtime"
	"strings"
	"testing"
	"time"
)

func TestArgumentsKeepTheirTypes(t *testing.T) {
	type status string
	seven, at := 7, time.Date(2026, 2, 3, 4, 5, 6, 500_000_000, time.FixedZone("", 3600))
	for _, c := range []struct {
		arg  any
		want string
	}{
		{nil, `null`}, {(*int)(nil), `null`}, {[]byte(nil), `null`}, {&seven, `7`},
		{true, `true`}, {int64(math.MaxInt64), `9223372036854775807`}, {uint8(3), `3`},
		{3.0, `3.0`}, {0.1, `0.1`}, {float32(0.1), `0.1`}, {1e300, `1e+300`}, {-1e-7, `-1e-07`},
		{"a \"b\" č", `"a \"b\" č"`}, {status("new"), `"new"`},
		{[]byte{0, 255}, `{"blob":"AP8="}`}, {[]byte{}, `{"blob":""}`},
		{big.NewInt(4999), `"4999"`}, {*big.NewInt(4999), `"4999"`},
		{at, `"2026-02-03 03:05:06.5"`},
		{[]string{"x"}, `"[\"x\"]"`}, {map[string]int{"n": 1}, `"{\"n\":1}"`}, {json.RawMessage(`[1]`), `"[1]"`},
	} {
		if got, err := arguments([]any{c.arg}); err != nil || got != "["+c.want+"]" {
			t.Errorf("%#v: got %s, %v, want %s", c.arg, got, err, c.want)
		}
	}
	for want, bad := range map[string]any{
		"overflows an INTEGER": uint64(math.MaxUint64), "NaN": math.NaN(), "+Inf": math.Inf(1),
		"not UTF-8": "\xff", "func()": func() {},
	} {
		if _, err := arguments([]any{1, bad}); err == nil || !strings.Contains(err.Error(), want) ||
			!strings.HasPrefix(err.Error(), "args[1]: ") {
			t.Errorf("%s: %v", want, err)
		}
	}
}

type base struct{ ID int64 }

type row struct {
	base
	UserName string
	Age      *int8
	Score    float64
	Active   bool
	Picture  []byte
	At       time.Time
	Tags     []string
	Other    any
	Kept     string `json:"renamed,omitempty"`
	hidden   int
}

const rows = `[{"id":9007199254740993,"user_name":"Ada","age":null,"score":1000,"active":1,"picture":{"blob":"AP8="},
	"at":"2026-02-03 04:05:06","tags":"[\"a\",\"b\"]","other":9007199254740993,"renamed":"é","hidden":3,"unknown":4},
	{"id":-1,"user_name":null,"age":12,"score":0.5,"active":0,"picture":null,"at":1700000000,"tags":null,"other":null,"renamed":5}]`

func TestRowsAreDecodedIntoStructs(t *testing.T) {
	var got []row
	if err := fill(&got, []byte(rows)); err != nil {
		t.Fatal(err)
	}
	age := int8(12)
	want := []row{
		{
			base: base{9007199254740993}, UserName: "Ada", Score: 1000, Active: true, Picture: []byte{0, 255},
			At: time.Date(2026, 2, 3, 4, 5, 6, 0, time.UTC), Tags: []string{"a", "b"},
			Other: int64(9007199254740993), Kept: "é",
		},
		{base: base{-1}, Age: &age, Score: 0.5, At: time.Unix(1700000000, 0).UTC(), Kept: "5"},
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got  %+v\nwant %+v", got, want)
	}
	var pointers []*row
	if err := fill(&pointers, []byte(rows)); err != nil || len(pointers) != 2 || !reflect.DeepEqual(*pointers[1], want[1]) {
		t.Errorf("got %+v, %v", pointers, err)
	}
}

func TestRowsAreDecodedIntoScalarsAndMaps(t *testing.T) {
	var one row
	if err := fill(&one, []byte(rows)); err != nil || one.UserName != "Ada" {
		t.Errorf("got %+v, %v", one, err)
	}
	var count int
	if err := fill(&count, []byte(`[{"count(*)":3}]`)); err != nil || count != 3 {
		t.Errorf("got %d, %v", count, err)
	}
	var names []string
	if err := fill(&names, []byte(`[{"name":"a"},{"name":"b"}]`)); err != nil || strings.Join(names, " ") != "a b" {
		t.Errorf("got %q, %v", names, err)
	}
	var blob []byte
	if err := fill(&blob, []byte(`[{"b":{"blob":"AP8="}}]`)); err != nil || string(blob) != "\x00\xff" {
		t.Errorf("got %q, %v", blob, err)
	}
	var maps []map[string]any
	want := []map[string]any{{"a": int64(1), "b": 0.5, "c": "x", "d": nil}}
	if err := fill(&maps, []byte(`[{"a":1,"b":0.5,"c":"x","d":null}]`)); err != nil || !reflect.DeepEqual(maps, want) {
		t.Errorf("got %v, %v", maps, err)
	}
	if err := fill(&maps, []byte(`[]`)); err != nil || maps == nil || len(maps) != 0 {
		t.Errorf("want an empty list for zero rows: %v, %v", maps, err)
	}
	if err := fill(&one, []byte(`[]`)); err != ErrNoRows {
		t.Errorf("got %v", err)
	}
}

// tags is a scanner that accepts only bytes, as many application types do.
type tags []string

func (t *tags) Scan(src any) error {
	switch src := src.(type) {
	case nil:
		*t = tags{"none"}
		return nil
	case []byte:
		*t = strings.Split(string(src), " ")
		return nil
	}
	return errors.New("tags: not bytes")
}

func TestScannersReceiveColumnValues(t *testing.T) {
	type user struct {
		Name  sql.NullString
		Age   sql.NullInt64
		Score sql.NullFloat64
		On    sql.NullBool
		Seen  sql.NullTime
		Nick  *sql.NullString
		Tags  tags
	}
	var users []user
	err := fill(&users, []byte(`[{"name":"Ada","age":36,"score":2,"on":1,"seen":"2026-02-03 04:05:06","nick":"a","tags":"x y"},
		{"name":null,"age":null,"score":null,"on":null,"seen":null,"nick":null,"tags":null}]`))
	at := time.Date(2026, 2, 3, 4, 5, 6, 0, time.UTC)
	want := []user{
		{
			sql.NullString{String: "Ada", Valid: true}, sql.NullInt64{Int64: 36, Valid: true},
			sql.NullFloat64{Float64: 2, Valid: true}, sql.NullBool{Bool: true, Valid: true},
			sql.NullTime{Time: at, Valid: true}, &sql.NullString{String: "a", Valid: true}, tags{"x", "y"},
		},
		{Tags: tags{"none"}},
	}
	if err != nil || !reflect.DeepEqual(users, want) {
		t.Errorf("got  %+v, %v\nwant %+v", users, err, want)
	}
	var names []sql.NullString
	if err := fill(&names, []byte(`[{"a":"x"},{"a":null}]`)); err != nil || !names[0].Valid || names[1].Valid {
		t.Errorf("got %+v, %v", names, err)
	}
	var one tags
	if err := fill(&one, []byte(`[{"a":"x y"}]`)); err != nil || len(one) != 2 {
		t.Errorf("got %q, %v", one, err)
	}
	if err := fill(&names, []byte(`[{"a":1}]`)); err != nil || names[0].String != "1" {
		t.Errorf("got %+v, %v", names, err)
	}
	var number struct{ A sql.NullInt64 }
	if err := fill(&number, []byte(`[{"a":"ten"}]`)); err == nil || !strings.Contains(err.Error(), "column a: ") {
		t.Errorf("got %v", err)
	}
	args := []any{sql.NullString{String: "x", Valid: true}, sql.NullString{}, &sql.NullInt64{Int64: 7, Valid: true}}
	if got, err := arguments(args); err != nil || got != `["x",null,7]` {
		t.Errorf("got %s, %v", got, err)
	}
}

func TestConversionErrorNamesTheColumn(t *testing.T) {
	var small struct {
		Age     int8
		Active  bool
		Picture []byte
		At      time.Time
		Tags    []string
		Size    uint16
	}
	for rows, want := range map[string]string{
		`[{"age":300}]`:   "column age: 300 does not fit into int8",
		`[{"age":1.5}]`:   "column age: 1.5 does not fit into int8",
		`[{"age":"ten"}]`: "column age: a text does not fit into int8",
		`[{"active":2}]`:  "column active: 2 does not fit into bool",
		`[{"size":-1}]`:   "column size: -1 does not fit into uint16",
		`[{"picture":7}]`: "7 does not fit into []uint8",
		`[{"at":"soon"}]`: "not a timestamp such as",
		`[{"tags":"{}"}]`: "column tags: the text does not fit into []string as JSON",
	} {
		if err := fill(&small, []byte(rows)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %s", rows, err, want)
		}
	}
	var count int
	if err := fill(&count, []byte(`[{"a":1,"b":2}]`)); err == nil || !strings.Contains(err.Error(), "column b: int takes one column") {
		t.Errorf("got %v", err)
	}
	if fill(small, []byte(`[]`)) == nil || fill(nil, []byte(`[]`)) == nil {
		t.Error("a non-pointer destination was accepted")
	}
}

func TestTimesRoundTrip(t *testing.T) {
	at := time.Date(2026, 12, 31, 23, 59, 59, 123456789, time.UTC)
	for _, text := range []string{
		at.Format(sqlTime), "2026-12-31T23:59:59.123456789Z", "2027-01-01 00:59:59.123456789+01:00",
		at.String(), "2027-01-01 00:59:59.123456789 +0100 CET m=+0.001",
	} {
		if got, err := parseTime(text); err != nil || !got.Equal(at) {
			t.Errorf("%s: got %v, %v", text, got, err)
		}
	}
	if got, err := parseTime(json.Number("1798761599123")); err != nil || !got.Equal(at.Truncate(time.Millisecond)) {
		t.Errorf("got %v, %v", got, err)
	}
	if got, err := parseTime(json.Number("1798761599123456")); err == nil {
		t.Errorf("microseconds gave %v", got)
	}
	if got, err := parseTime("2026-12-31"); err != nil || got.Day() != 31 {
		t.Errorf("got %v, %v", got, err)
	}
}

type scannedRights map[string]bool

func (r *scannedRights) Scan(src any) error { return json.Unmarshal([]byte(src.(string)), r) }

func TestAColumnReplacesItsField(t *testing.T) {
	var user struct {
		Rights  map[string]bool
		Scanned scannedRights
		Profile struct{ Admin bool }
		Teams   []struct{ Admin bool }
	}
	const row = `[{"rights":"X","scanned":"X","profile":"X","teams":"[X]"}]`
	for _, value := range []string{`{\"admin\":true}`, `{}`} {
		if err := fill(&user, []byte(strings.ReplaceAll(row, "X", value))); err != nil {
			t.Fatal(err)
		}
		for _, got := range []bool{user.Rights["admin"], user.Scanned["admin"], user.Profile.Admin, user.Teams[0].Admin} {
			if got != (value != "{}") {
				t.Errorf("%s: got %+v", value, user)
			}
		}
	}
}

func TestNamedArgumentsAreRejected(t *testing.T) {
	if got, err := arguments([]any{sql.Named("id", 1)}); err == nil {
		t.Errorf("got %s", got)
	}
}

func TestColumnsMatchTagsAndFieldNames(t *testing.T) {
	type base struct{ ID int }
	type order struct {
		base
		ID         int
		TotalCents int `json:"total"`
		Buyer      int `db:"user_id"`
		Count      int `json:"pieces"`
		Lines      int `json:"count"`
		Secret     int `json:"hidden" db:"-"`
	}
	var got order
	err := fill(&got, []byte(`[{"id":1,"total_cents":2,"user_id":3,"count":4,"secret":5}]`))
	if err != nil || got != (order{ID: 1, TotalCents: 2, Buyer: 3, Lines: 4}) {
		t.Errorf("got %+v, %v", got, err)
	}
}

func TestAFieldTakesOnlyItsBestColumn(t *testing.T) {
	type user struct {
		Email  string          `json:"masked_email"`
		Author struct{ N int } `json:"profile"`
		Name   string          `json:"name" db:"login"`
		Hash   string          `json:"hint" db:"-"`
	}
	const best = `"masked_email":"a***","profile":"{\"N\":1}","name":"Ada"`
	const others = `"email":"ada@example.com","author":7,"login":"ada1","hash":"secret"`
	want := user{Email: "a***", Author: struct{ N int }{1}, Name: "Ada"}
	for _, row := range []string{best + "," + others, others + "," + best} {
		var got []user
		if err := fill(&got, []byte("[{"+row+"},{"+row+"}]")); err != nil || got[0] != want || got[1] != want {
			t.Errorf("got %+v, %v", got, err)
		}
	}
	// This query reuses the cached layout of the previous one.
	var got user
	if err := fill(&got, []byte(`[{"email":"only"}]`)); err != nil || got.Email != "only" {
		t.Errorf("got %+v, %v", got, err)
	}
}

func TestStructsEmbeddedByPointerAreFilledAndNotShared(t *testing.T) {
	type Owner struct {
		*Owner
		Name string
	}
	var row struct{ *Owner }
	fill(&row, []byte(`[{"name":"Ada","unknown":1}]`))
	first := row
	if err := fill(&row, []byte(`[{"name":"Bob"}]`)); err != nil || first.Name != "Ada" || row.Name != "Bob" {
		t.Errorf("got %v and %v, %v", first.Owner, row.Owner, err)
	}
}

func TestTextAndBlobsKeepTheirBytes(t *testing.T) {
	type row struct {
		Bytes []byte
		Text  string
		Any   any
	}
	var got []row
	err := fill(&got, []byte(`[{"bytes":"deadbeef","text":{"blob":"AP8="},"any":{"blob":"AP8="}},{"any":"AP8="}]`))
	want := []row{{[]byte("deadbeef"), "\x00\xff", []byte{0, 255}}, {Any: "AP8="}}
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %q, %v", got, err)
	}
}

func TestAMapIsNoListOfNamedArguments(t *testing.T) {
	for _, arg := range []any{map[string]any{"1": 1}, map[string]string{"id": "4"}, &struct{ ID int }{4}} {
		for sql, isRejected := range map[string]bool{
			"SELECT 'why?', :id": true, "SELECT $1, ':id', a$b /* @id */ -- :id": false,
		} {
			if _, err := oneOperation("", sql, []any{arg}, writes); (err != nil) != isRejected {
				t.Errorf("%s with %v: got %v", sql, arg, err)
			}
		}
	}
	if _, err := oneOperation("", "SELECT :body", []any{`{"id":4}`}, writes); err != nil {
		t.Error(err)
	}
}

func TestAnErrorIsNoArgumentAndABigIntegerIsReadBack(t *testing.T) {
	if got, err := arguments([]any{ErrNoRows}); err == nil {
		t.Errorf("got %s", got)
	}
	var row struct{ Cents *big.Int }
	if err := fill(&row, []byte(`[{"cents":4999}]`)); err != nil || row.Cents.Int64() != 4999 {
		t.Errorf("got %v, %v", row, err)
	}
}

type scannedSet map[string]bool

func (s scannedSet) Scan(value any) error {
	s[value.(string)] = true
	return nil
}

func TestAScannerCanWriteIntoItsMap(t *testing.T) {
	got := scannedSet{"old": true}
	if err := fill(&got, []byte(`[{"tag":"new"}]`)); err != nil || !reflect.DeepEqual(got, scannedSet{"new": true}) {
		t.Errorf("got %v, %v", got, err)
	}
}

// asserted is a scanner that panics for any other type than T, and rejects the value "bad".
type asserted[T any] struct{ value T }

func (a *asserted[T]) Scan(src any) error {
	a.value = src.(T)
	if src == "bad" {
		return errors.New("a bad value")
	}
	return nil
}

func TestAScannerThatPanicsGetsTheValueInAnotherForm(t *testing.T) {
	var row struct {
		Text  asserted[string]
		Bytes asserted[[]byte]
		At    asserted[time.Time]
	}
	err := fill(&row, []byte(`[{"text":{"blob":"AP8="},"bytes":"ab","at":"2026-02-03"}]`))
	if err != nil || row.Text.value != "\x00\xff" || string(row.Bytes.value) != "ab" || row.At.value.Day() != 3 {
		t.Errorf("got %+v, %v", row, err)
	}
	for _, rows := range []string{`[{"text":"bad"}]`, `[{"text":{"blob":"YmFk"}}]`} {
		if err := fill(&row, []byte(rows)); err == nil || !strings.Contains(err.Error(), "a bad value") {
			t.Errorf("%s: got %v", rows, err)
		}
	}
	defer func() {
		if _, isAssertion := recover().(*runtime.TypeAssertionError); !isAssertion {
			t.Error("a scanner that takes no form of the value must still panic")
		}
	}()
	fill(&row, []byte(`[{"at":"never"}]`))
}

func arguments(args []any) (string, error) {
	out, err := appendArguments(nil, args)
	return string(out), err
}

func fill(into any, rows []byte) error { return fillRows(into, rows, 0) }
