package fn

import (
	"reflect"
	"strconv"
)

// blob is a BLOB in base64. In rows that are objects, it looks like any text. A Scan method must be told which of the
// two it gets, so its rows are requested as arrays.
type blob string

// needsArrays reports whether a destination of Query has a Scan method that may get a column.
func needsArrays(into any) bool {
	t := reflect.TypeOf(into)
	return t != nil && t.Kind() == reflect.Ptr && layoutOf(t.Elem()).hasScanner
}

func containsScanner(t reflect.Type, seen map[reflect.Type]bool) bool {
	if seen[t] {
		return false
	}
	seen[t] = true
	if _, isScanner := reflect.New(t).Interface().(scanner); isScanner {
		return true
	}
	switch t.Kind() {
	case reflect.Ptr, reflect.Slice:
		return containsScanner(t.Elem(), seen)
	case reflect.Struct:
		for i := 0; i < t.NumField(); i++ {
			if field := t.Field(i); (field.IsExported() || field.Anonymous) && containsScanner(field.Type, seen) {
				return true
			}
		}
	}
	return false
}

// queryArrays runs a query as a batch, because only a batch has options.
func queryArrays(rows any, sql, encodedArgs string) error {
	if err := checkTexts("query", sql); err != nil {
		return err
	}
	request := appendQuoted([]byte(`{"arrays":true,"ops":[{"sql":`), sql)
	if encodedArgs != "" {
		request = append(append(request, `,"args":`...), encodedArgs...)
	}
	ops, opsLen := raw(append(request, "}]}"...))
	response, err := sqlResult("query", lockHost(), dbQueryBatch(ops, opsLen))
	if err != nil {
		return err
	}
	if len(response.Results) != 1 {
		return &Error{Call: "query", Code: "INTERNAL", Message: "invalid platform response: not one result"}
	}
	result := &response.Results[0]
	if result.Error != "" {
		return result.asError("query")
	}
	return result.into(rows)
}

// asObjects converts arrays to the rows that the platform returns otherwise, except that BLOBs stay marked.
func asObjects(columns []string, rows []byte) []byte {
	keys := make([][]byte, len(columns))
	isTaken := map[string]bool{}
	for i, column := range columns {
		name := column
		for n := 1; isTaken[name]; n++ {
			name = column + ":" + strconv.Itoa(n)
		}
		isTaken[name] = true
		keys[i] = append(appendQuoted(nil, name), ':')
	}
	out := append(make([]byte, 0, len(rows)+len(rows)/4), '[')
	in := jsonReader{data: rows}
	for isList := in.enter('['); isList && in.more(); {
		out = append(appendComma(out), '{')
		for i, isRow := 0, in.enter('['); isRow && in.more() && i < len(keys); i++ {
			out = append(appendComma(out), keys[i]...)
			switch value := in.raw(); view(value) {
			case "1e999":
				out = append(out, `"Infinity"`...)
			case "-1e999":
				out = append(out, `"-Infinity"`...)
			default:
				out = append(out, value...)
			}
		}
		out = append(out, '}')
	}
	return append(out, ']')
}
