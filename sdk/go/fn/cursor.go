package fn

import (
	"io"
	"reflect"
	"strconv"
	"strings"
)

// Cursor decodes the rows of a result one after the other. The package fnsql is built on it, and programs use that.
type Cursor struct {
	Result
	// Columns and Types are as in Table.
	Columns, Types []string
	cells          []cell
	in             jsonReader
	hasRows        bool
}

// cell holds a column's value in the current row. The common kinds are not boxed, which would allocate.
type cell struct {
	isTime bool
	// kind says which field has the value: Int64, Float64, String, or Interface for other.
	kind    reflect.Kind
	integer int64
	real    float64
	text    string
	other   any
}

// cursor begins to decode the result of one statement. ifCut is the message for rows that did not fit into memory.
func (r *reply) cursor(call, ifCut string) (*Cursor, error) {
	if r.Error != "" {
		return nil, r.asError(call)
	}
	if r.RowsCut {
		return nil, &Error{Call: call, Code: "PAYLOAD_TOO_LARGE", Message: ifCut}
	}
	c := &Cursor{Result: r.result(), Columns: r.Columns, Types: r.Types, in: jsonReader{data: r.Rows}}
	c.hasRows = len(r.Rows) > 0 && c.in.enter('[')
	c.cells = make([]cell, len(r.Types))
	for i, declared := range r.Types {
		declared = strings.ToUpper(declared)
		c.cells[i].isTime = declared == "DATE" || strings.HasPrefix(declared, "DATETIME") || strings.HasPrefix(declared, "TIMESTAMP")
	}
	return c, nil
}

// Next moves to the next row. At the end it returns io.EOF.
func (c *Cursor) Next() error {
	in := &c.in
	if c.hasRows = c.hasRows && in.more(); c.hasRows && in.enter('[') {
		for i := range c.cells {
			c.cells[i].read(in)
		}
		in.broken = in.more() || in.broken
	}
	if in.broken {
		return &Error{Call: "sql", Code: "INTERNAL", Message: "invalid platform response: not the expected rows"}
	} else if !c.hasRows {
		return io.EOF
	}
	return nil
}

// Value returns a value of the current row, as in Table.
func (c *Cursor) Value(column int) any {
	switch cell := &c.cells[column]; cell.kind {
	case reflect.Int64:
		return cell.integer
	case reflect.Float64:
		return cell.real
	case reflect.String:
		return cell.text
	default:
		return cell.other
	}
}

// Assign stores a value of the current row in what a pointer points to. It returns false if that needs a conversion.
func (c *Cursor) Assign(column int, pointer any) bool {
	cell := &c.cells[column]
	switch to := pointer.(type) {
	case *int64:
		return assign(to, cell.integer, cell.kind == reflect.Int64)
	case *int:
		return assign(to, int(cell.integer), cell.kind == reflect.Int64 && int64(int(cell.integer)) == cell.integer)
	case *float64:
		return assign(to, cell.real, cell.kind == reflect.Float64)
	case *string:
		return assign(to, cell.text, cell.kind == reflect.String)
	case **string:
		if cell.kind == reflect.String {
			text := cell.text
			return assign(to, &text, true)
		}
		return assign(to, nil, cell.kind == reflect.Interface && cell.other == nil)
	}
	return false
}

func assign[T any](to *T, value T, fits bool) bool {
	if fits && to != nil {
		*to = value
	}
	return fits && to != nil
}

func (c *cell) read(in *jsonReader) {
	switch in.peek() {
	case 'n':
		in.raw()
		c.kind, c.other = reflect.Interface, nil
	case '{':
		c.kind, c.other = reflect.Interface, in.blob()
	case '"':
		c.kind, c.text = reflect.String, in.ownText()
		if c.isTime {
			if at, err := parseTextTime(c.text); err == nil {
				c.kind, c.other = reflect.Interface, at
			}
		}
	default:
		if c.readNumber(in); c.isTime && c.kind == reflect.Int64 {
			if at, err := unixTime(c.integer); err == nil {
				c.kind, c.other = reflect.Interface, at
			}
		}
	}
}

func (c *cell) readNumber(in *jsonReader) {
	digits, scale, isShort := in.decimal()
	if isShort && scale == 1 {
		c.kind, c.integer = reflect.Int64, digits
		return
	} else if isShort {
		c.kind, c.real = reflect.Float64, float64(digits)/float64(scale)
		return
	}
	number := view(in.raw())
	var err error
	if strings.ContainsAny(number, ".e") {
		c.kind = reflect.Float64
		c.real, err = strconv.ParseFloat(number, 64)
	} else {
		c.kind = reflect.Int64
		c.integer, err = strconv.ParseInt(number, 10, 64)
	}
	// An infinity is written as a number that is too large.
	in.broken = in.broken || err != nil && !strings.HasSuffix(number, "1e999")
}
