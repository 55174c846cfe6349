package fn

import (
	"encoding"
	"encoding/json"
	"os"
	"reflect"
	"time"
)

// prepare warms the type cache of encoding/json, which is slow to fill. The platform takes its snapshot when the input
// is first read, so invocations start with a warm cache. Without a snapshot, prepare does nothing.
func prepare[T any]() {
	if os.Getenv("ORAMA_SNAPSHOT") == "" {
		return
	}
	prepareType[T]()
}

func prepareType[T any]() {
	var value T
	switch any(&value).(type) {
	case *[]byte, *string: // These types bypass encoding/json.
		return
	}
	if !withElements(reflect.ValueOf(&value).Elem(), map[reflect.Type]bool{}) {
		return
	}
	if text, err := json.Marshal(value); err == nil {
		var decoded T
		_ = json.Unmarshal(text, &decoded)
	}
}

// withElements puts one element into each slice, map and pointer, since encoding/json inspects an element type only
// when there is an element. A type that was seen before stays empty. It returns false for a type with its own JSON
// methods, which do not expect to be called now.
func withElements(value reflect.Value, seen map[reflect.Type]bool) bool {
	valueType := value.Type()
	if !value.CanSet() || seen[valueType] {
		return true
	}
	switch value.Addr().Interface().(type) {
	case *time.Time, *json.RawMessage, *json.Number:
		return true
	case json.Marshaler, json.Unmarshaler, encoding.TextMarshaler, encoding.TextUnmarshaler:
		return false
	}
	switch value.Kind() {
	case reflect.Struct:
		seen[valueType] = true
		for i := 0; i < valueType.NumField(); i++ {
			if valueType.Field(i).Tag.Get("json") != "-" && !withElements(value.Field(i), seen) {
				return false
			}
		}
	case reflect.Interface:
		if valueType.NumMethod() == 0 {
			value.Set(reflect.ValueOf(map[string]any{"": []any{"", 0.5, true}}))
		}
	case reflect.Ptr, reflect.Slice, reflect.Map:
		seen[valueType] = true
		element := reflect.New(valueType.Elem()).Elem()
		if !withElements(element, seen) {
			return false
		}
		switch value.Kind() {
		case reflect.Ptr:
			value.Set(element.Addr())
		case reflect.Slice:
			value.Set(reflect.Append(value, element))
		default:
			key := reflect.New(valueType.Key()).Elem()
			if !withElements(key, seen) {
				return false
			}
			value.Set(reflect.MakeMap(valueType))
			value.SetMapIndex(key, element)
		}
	}
	return true
}
