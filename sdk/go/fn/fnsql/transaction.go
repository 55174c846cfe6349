package fnsql

import (
	"context"
	"database/sql/driver"
	"errors"

	"orama/fn"
)

// ErrNotCommitted is returned when a transaction is asked for rows or for a result before Commit.
var ErrNotCommitted = errors.New("fnsql: a transaction runs at Commit, so it has no rows or results before. " +
	"Read outside it and put the condition into the write, use last_insert_rowid() in a later statement, " +
	"or get rows from fn.DB().Transaction. GORM needs SkipDefaultTransaction: true, " +
	"and cannot use its own Transaction or change a column")

var errNoResult = errors.New("fnsql: the statement has no result, because its transaction did not report a commit")

type transaction struct {
	connection *connection
	statements []fn.Statement
	// err is why it must not commit. Libraries ignore the error of RowsAffected, and would act on a count of 0.
	err error
	// committed has the results after a successful Commit.
	committed []fn.Table
}

func (c *connection) Begin() (driver.Tx, error) {
	return c.BeginTx(context.Background(), driver.TxOptions{})
}

// BeginTx accepts every isolation level, because transactions are serializable.
func (c *connection) BeginTx(_ context.Context, options driver.TxOptions) (driver.Tx, error) {
	if options.ReadOnly {
		return nil, errors.New("fnsql: a transaction cannot read; fn.DB().Snapshot runs queries on one snapshot")
	}
	c.open = &transaction{connection: c}
	return c.open, nil
}

func (t *transaction) queue(statement fn.Statement) driver.Result {
	t.statements = append(t.statements, statement)
	return queuedResult{t, len(t.statements) - 1}
}

func (t *transaction) fail(err error) error {
	// The caller may take its count of 0 for a missing row, and never reach Commit.
	if t.err == nil {
		fn.LogError(err)
	}
	t.err = err
	return err
}

func (t *transaction) Rollback() error {
	t.connection.open = nil
	return nil
}

func (t *transaction) Commit() (err error) {
	t.connection.open = nil
	if t.err != nil || len(t.statements) == 0 {
		return t.err
	}
	t.committed, err = tables(t.statements...)
	return err
}

type queuedResult struct {
	transaction *transaction
	index       int
}

func (r queuedResult) get() (fn.Result, error) {
	t := r.transaction
	switch {
	case t.connection.open == t:
		return fn.Result{}, t.fail(ErrNotCommitted)
	case t.committed == nil:
		return fn.Result{}, errNoResult
	}
	return t.committed[r.index].Result, nil
}

func (r queuedResult) LastInsertId() (int64, error) {
	known, err := r.get()
	return known.LastInsertID, err
}

func (r queuedResult) RowsAffected() (int64, error) {
	known, err := r.get()
	return known.RowsAffected, err
}
