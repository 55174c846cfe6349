// Package fnsql is the database/sql driver for the namespace's database:
//
//	import _ "orama/fn/fnsql"
//
//	db, err := sql.Open("orama", "")
//
// Transactions are serializable. As with PostgreSQL, Commit fails after a failed statement, unless the program has rolled
// back to an earlier savepoint.
package fnsql

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"strings"

	"orama/fn"
	"orama/fn/internal/scheduler"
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

type connection struct{ host fn.Connection }

func (c *connection) Close() error {
	if c.host.InTransaction() {
		return transaction{connection: c}.Rollback()
	}
	return nil
}

func (c *connection) Ping(ctx context.Context) error {
	_, err := c.run(ctx, "SELECT 1", nil)
	return err
}

// ResetSession runs when the pool hands the connection out again, which may be in a later invocation.
func (c *connection) ResetSession(context.Context) error { return c.host.ForgetAbandoned() }

// CheckNamedValue converts as database/sql does, so that an argument that it rejects fails the transaction too.
func (c *connection) CheckNamedValue(arg *driver.NamedValue) error {
	value, err := driver.DefaultParameterConverter.ConvertValue(arg.Value)
	if err == nil {
		arg.Value = value
	}
	return c.host.Fail(err)
}

func (c *connection) ExecContext(ctx context.Context, query string, args []driver.NamedValue) (driver.Result, error) {
	cursor, err := c.run(ctx, query, args)
	if err != nil {
		return nil, err
	}
	return result{cursor.Result}, nil
}

func (c *connection) QueryContext(ctx context.Context, query string, args []driver.NamedValue) (driver.Rows, error) {
	cursor, err := c.run(ctx, query, args)
	if err != nil {
		return nil, err
	}
	return rows{cursor}, nil
}

// run checks the context only before the call, which cannot be cancelled.
func (c *connection) run(ctx context.Context, query string, args []driver.NamedValue) (*fn.Cursor, error) {
	statement, err := bind(query, args)
	if err == nil {
		err = contextError(ctx)
	}
	if err != nil {
		return nil, c.host.Fail(err)
	}
	return c.runInTurn(ctx, statement)
}

// contextError first lets the context's timer fire, which it cannot while the program computes.
func contextError(ctx context.Context) error {
	if ctx.Done() != nil {
		scheduler.Yield()
	}
	return ctx.Err()
}

type result struct{ of fn.Result }

func (r result) LastInsertId() (int64, error) { return r.of.LastInsertID, nil }
func (r result) RowsAffected() (int64, error) { return r.of.RowsAffected, nil }

type rows struct{ *fn.Cursor }

func (r rows) Columns() []string { return r.Cursor.Columns }
func (r rows) Close() error      { return nil }

func (r rows) ColumnTypeDatabaseTypeName(column int) string {
	name, _, _ := strings.Cut(r.Cursor.Types[column], "(")
	return strings.ToUpper(strings.TrimSpace(name))
}

func (r rows) Next(into []driver.Value) error {
	err := r.Cursor.Next()
	for i := 0; err == nil && i < len(into); i++ {
		into[i] = r.Value(i)
	}
	return err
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
