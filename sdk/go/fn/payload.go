package fn

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"reflect"
	"strconv"
	"unicode/utf8"
)

// encoded serializes a payload: a []byte or a string as is, other types as JSON.
func encoded(value any) ([]byte, error) {
	if data, ok := asBytes(value); ok {
		return data, nil
	}
	return encodeJSON(value)
}

func asBytes(value any) ([]byte, bool) {
	switch value := value.(type) {
	case []byte:
		return value, true
	case string:
		return []byte(value), true
	}
	return nil, false
}

// encodeJSON is the encoder of all calls. It fails where json.Marshal would change a value or lose all of it.
func encodeJSON(value any) ([]byte, error) {
	data, err := json.Marshal(value)
	if err == nil {
		err = checkEncoded(value, data)
	}
	if err != nil {
		return nil, fmt.Errorf("a %T cannot be encoded as JSON: %w", value, err)
	}
	return data, nil
}

// checkEncoded inspects the value only if its JSON shows signs of a loss.
func checkEncoded(value any, data []byte) error {
	if string(data) == "{}" {
		record := reflect.ValueOf(value)
		for record.Kind() == reflect.Ptr || record.Kind() == reflect.Interface {
			record = record.Elem()
		}
		if record.Kind() == reflect.Struct && isOpaque(record.Type(), value) {
			return errors.New("it has no exported field")
		}
	}
	if bytes.Contains(data, []byte("{}")) && contains(reflect.ValueOf(value), isOpaqueError, 0) {
		return errors.New("an error has no exported field; pass its text")
	}
	// Whether the replacement character is escaped depends on the version of Go.
	mayBeReplaced := bytes.Contains(data, []byte(`\ufffd`)) || bytes.Contains(data, []byte("\ufffd"))
	if !utf8.Valid(data) || mayBeReplaced && contains(reflect.ValueOf(value), isInvalidText, 0) {
		return errors.New("a string is not UTF-8; use a []byte for binary data")
	}
	return nil
}

func isInvalidText(value reflect.Value) bool {
	return value.Kind() == reflect.String && !utf8.ValidString(value.String())
}

func isOpaqueError(value reflect.Value) bool {
	if !value.CanInterface() {
		return false
	}
	cause, isError := value.Interface().(error)
	if !isError {
		return false
	}
	data, _ := json.Marshal(cause)
	return string(data) == "{}"
}

// contains searches the parts that encoding/json takes from a value.
func contains(value reflect.Value, matches func(reflect.Value) bool, depth int) bool {
	// A field that JSON omits because of its name may hold a cycle.
	const maxDepth = 1000
	if !value.IsValid() || depth > maxDepth || encodesItself(value) {
		return false
	}
	if matches(value) {
		return true
	}
	switch value.Kind() {
	case reflect.Ptr, reflect.Interface:
		return contains(value.Elem(), matches, depth+1)
	case reflect.Slice, reflect.Array:
		for i := 0; i < value.Len() && value.Type().Elem().Kind() != reflect.Uint8; i++ {
			if contains(value.Index(i), matches, depth+1) {
				return true
			}
		}
	case reflect.Map:
		for entries := value.MapRange(); entries.Next(); {
			if contains(entries.Key(), matches, depth+1) || contains(entries.Value(), matches, depth+1) {
				return true
			}
		}
	case reflect.Struct:
		for i := 0; i < value.NumField(); i++ {
			field := value.Type().Field(i)
			isEncoded := (field.IsExported() || field.Anonymous) && field.Tag.Get("json") != "-"
			if isEncoded && contains(value.Field(i), matches, depth+1) {
				return true
			}
		}
	}
	return false
}

func encodesItself(value reflect.Value) bool {
	if value.Kind() != reflect.Ptr && value.CanAddr() {
		value = value.Addr()
	}
	return value.CanInterface() && isMarshaler(value.Interface())
}

// decode is the inverse of encoded: a *[]byte or a *string gets the raw bytes, other types are decoded from JSON.
func decode(data []byte, into any) error {
	switch into := into.(type) {
	case *[]byte:
		*into = data
		return nil
	case *string:
		*into = string(data)
		return nil
	}
	return unmarshal(data, into)
}

// unmarshal is json.Unmarshal that also completes an Event.
func unmarshal(data []byte, into any) error {
	if err := json.Unmarshal(data, into); err != nil {
		return err
	}
	return completeEvent(data, into)
}

// decodeJSON is the inverse of encodeJSON. Unlike unmarshal, it rounds no number in an `any`, and replaces no text.
func decodeJSON(data []byte, into any) error {
	if !utf8.Valid(data) {
		return errors.New("it is not UTF-8")
	}
	if hasLoneSurrogate(data) {
		return errors.New("a string has half of a UTF-16 surrogate pair")
	}
	decoder := json.NewDecoder(bytes.NewReader(data))
	decoder.UseNumber()
	if err := decoder.Decode(into); err == io.EOF {
		return errors.New("it is empty")
	} else if err != nil {
		return err
	}
	if len(bytes.Trim(data[decoder.InputOffset():], " \t\r\n")) > 0 {
		return errors.New("more data follows the JSON value")
	}
	return completeEvent(data, into)
}

// hasLoneSurrogate finds what JavaScript writes for a string that was cut inside an emoji.
func hasLoneSurrogate(data []byte) bool {
	expectsLow := false
	for i := 0; i < len(data); i++ {
		var unit uint64
		if data[i] == '\\' {
			i++
			if i+4 < len(data) && data[i] == 'u' {
				unit, _ = strconv.ParseUint(view(data[i+1:i+5]), 16, 16)
				i += 4
			}
		}
		if isLow := unit&0xfc00 == 0xdc00; isLow != expectsLow {
			return true
		}
		expectsLow = unit&0xfc00 == 0xd800
	}
	return false
}
