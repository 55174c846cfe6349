package fn

import "io"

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
		cursor, err := response.Results[i].cursor(call, committedButCut)
		if err != nil {
			return nil, err
		}
		if tables[i], err = cursor.table(); err != nil {
			return nil, err
		}
	}
	return tables, nil
}

const committedButCut = "the statements are committed, but their rows exceed the size limit"

func (c *Cursor) table() (Table, error) {
	table := Table{Result: c.Result, Columns: c.Columns, Types: c.Types}
	for {
		if err := c.Next(); err == io.EOF {
			return table, nil
		} else if err != nil {
			return Table{}, err
		}
		row := make([]any, len(c.cells))
		for i := range row {
			row[i] = c.Value(i)
		}
		table.Rows = append(table.Rows, row)
	}
}
