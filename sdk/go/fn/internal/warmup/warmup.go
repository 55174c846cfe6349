// Package warmup fills the caches of encoding/json before the platform takes its snapshot, so that no invocation has to.
// It calls none of the program's code. The CLI also adds this package to programs that have no SDK, so it imports only
// the standard library.
package warmup

import (
	"encoding"
	"encoding/json"
	"reflect"
	"runtime"
	"time"
)

// A type is skipped if it consists of more fields and elements than this, or contains a larger value.
const (
	maxParts = 500
	maxBytes = 4096
)

// Type encodes and decodes a value of the type, unless that could call one of its methods.
func Type(t reflect.Type) {
	// The program may never decode this type, so a failure must not matter.
	defer func() { _ = recover() }()
	check := inspection{seen: map[reflect.Type]bool{}}
	if !check.isPlain(t) {
		return
	}
	value := reflect.New(t)
	addElements(value.Elem(), map[reflect.Type]bool{})
	_, _ = json.Marshal(value.Interface())
	if text, err := json.Marshal(value.Elem().Interface()); err == nil {
		_ = json.Unmarshal(text, reflect.New(t).Interface())
	}
}

type inspection struct {
	seen  map[reflect.Type]bool
	parts int
}

func (in *inspection) isPlain(t reflect.Type) bool {
	in.parts++
	if in.parts > maxParts || t.Size() > maxBytes {
		return false
	}
	if in.seen[t] || isStandard(t) {
		return true
	}
	in.seen[t] = true
	if hasJSONMethod(t) {
		return false
	}
	switch t.Kind() {
	case reflect.Struct:
		for i := 0; i < t.NumField(); i++ {
			field := t.Field(i)
			// Decoding into an unexported pointer panics, and TinyGo cannot recover.
			isHidden := !field.IsExported() && field.Type.Kind() == reflect.Ptr
			if isEncoded(field) && (isHidden || !in.isPlain(field.Type)) {
				return false
			}
		}
	case reflect.Map:
		return in.isPlain(t.Key()) && in.isPlain(t.Elem())
	case reflect.Ptr, reflect.Slice, reflect.Array:
		return in.isPlain(t.Elem())
	}
	return true
}

// isStandard reports whether the type has JSON methods that are known to be harmless.
func isStandard(t reflect.Type) bool {
	return t == reflect.TypeOf(time.Time{}) || t == reflect.TypeOf(json.RawMessage{}) || t == reflect.TypeOf(json.Number(""))
}

func isEncoded(field reflect.StructField) bool {
	return (field.IsExported() || field.Anonymous) && field.Tag.Get("json") != "-"
}

func hasJSONMethod(t reflect.Type) bool {
	pointer := reflect.New(t)
	switch pointer.Interface().(type) {
	case json.Marshaler, json.Unmarshaler, encoding.TextMarshaler, encoding.TextUnmarshaler,
		interface{ IsZero() bool }, interface{ AppendText([]byte) ([]byte, error) }:
		return true
	}
	if runtime.Compiler == "tinygo" {
		return false
	}
	// Their parameters' types do not exist in older versions of Go. With constant names, the linker still drops other methods.
	_, marshals := pointer.Type().MethodByName("MarshalJSONTo")
	_, unmarshals := pointer.Type().MethodByName("UnmarshalJSONFrom")
	return marshals || unmarshals
}

// addElements puts one element into each slice, map and pointer, since encoding/json inspects an element type only
// when there is an element. A type that was seen before stays empty.
func addElements(value reflect.Value, seen map[reflect.Type]bool) {
	t := value.Type()
	if !value.CanSet() || seen[t] || isStandard(t) {
		return
	}
	seen[t] = true
	switch t.Kind() {
	case reflect.Struct:
		for i := 0; i < t.NumField(); i++ {
			if isEncoded(t.Field(i)) {
				addElements(value.Field(i), seen)
			}
		}
	case reflect.Interface:
		if t.NumMethod() == 0 {
			value.Set(reflect.ValueOf(map[string]interface{}{"a": []interface{}{"text", 0.5, true, 1, int64(1)}, "b": nil}))
		}
	case reflect.Ptr:
		value.Set(reflect.New(t.Elem()))
		addElements(value.Elem(), seen)
	case reflect.Slice:
		value.Set(reflect.MakeSlice(t, 1, 1))
		addElements(value.Index(0), seen)
	case reflect.Map:
		element := reflect.New(t.Elem()).Elem()
		addElements(element, seen)
		value.Set(reflect.MakeMap(t))
		value.SetMapIndex(reflect.Zero(t.Key()), element)
	}
}
