// Package fnsql is the database/sql driver for the namespace's database:
//
//	import _ "orama/fn/fnsql"
//
//	db, err := sql.Open("orama", "")
//
// A transaction queues its writes, and Commit runs them atomically. It cannot read, and its results are known only after
// Commit. Asking earlier is an error, after which the transaction commits nothing.
package fnsql

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"io"
	"strings"

	"orama/fn"
)

func init() { sql.Register("orama", Driver{}) }

// Driver is registered as "orama".
type Driver struct{}

// Open implements driver.Driver. A connection holds no resources.
func (Driver) Open(name string) (driver.Conn, error) {
	if name != "" {
		// The name is not quoted, because that of another driver may hold a password.
		return nil, errors.New("fnsql: the data source name must be empty, because a namespace has one database")
	}
	return &connection{}, nil
}

// tables is the host call, which tests replace.
var tables = fn.DB().Tables

type connection struct {
	// open is set between BeginTx and the end of that transaction.
	open *transaction
}

func (c *connection) Close() error { return nil }

func (c *connection) Ping(ctx context.Context) error {
	_, err := run(ctx, fn.SQL("SELECT 1"))
	return err
}

func (c *connection) ExecContext(ctx context.Context, query string, args []driver.NamedValue) (driver.Result, error) {
	statement, err := bind(query, args)
	switch {
	case err != nil && c.open != nil:
		return nil, c.open.fail(err)
	case err != nil:
		return nil, err
	case c.open != nil:
		return c.open.queue(statement), nil
	}
	table, err := run(ctx, statement)
	if err != nil {
		return nil, err
	}
	return result{table.Result}, nil
}

func (c *connection) QueryContext(ctx context.Context, query string, args []driver.NamedValue) (driver.Rows, error) {
	if c.open != nil {
		return nil, c.open.fail(ErrNotCommitted)
	}
	statement, err := bind(query, args)
	if err != nil {
		return nil, err
	}
	table, err := run(ctx, statement)
	if err != nil {
		return nil, err
	}
	return &rows{table}, nil
}

// run checks the context only before the call, which cannot be cancelled.
func run(ctx context.Context, statement fn.Statement) (fn.Table, error) {
	if err := ctx.Err(); err != nil {
		return fn.Table{}, err
	}
	all, err := tables(statement)
	if err != nil {
		return fn.Table{}, err
	}
	return all[0], nil
}

type result struct{ of fn.Result }

func (r result) LastInsertId() (int64, error) { return r.of.LastInsertID, nil }
func (r result) RowsAffected() (int64, error) { return r.of.RowsAffected, nil }

type rows struct{ table fn.Table }

func (r *rows) Columns() []string { return r.table.Columns }
func (r *rows) Close() error      { return nil }

func (r *rows) ColumnTypeDatabaseTypeName(column int) string {
	name, _, _ := strings.Cut(r.table.Types[column], "(")
	return strings.ToUpper(strings.TrimSpace(name))
}

func (r *rows) Next(into []driver.Value) error {
	if len(r.table.Rows) == 0 {
		return io.EOF
	}
	for i, value := range r.table.Rows[0] {
		into[i] = value
	}
	r.table.Rows = r.table.Rows[1:]
	return nil
}

// Prepare only keeps the text. The node caches compiled statements, and reports a mistake when the statement runs.
func (c *connection) Prepare(query string) (driver.Stmt, error) { return prepared{c, query}, nil }

type prepared struct {
	connection *connection
	query      string
}

func (p prepared) Close() error  { return nil }
func (p prepared) NumInput() int { return -1 }

func (p prepared) ExecContext(ctx context.Context, args []driver.NamedValue) (driver.Result, error) {
	return p.connection.ExecContext(ctx, p.query, args)
}

func (p prepared) QueryContext(ctx context.Context, args []driver.NamedValue) (driver.Rows, error) {
	return p.connection.QueryContext(ctx, p.query, args)
}

func (p prepared) Exec(args []driver.Value) (driver.Result, error) {
	return p.ExecContext(context.Background(), numbered(args))
}

func (p prepared) Query(args []driver.Value) (driver.Rows, error) {
	return p.QueryContext(context.Background(), numbered(args))
}

func numbered(values []driver.Value) []driver.NamedValue {
	args := make([]driver.NamedValue, len(values))
	for i, value := range values {
		args[i] = driver.NamedValue{Ordinal: i + 1, Value: value}
	}
	return args
}
