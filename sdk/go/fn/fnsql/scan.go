//go:build go1.27

package fnsql

import (
	"database/sql"
	"database/sql/driver"
)

// With this interface, database/sql does not box each value.
var _ driver.RowsColumnScanner = rows{}

func (r rows) NextRow() error { return r.Cursor.Next() }

func (r rows) ScanColumn(context driver.ScanContext, column int, into any) error {
	if r.Assign(column, into) {
		return nil
	}
	return sql.ConvertAssign(context, into, r.Value(column))
}
