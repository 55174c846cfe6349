package fn

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"
)

// fillRows decodes rows, a JSON array of objects, into the pointer `into`. expected is their number, or 0 if unknown.
func fillRows(into any, rows []byte, expected int) error {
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
	list := reflect.MakeSlice(target.Type(), expected, expected)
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
	// key is the text between the previous value and this one.
	key string
	// at is the index path of the column's struct field, or nil if there is no such field.
	at []int
	// kind is that of the field, or Invalid if the field is a scanner.
	kind reflect.Kind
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
	for i, ok := 0, r.enter('{'); ok; i++ {
		column := r.column(target, i)
		if column == nil {
			break
		}
		switch {
		case r.record && (column.at == nil || column.yieldsTo != "" && r.hasColumn(column.yieldsTo)):
			r.raw()
		case r.record && len(column.at) == 1:
			err = r.read(target.Field(column.at[0]), column.kind)
		case r.record:
			err = r.read(fieldAt(target, column.at), column.kind)
		case rowMap != nil:
			(*rowMap)[column.name] = plain(r.value())
		case i == 0:
			err = r.read(target, column.kind)
		default:
			err = fmt.Errorf("%s takes one column", target.Type())
		}
		if err != nil {
			return fmt.Errorf("query: column %s: %w", column.name, err)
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
		return r.ownText()
	}
	if r.peek() == '{' {
		return r.blob()
	}
	if number := r.raw(); string(number) != "null" {
		return json.Number(number)
	}
	return nil
}

// blob returns the bytes of the next value, which is {"blob":"BASE64"}.
func (r *jsonReader) blob() []byte {
	var encoded string
	for r.enter('{'); r.more(); {
		r.text()
		encoded = r.text()
	}
	bytes, err := base64.StdEncoding.DecodeString(encoded)
	r.broken = r.broken || err != nil
	return bytes
}

// column reads the name of column i, and returns where its values go. At the end of the row it returns nil.
func (r *rowReader) column(target reflect.Value, i int) *column {
	if i < len(r.columns) && strings.HasPrefix(view(r.data[r.at:]), r.columns[i].key) {
		r.at += len(r.columns[i].key)
		return &r.columns[i]
	}
	start := r.at
	if !r.more() {
		return nil
	}
	found := column{name: r.ownText()}
	if r.peek(); r.broken {
		return nil
	}
	found.key = string(r.data[start:r.at])
	if !r.record {
		found.kind = plainKind(target)
	} else if found.at = fieldOf(target.Type(), normalizeName(found.name)); found.at != nil {
		found.kind = plainKind(fieldAt(target, found.at))
		found.yieldsTo = preferredColumn(target.Type(), found)
	}
	if !r.changed {
		// Copy the layout before changing it, because other goroutines may be using it.
		r.layout, r.changed = &layout{r.rowType, r.record, r.columns[:i:i]}, true
	}
	r.columns = append(r.columns, found)
	return &r.columns[i]
}

func plainKind(variable reflect.Value) reflect.Kind {
	if _, isScanner := variable.Addr().Interface().(scanner); isScanner {
		return reflect.Invalid
	}
	return variable.Kind()
}

// read puts the next value into a variable. For the common cases it does what set does, without boxing the value.
func (r *rowReader) read(target reflect.Value, kind reflect.Kind) error {
	start := r.at
	switch kind {
	case reflect.String:
		if r.peek() == '"' {
			target.SetString(r.ownText())
			return nil
		}
	case reflect.Int, reflect.Int32, reflect.Int64:
		if digits, scale, _ := r.decimal(); scale == 1 && (kind == reflect.Int64 || !target.OverflowInt(digits)) {
			target.SetInt(digits)
			return nil
		}
	case reflect.Float64:
		if digits, scale, ok := r.decimal(); ok {
			target.SetFloat(float64(digits) / float64(scale))
			return nil
		}
	case reflect.Bool:
		if digits, scale, _ := r.decimal(); scale == 1 && (digits == 0 || digits == 1) {
			target.SetBool(digits == 1)
			return nil
		}
	case reflect.Ptr:
		if first := r.peek(); first == 'n' && target.IsNil() {
			r.raw()
			return nil
		} else if to, isText := target.Addr().Interface().(**string); isText && first == '"' {
			text := r.ownText()
			*to = &text
			return nil
		}
	}
	r.at = start
	return set(target, r.value())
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
