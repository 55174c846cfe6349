package fn

import (
	"database/sql/driver"
	"encoding"
	"encoding/base64"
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

// arguments encodes a statement's arguments as a JSON array, or as nothing if there are none.
func arguments(args []any) (string, error) {
	if len(args) == 0 {
		return "", nil
	}
	out, err := appendArguments(make([]byte, 0, 32), args)
	return view(out), err
}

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
		out = append(out, `{"blob":"`...)
		out = append(out, base64.StdEncoding.EncodeToString(value.Bytes())...)
		return append(out, `"}`...), nil
	case reflect.Struct:
		// Importing database/sql for this check would enlarge every module.
		if value.Type().String() == "sql.NamedArg" {
			return nil, errors.New("named arguments are not supported; pass the values in order")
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

// scan passes a value to a scanner. If the scanner rejects it or panics, a BLOB is retried as text, and a string as a
// time and then as bytes.
func scan(into scanner, value any) error {
	attempts := scanAttempts{into: into}
	switch value := value.(type) {
	case blob:
		bytes, err := base64.StdEncoding.DecodeString(string(value))
		if err != nil {
			return err
		}
		// The method may have been written for the base64 text that a string gets.
		if attempts.accepts(bytes) || attempts.accepts(string(value)) {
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

// set puts a value of a row into a variable. The value is nil, a json.Number, a string or a blob.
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
	if encoded, isBlob := value.(blob); isBlob && target.Kind() != reflect.Ptr {
		value = string(encoded)
	}
	number, isNumber := value.(json.Number)
	text, isText := value.(string)
	mismatch := func() error {
		if isNumber {
			return fmt.Errorf("%s does not fit into %s", number, target.Type())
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
			text = number.String()
		}
		target.SetString(text)
		return nil
	case reflect.Bool:
		if number != "0" && number != "1" {
			return mismatch()
		}
		target.SetBool(number == "1")
		return nil
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		integer, err := strconv.ParseInt(number.String(), 10, 64)
		if err != nil || target.OverflowInt(integer) {
			return mismatch()
		}
		target.SetInt(integer)
		return nil
	case reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		integer, err := strconv.ParseUint(number.String(), 10, 64)
		if err != nil || target.OverflowUint(integer) {
			return mismatch()
		}
		target.SetUint(integer)
		return nil
	case reflect.Float32, reflect.Float64:
		// Infinities are returned as strings.
		real, err := strconv.ParseFloat(number.String()+text, 64)
		overflows := target.Kind() == reflect.Float32 && !math.IsInf(real, 0) && math.IsInf(float64(float32(real)), 0)
		if err != nil || overflows || isText && !math.IsInf(real, 0) {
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
		text = number.String()
	} else if !isText {
		return mismatch()
	}
	if target.Kind() == reflect.Slice && target.Type().Elem().Kind() == reflect.Uint8 {
		bytes, err := base64.StdEncoding.DecodeString(text)
		if err != nil {
			return fmt.Errorf("a text does not fit into %s, which takes a BLOB", target.Type())
		}
		target.SetBytes(bytes)
		return nil
	}
	// Unmarshal would merge the column into what an earlier row has left.
	target.Set(reflect.Zero(target.Type()))
	if err := json.Unmarshal([]byte(text), target.Addr().Interface()); err != nil {
		return fmt.Errorf("the text does not fit into %s as JSON: %w", target.Type(), err)
	}
	return nil
}

// plain converts a json.Number to an int64 or a float64, for storing in an `any`.
func plain(value any) any {
	if encoded, isBlob := value.(blob); isBlob {
		return string(encoded)
	}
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

// parseTime parses the time formats of SQLite, and integers as Unix seconds.
func parseTime(value any) (time.Time, error) {
	if number, isNumber := value.(json.Number); isNumber {
		seconds, err := number.Int64()
		if err != nil {
			return time.Time{}, fmt.Errorf("%s is not an integer Unix timestamp", number)
		}
		return time.Unix(seconds, 0).UTC(), nil
	}
	text, _ := value.(string)
	text = strings.Replace(text, "T", " ", 1)
	for _, layout := range []string{"2006-01-02 15:04:05", "2006-01-02 15:04:05Z07:00", "2006-01-02 15:04", "2006-01-02"} {
		if at, err := time.Parse(layout, text); err == nil {
			return at, nil
		}
	}
	return time.Time{}, errors.New("the text is not a timestamp such as 2006-01-02 15:04:05")
}
