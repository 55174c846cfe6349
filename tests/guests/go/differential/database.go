package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"time"

	"function.local/differential/cases"
)

var db = must(openDatabase())

func init() {
	route("/sql", runStatements)
	route("/contexts/sql", sqlLimits)
}

func reset() {
	must(db.Exec("DROP TABLE IF EXISTS t; CREATE TABLE t (id INTEGER PRIMARY KEY, name TEXT UNIQUE, value)"))
}

func runStatements(statements []cases.Statement, report report) {
	reset()
	for _, statement := range statements {
		result, err := runStatement(statement)
		report(statement, result, err != nil)
	}
}

func runStatement(statement cases.Statement) (any, error) {
	if statement.Action == "query" {
		return query(statement)
	}
	tx := must(db.Begin())
	defer tx.Rollback()
	result, err := tx.Exec(statement.SQL, statement.Args...)
	switch {
	case err != nil:
		return nil, err
	case statement.Action == "roll back":
		return nil, tx.Rollback()
	case statement.Action == "count":
		return must(result.RowsAffected()), tx.Commit()
	}
	return nil, tx.Commit()
}

func query(statement cases.Statement) (text string, err error) {
	rows, err := db.Query(statement.SQL, statement.Args...)
	if err != nil {
		return "", err
	}
	defer rows.Close()
	for rows.Next() {
		var id int
		var name sql.NullString
		var value any
		err = errors.Join(err, rows.Scan(&id, &name, &value))
		text += fmt.Sprintf("(%d %v %T %v)", id, name, value, value)
	}
	return text, errors.Join(err, rows.Err())
}

// sqlLimits ends only if timers fire between calls of the database.
func sqlLimits(_ mocks, report report) {
	const limit = 50 * time.Millisecond
	reset()
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	for ctx.Err() == nil {
		must(db.Exec("INSERT INTO t (value) VALUES (1)"))
	}
	_, err := db.ExecContext(ctx, "DELETE FROM t")
	report(kind(err))

	ticker := time.NewTicker(5 * time.Millisecond)
	defer ticker.Stop()
	for ticks := 0; ticks < 3; must(db.Exec("SELECT 1")) {
		select {
		case <-ticker.C:
			ticks++
		default:
		}
	}

	reset()
	ctx, cancel = context.WithTimeout(context.Background(), limit)
	defer cancel()
	tx, err := db.BeginTx(ctx, nil)
	if err == nil {
		tx.Exec("INSERT INTO t (value) VALUES (1)")
		// Computes past the deadline. A native timer may be late on a busy machine.
		for deadline, _ := ctx.Deadline(); time.Since(deadline) < limit || isNative && ctx.Err() == nil; {
		}
		err = tx.Commit()
	}
	var rows int
	report(err != nil, db.QueryRow("SELECT count(*) FROM t").Scan(&rows), rows)
}
