package fn

import (
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"strconv"
	"strings"
)

// Table is the result of a statement whose columns are not known in advance.
type Table struct {
	Result
	Columns []string
	// Types has each column's type as CREATE TABLE declares it, or "" for an expression.
	Types []string
	// Rows hold nil, int64, float64, string and []byte. In a column of the type DATE, DATETIME or TIMESTAMP, an
	// integer is a time.Time, and so is text in a time format.
	Rows [][]any
}

// Tables runs statements of any kind atomically, and returns a table for each.
func (Database) Tables(statements ...Statement) ([]Table, error) {
	const call = "sql"
	ops, err := operations(call, statements, "", nil)
	if err != nil {
		return nil, err
	}
	response, err := sqlResult(call, lockHost(), dbTypedStatements(text(ops)))
	if err != nil {
		return nil, err
	}
	if len(response.Results) != len(statements) {
		return nil, &Error{Call: call, Code: "INTERNAL", Message: "invalid platform response: a result is missing"}
	}
	tables := make([]Table, len(statements))
	for i := range tables {
		if tables[i], err = response.Results[i].table(call, committedButCut); err != nil {
			return nil, err
		}
	}
	return tables, nil
}

const committedButCut = "the statements are committed, but their rows exceed the size limit"

// table decodes the result of one statement. ifCut is the message for rows that did not fit into memory.
func (r *reply) table(call, ifCut string) (table Table, err error) {
	if r.Error != "" {
		return Table{}, r.asError(call)
	}
	if r.RowsCut {
		return Table{}, &Error{Call: call, Code: "PAYLOAD_TOO_LARGE", Message: ifCut}
	}
	table = Table{Result: r.result(), Columns: r.Columns, Types: r.Types}
	if table.Rows, err = typedRows(r.Rows, r.Types); err != nil {
		return Table{}, &Error{Call: call, Code: "INTERNAL", Message: "invalid platform response: " + err.Error()}
	}
	return table, nil
}

func typedRows(data []byte, types []string) (rows [][]any, err error) {
	if len(data) == 0 {
		return nil, nil
	}
	isTime := make([]bool, len(types))
	for i, declared := range types {
		declared = strings.ToUpper(declared)
		isTime[i] = declared == "DATE" || strings.HasPrefix(declared, "DATETIME") || strings.HasPrefix(declared, "TIMESTAMP")
	}
	in := jsonReader{data: data}
	for isList := in.enter('['); isList && in.more(); {
		row := make([]any, 0, len(types))
		for isRow := in.enter('['); isRow && in.more() && len(row) < len(types); {
			value, err := typedValue(&in, isTime[len(row)])
			if err != nil {
				return nil, err
			}
			row = append(row, value)
		}
		if len(row) != len(types) {
			return nil, fmt.Errorf("a row has %d values for %d columns", len(row), len(types))
		}
		rows = append(rows, row)
	}
	if in.broken {
		return nil, errors.New("not the expected JSON")
	}
	return rows, nil
}

func typedValue(in *jsonReader, isTime bool) (any, error) {
	switch in.peek() {
	case 'n':
		in.raw()
		return nil, nil
	case '"':
		// A copy, so that a value that the program keeps does not keep the whole response.
		text := strings.Clone(in.text())
		if isTime {
			if at, err := parseTime(text); err == nil {
				return at, nil
			}
		}
		return text, nil
	case '{':
		encoded := bytes.TrimSuffix(bytes.TrimPrefix(in.raw(), []byte(`{"blob":"`)), []byte(`"}`))
		return base64.StdEncoding.DecodeString(view(encoded))
	}
	number := view(in.raw())
	if !strings.ContainsAny(number, ".e") {
		integer, err := strconv.ParseInt(number, 10, 64)
		if isTime && err == nil {
			if at, err := unixTime(integer); err == nil {
				return at, nil
			}
		}
		return integer, err
	}
	real, err := strconv.ParseFloat(number, 64)
	// An infinity is written as a number that is too large.
	if strings.HasSuffix(number, "1e999") {
		err = nil
	}
	return real, err
}
