package fn

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

// fill decodes rows, a JSON array of objects, into the pointer `into`.
func fill(into any, rows []byte) error {
	pointer := reflect.ValueOf(into)
	if pointer.Kind() != reflect.Ptr || pointer.IsNil() {
		return errors.New("query: rows go into what a pointer points to, such as &rows")
	}
	target := pointer.Elem()
	_, isScanner := into.(scanner)
	reader := rowReader{jsonReader: jsonReader{data: rows}}
	isList := reader.enter('[')
	if isScanner || target.Kind() != reflect.Slice || target.Type().Elem().Kind() == reflect.Uint8 {
		if !isList || !reader.more() {
			return ErrNoRows
		}
		reader.layout = layoutOf(target.Type())
		return reader.row(target)
	}
	reader.layout = layoutOf(target.Type().Elem())
	list := reflect.MakeSlice(target.Type(), 0, 0)
	count := 0
	for ; isList && reader.more(); count++ {
		if count == list.Len() {
			longer := reflect.MakeSlice(target.Type(), 2*count+1, 2*count+1)
			reflect.Copy(longer, list)
			list = longer
		}
		if err := reader.row(list.Index(count)); err != nil {
			return err
		}
	}
	target.Set(list.Slice(0, count))
	return nil
}

// layout maps the columns of a row to a Go type.
type layout struct {
	rowType reflect.Type
	// record is true for a struct whose fields are columns, and for a pointer to one.
	record  bool
	columns []column
}

type column struct {
	name string
	// at is the index path of the column's struct field, or nil if there is no such field.
	at []int
	// integer is true for a field of the type int or int64.
	integer bool
	// yieldsTo is the field's normalized name in JSON, if this column matched another of its names.
	yieldsTo string
}

// layouts has the layout of each type, with the columns of its latest query.
var layouts sync.Map

func layoutOf(t reflect.Type) *layout {
	if cached, ok := layouts.Load(t); ok {
		return cached.(*layout)
	}
	found := &layout{rowType: t, record: isRecord(t) || t.Kind() == reflect.Ptr && isRecord(t.Elem())}
	layouts.Store(t, found)
	return found
}

// rowReader reads one row after the other.
type rowReader struct {
	jsonReader
	*layout
	// changed is true if the layout is new and not yet stored in layouts.
	changed bool
	// names has the normalized names of all columns, once hasColumn has needed them.
	names []string
}

func (r *rowReader) hasColumn(name string) bool {
	if r.names == nil {
		first := jsonReader{data: r.data}
		for ok := first.enter('[') && first.more() && first.enter('{'); ok && first.more(); first.raw() {
			r.names = append(r.names, normalizeName(first.text()))
		}
	}
	return slices.Contains(r.names, name)
}

// row reads a row into a variable.
func (r *rowReader) row(target reflect.Value) (err error) {
	var rowMap *map[string]any
	if !r.record {
		if rowMap, _ = target.Addr().Interface().(*map[string]any); rowMap != nil {
			*rowMap = map[string]any{}
		}
	} else if target.Kind() == reflect.Ptr {
		target.Set(reflect.New(target.Type().Elem()))
		target = target.Elem()
	}
	for i, ok := 0, r.enter('{'); ok && r.more(); i++ {
		name := r.text()
		switch {
		case r.record:
			err = r.field(target, i, name)
		case rowMap != nil:
			(*rowMap)[strings.Clone(name)] = plain(r.value())
		case i == 0:
			err = set(target, r.value())
		default:
			err = fmt.Errorf("%s takes one column", target.Type())
		}
		if err != nil {
			return fmt.Errorf("query: column %s: %w", name, err)
		}
	}
	if r.broken {
		return errors.New("query: invalid platform response: not the expected JSON")
	}
	if r.changed {
		layouts.Store(r.rowType, r.layout)
		r.changed = false
	}
	return nil
}

// value returns the next value for set. It is a copy, so that keeping it does not keep all rows in memory.
func (r *rowReader) value() any {
	if r.peek() == '"' {
		return strings.Clone(r.text())
	}
	if r.peek() == '{' {
		var encoded string
		for r.enter('{'); r.more(); {
			r.text()
			encoded = r.text()
		}
		bytes, err := base64.StdEncoding.DecodeString(encoded)
		r.broken = r.broken || err != nil
		return bytes
	}
	if number := r.raw(); string(number) != "null" {
		return json.Number(number)
	}
	return nil
}

// field reads the value of column i into its field, if the struct has one.
func (r *rowReader) field(target reflect.Value, i int, name string) error {
	if i >= len(r.columns) || r.columns[i].name != name {
		found := column{name: strings.Clone(name), at: fieldOf(target.Type(), normalizeName(name))}
		if found.at != nil {
			t := fieldAt(target, found.at).Type()
			found.integer = t == reflect.TypeOf(0) || t == reflect.TypeOf(int64(0))
			found.yieldsTo = preferredColumn(target.Type(), found)
		}
		if !r.changed {
			// Copy the layout before changing it, because other goroutines may be using it.
			r.layout, r.changed = &layout{r.rowType, true, r.columns[:i:i]}, true
		}
		r.columns = append(r.columns, found)
	}
	column := &r.columns[i]
	if column.at == nil || column.yieldsTo != "" && r.hasColumn(column.yieldsTo) {
		r.raw()
		return nil
	}
	field := fieldAt(target, column.at)
	if start := r.at; column.integer {
		if integer, err := strconv.Atoi(view(r.raw())); err == nil {
			field.SetInt(int64(integer))
			return nil
		}
		r.at = start
	}
	return set(field, r.value())
}

// preferredColumn returns the name of another column that would take this column's field, or "".
func preferredColumn(record reflect.Type, matched column) string {
	name := normalizeName(jsonName(record.FieldByIndex(matched.at)))
	if name == normalizeName(matched.name) || !slices.Equal(fieldOf(record, name), matched.at) {
		return ""
	}
	return name
}

// jsonName also names a field that is excluded from JSON, which can still receive a column.
func jsonName(field reflect.StructField) string {
	if name, _, _ := strings.Cut(field.Tag.Get("json"), ","); name != "" && name != "-" {
		return name
	}
	return field.Name
}

// fieldAt copies a struct that is embedded by pointer, because a copy of an earlier row may point to it too.
func fieldAt(record reflect.Value, at []int) reflect.Value {
	for _, index := range at {
		if record.Kind() == reflect.Ptr {
			own := reflect.New(record.Type().Elem())
			if !record.IsNil() {
				own.Elem().Set(record.Elem())
			}
			record.Set(own)
			record = own.Elem()
		}
		record = record.Field(index)
	}
	return record
}

// isRecord reports whether a struct's fields are columns. Other structs, such as time.Time, hold one value.
func isRecord(t reflect.Type) bool {
	if t.Kind() != reflect.Struct || t == reflect.TypeOf(time.Time{}) {
		return false
	}
	_, isScanner := reflect.New(t).Interface().(scanner)
	return !isScanner
}

// fieldOf finds the field of a column: by its name in JSON, or else by its db tag, or else by its name in Go.
func fieldOf(t reflect.Type, column string) []int {
	// Structs that are embedded by pointer come last. The limit ends a cycle.
	for _, pointers := range []int{0, 3} {
		for _, tag := range []string{"json", "db", ""} {
			if at := fieldByTag(t, tag, column, pointers); at != nil {
				return at
			}
		}
	}
	return nil
}

// fieldByTag also searches embedded structs. As in Go, the shallowest field wins.
func fieldByTag(t reflect.Type, tag, column string, pointers int) (found []int) {
	for i := 0; i < t.NumField(); i++ {
		field := t.Field(i)
		name, _, _ := strings.Cut(field.Tag.Get(tag), ",")
		embedded, left := field.Type, pointers
		if embedded.Kind() == reflect.Ptr && field.IsExported() && pointers > 0 {
			embedded, left = embedded.Elem(), pointers-1
		}
		if field.Anonymous && name == "" && isRecord(embedded) {
			inner := fieldByTag(embedded, tag, column, left)
			if inner != nil && (found == nil || len(inner)+1 < len(found)) {
				found = append([]int{i}, inner...)
			}
			continue
		}
		if tag == "json" {
			name = jsonName(field)
		} else if tag == "" && field.Tag.Get("db") == "" {
			name = field.Name
		}
		if field.IsExported() && name != "" && normalizeName(name) == column {
			return []int{i}
		}
	}
	return found
}

// normalizeName normalizes a name for matching: lower case, without underscores.
func normalizeName(name string) string {
	return strings.ToLower(strings.ReplaceAll(name, "_", ""))
}
