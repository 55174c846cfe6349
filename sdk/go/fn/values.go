package fn

import (
	"database/sql/driver"
	"encoding"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"reflect"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"
)

// sqlTime is how times are stored: as CURRENT_TIMESTAMP writes them, in UTC, with a fraction if there
// is one. So they can be compared with each other, and by SQLite's functions.
const sqlTime = "2006-01-02 15:04:05.999999999"

var errNamedArguments = errors.New("named arguments are not supported; pass the values in order, or write ? for a JSON value")

func appendArguments(out []byte, args []any) (_ []byte, err error) {
	out = append(out, '[')
	for i, arg := range args {
		if out, err = appendArgument(appendComma(out), arg); err != nil {
			return nil, fmt.Errorf("args[%d]: %w", i, err)
		}
	}
	return append(out, ']'), nil
}

func appendArgument(out []byte, arg any) ([]byte, error) {
	switch arg := arg.(type) {
	case nil:
		return append(out, "null"...), nil
	case time.Time:
		return appendText(out, arg.UTC().Format(sqlTime))
	case json.RawMessage:
		return appendText(out, string(arg))
	}
	value := reflect.ValueOf(arg)
	if value.Kind() == reflect.Ptr && value.IsNil() {
		return append(out, "null"...), nil
	}
	if valuer, isValuer := arg.(driver.Valuer); isValuer {
		plain, err := valuer.Value()
		if err != nil {
			return nil, err
		}
		if _, isNested := plain.(driver.Valuer); isNested {
			return nil, fmt.Errorf("the value of a %T cannot be stored", arg)
		}
		return appendArgument(out, plain)
	}
	switch value.Kind() {
	case reflect.Ptr:
		return appendArgument(out, value.Elem().Interface())
	case reflect.Bool:
		return strconv.AppendBool(out, value.Bool()), nil
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		return strconv.AppendInt(out, value.Int(), 10), nil
	case reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		if value.Uint() > math.MaxInt64 {
			return nil, fmt.Errorf("%d overflows an INTEGER", value.Uint())
		}
		return strconv.AppendUint(out, value.Uint(), 10), nil
	case reflect.Float32, reflect.Float64:
		number := strconv.FormatFloat(value.Float(), 'g', -1, value.Type().Bits())
		if strings.ContainsAny(number, "IN") {
			return nil, fmt.Errorf("%s cannot be stored as a number", number)
		}
		if !strings.ContainsAny(number, ".e") {
			number += ".0" // Without a point, it would be stored as an INTEGER.
		}
		return append(out, number...), nil
	case reflect.String:
		return appendText(out, value.String())
	case reflect.Slice:
		if value.Type().Elem().Kind() != reflect.Uint8 {
			break
		}
		if value.IsNil() {
			return append(out, "null"...), nil
		}
		return append(appendBase64(append(out, `{"blob":"`...), value.Bytes()), `"}`...), nil
	case reflect.Struct:
		// Importing database/sql for this check would enlarge every module.
		if value.Type().String() == "sql.NamedArg" {
			return nil, errNamedArguments
		}
		// MarshalJSON may have a pointer receiver, as that of big.Int does.
		pointer := reflect.New(value.Type())
		pointer.Elem().Set(value)
		arg = pointer.Interface()
		if isOpaque(value.Type(), arg) {
			return nil, fmt.Errorf("a %s cannot be stored, because it has no exported field", value.Type())
		}
	case reflect.Map:
	default:
		return nil, fmt.Errorf("a %s cannot be stored", value.Type())
	}
	encoded, err := encodeJSON(arg)
	if err != nil {
		return nil, err
	}
	return appendText(out, string(encoded))
}

// isOpaque reports whether JSON would lose all of a struct, as it does with most errors.
func isOpaque(t reflect.Type, pointer any) bool {
	if isMarshaler(pointer) {
		return false
	}
	for i := 0; i < t.NumField(); i++ {
		if field := t.Field(i); field.IsExported() || field.Anonymous {
			return false
		}
	}
	return t.NumField() > 0
}

func isMarshaler(value any) bool {
	switch value.(type) {
	case json.Marshaler, encoding.TextMarshaler:
		return true
	}
	return false
}

func appendText(out []byte, text string) ([]byte, error) {
	if !utf8.ValidString(text) {
		return nil, errors.New("the text is not UTF-8; store it as a []byte")
	}
	return appendQuoted(out, text), nil
}

// scanner is sql.Scanner, which types such as sql.NullString implement.
type scanner interface {
	Scan(src any) error
}

// scan passes a value to a scanner. If the scanner rejects it or panics, a BLOB is retried as a string, and a string
// as a time and then as bytes.
func scan(into scanner, value any) error {
	attempts := scanAttempts{into: into}
	switch value := value.(type) {
	case []byte:
		if attempts.accepts(value) || attempts.accepts(string(value)) {
			return nil
		}
	case string:
		if attempts.accepts(value) {
			return nil
		}
		if at, err := parseTime(value); err == nil && attempts.accepts(at) || attempts.accepts([]byte(value)) {
			return nil
		}
	default:
		return into.Scan(plain(value))
	}
	if attempts.err == nil {
		panic(attempts.panicked)
	}
	return attempts.err
}

// scanAttempts keeps a scanner's first error and its first panic.
type scanAttempts struct {
	into     scanner
	err      error
	panicked any
}

func (a *scanAttempts) accepts(value any) bool {
	defer func() {
		if cause := recover(); a.panicked == nil {
			a.panicked = cause
		}
	}()
	err := a.into.Scan(value)
	if a.err == nil {
		a.err = err
	}
	return err == nil
}

// set puts a value of a row into a variable. The value is nil, a json.Number, a string or a []byte.
func set(target reflect.Value, value any) error {
	if target.Kind() != reflect.Ptr && target.CanAddr() {
		if into, isScanner := target.Addr().Interface().(scanner); isScanner {
			// Other kinds may hold the scanner's configuration.
			if target.Kind() == reflect.Map && !target.IsNil() {
				target.Set(reflect.MakeMap(target.Type()))
			} else if target.Kind() == reflect.Slice {
				target.Set(reflect.Zero(target.Type()))
			}
			return scan(into, value)
		}
	}
	if value == nil {
		target.Set(reflect.Zero(target.Type()))
		return nil
	}
	takesBytes := target.Kind() == reflect.Slice && target.Type().Elem().Kind() == reflect.Uint8
	number, isNumber := value.(json.Number)
	text, _ := value.(string)
	blob, isBlob := value.([]byte)
	if isBlob && takesBytes {
		target.SetBytes(blob)
		return nil
	}
	if isBlob {
		text = view(blob)
	}
	mismatch := func() error {
		if isNumber {
			return fmt.Errorf("%s does not fit into %s", number, target.Type())
		}
		if isBlob {
			return fmt.Errorf("a BLOB does not fit into %s", target.Type())
		}
		return fmt.Errorf("a text does not fit into %s", target.Type())
	}
	switch target.Kind() {
	case reflect.Ptr:
		pointer := reflect.New(target.Type().Elem())
		if err := set(pointer.Elem(), value); err != nil {
			return err
		}
		target.Set(pointer)
		return nil
	case reflect.Interface:
		target.Set(reflect.ValueOf(plain(value)))
		return nil
	case reflect.String:
		if isNumber {
			text = digits(number)
		}
		target.SetString(text)
		return nil
	case reflect.Bool:
		digit := digits(number)
		if digit != "0" && digit != "1" {
			return mismatch()
		}
		target.SetBool(digit == "1")
		return nil
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		integer, err := strconv.ParseInt(digits(number), 10, 64)
		if err != nil || target.OverflowInt(integer) {
			return mismatch()
		}
		target.SetInt(integer)
		return nil
	case reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		integer, err := strconv.ParseUint(digits(number), 10, 64)
		if err != nil || target.OverflowUint(integer) {
			return mismatch()
		}
		target.SetUint(integer)
		return nil
	case reflect.Float32, reflect.Float64:
		// An infinity is written as a number that is too large, so the error is ignored.
		real, _ := number.Float64()
		overflows := target.Kind() == reflect.Float32 && !math.IsInf(real, 0) && math.IsInf(float64(float32(real)), 0)
		if !isNumber || overflows {
			return mismatch()
		}
		target.SetFloat(real)
		return nil
	}
	switch target := target.Addr().Interface().(type) {
	case *time.Time:
		at, err := parseTime(value)
		if err != nil {
			return err
		}
		*target = at
		return nil
	case *json.RawMessage:
		*target = json.RawMessage(number.String() + text)
		return nil
	}
	// A numeric column turns the JSON of a big.Int into a number.
	if _, decodes := target.Addr().Interface().(json.Unmarshaler); decodes && isNumber && target.Kind() == reflect.Struct {
		text = digits(number)
	} else if isNumber {
		return mismatch()
	}
	if takesBytes {
		target.SetBytes([]byte(text))
		return nil
	}
	// Unmarshal would merge the column into what an earlier row has left.
	target.Set(reflect.Zero(target.Type()))
	if err := json.Unmarshal([]byte(text), target.Addr().Interface()); err != nil {
		return fmt.Errorf("the text does not fit into %s as JSON: %w", target.Type(), err)
	}
	return nil
}

// digits writes a whole REAL like an INTEGER, so that a result of round() or total() fits into an integer.
func digits(number json.Number) string {
	if !strings.ContainsAny(string(number), ".e") {
		return string(number)
	}
	if real, err := number.Float64(); err == nil && real == math.Trunc(real) && math.Abs(real) < 1e21 {
		return strconv.FormatFloat(real, 'f', 0, 64)
	}
	return string(number)
}

// plain converts a json.Number to an int64 or a float64, for storing in an `any`.
func plain(value any) any {
	number, isNumber := value.(json.Number)
	if !isNumber {
		return value
	}
	if integer, err := number.Int64(); err == nil {
		return integer
	}
	real, _ := number.Float64()
	return real
}

// unixTime reads seconds, or milliseconds if the year would otherwise be beyond 9999.
func unixTime(number int64) (time.Time, error) {
	const secondsMax = 253_402_300_799
	if -secondsMax <= number && number <= secondsMax {
		return time.Unix(number, 0).UTC(), nil
	}
	if -secondsMax <= number/1000 && number/1000 <= secondsMax {
		return time.UnixMilli(number).UTC(), nil
	}
	return time.Time{}, fmt.Errorf("%d is no Unix time in seconds or milliseconds", number)
}

var timeLayouts = []string{
	"2006-01-02 15:04:05", "2006-01-02 15:04:05Z07:00", "2006-01-02 15:04", "2006-01-02", "2006-01-02 15:04:05 -0700",
}

// parseTime parses the time formats of SQLite, that of Time.String, and integers as Unix times.
func parseTime(value any) (time.Time, error) {
	if number, isNumber := value.(json.Number); isNumber {
		integer, err := strconv.ParseInt(digits(number), 10, 64)
		if err != nil {
			return time.Time{}, fmt.Errorf("%s is not an integer Unix timestamp", number)
		}
		return unixTime(integer)
	}
	text, _ := value.(string)
	return parseTextTime(text)
}

func parseTextTime(text string) (time.Time, error) {
	// Go parses RFC 3339 several times as fast as any other layout.
	if len(text) >= len(time.DateTime) && text[len(time.DateOnly)] == ' ' {
		if at, err := time.Parse(time.RFC3339, text[:len(time.DateOnly)]+"T"+text[len(time.DateOnly)+1:]+"Z"); err == nil {
			return at, nil
		}
	}
	if strings.Count(text, " ") >= 3 {
		// Time.String ends in the zone's name and the monotonic clock.
		text, _, _ = strings.Cut(text, " m=")
		text = text[:max(strings.LastIndexByte(text, ' '), 0)]
	}
	text = strings.Replace(text, "T", " ", 1)
	for _, layout := range timeLayouts {
		if at, err := time.Parse(layout, text); err == nil {
			return at, nil
		}
	}
	return time.Time{}, errors.New("the text is not a timestamp such as 2006-01-02 15:04:05")
}
