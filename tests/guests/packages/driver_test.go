package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math"
	"math/rand"
	"os"
	"reflect"
	"strings"
	"testing"
	"time"

	"orama/fn"
	"orama/fn/fnsql"
	"orama/fn/fntest"
)

func open(t *testing.T) *sql.DB {
	fntest.Start(t)
	db, err := sql.Open("orama", "")
	if err == nil {
		_, err = db.Exec("CREATE TABLE t(id INTEGER PRIMARY KEY, v UNIQUE, at TIMESTAMP, note TEXT)")
	}
	if err != nil {
		t.Fatal(err)
	}
	return db
}

func expect(t *testing.T, got, want any) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Fatalf("got %#v, want %#v", got, want)
	}
}

func value(t *testing.T, db *sql.DB, query string, args ...any) (v any) {
	t.Helper()
	expect(t, db.QueryRow(query, args...).Scan(&v), nil)
	return v
}

func TestValuesKeepTheirTypes(t *testing.T) {
	db := open(t)
	for _, v := range []any{
		nil, int64(math.MinInt64), int64(1<<53 + 1), 2.0, 1e21, -0.5, "", "1", "a\x00\"é😀", `{"blob":""}`, []byte{}, []byte{0, 255},
	} {
		expect(t, value(t, db, "INSERT INTO t(v) VALUES (?) RETURNING v", v), v)
		expect(t, value(t, db, "SELECT v FROM t ORDER BY id DESC"), v)
	}
	expect(t, value(t, db, "SELECT -1e999"), math.Inf(-1))
}

func TestOnlyTheDeclaredTypeMakesATime(t *testing.T) {
	db := open(t)
	at := time.Date(2026, 1, 2, 3, 4, 5, 6, time.UTC)
	expect(t, value(t, db, "INSERT INTO t(at, note) VALUES (?1, ?1) RETURNING at", at.In(time.FixedZone("", 3600))), at)
	expect(t, value(t, db, "SELECT at AS other FROM t"), at)
	expect(t, value(t, db, "SELECT note AS at FROM t"), "2026-01-02 03:04:05.000000006")
	expect(t, db.QueryRow("UPDATE t SET at = 'soon' RETURNING at").Scan(&at) != nil, true)
	rows, err := db.Query("SELECT at, 1 FROM t WHERE 0")
	expect(t, err, nil)
	types, _ := rows.ColumnTypes()
	expect(t, []string{types[0].Name(), types[0].DatabaseTypeName(), types[1].DatabaseTypeName()}, []string{"at", "TIMESTAMP", ""})
}

func TestFailuresAreErrors(t *testing.T) {
	db := open(t)
	expect(t, db.QueryRow("SELECT 1 FROM t").Scan(new(int)), sql.ErrNoRows)
	expect(t, errors.Is(fn.DB().Query(new(int), "SELECT 1 FROM t"), sql.ErrNoRows), true)
	_, err := db.Exec("INSERT INTO t(v) VALUES (1), (1)")
	expect(t, fn.Code(err), "CONSTRAINT_VIOLATION")
	_, err = db.Query("WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) SELECT i FROM n")
	expect(t, fn.Code(err), "PAYLOAD_TOO_LARGE")
	for _, args := range [][]any{{1}, {1, 2, 3}, {sql.Named("other", 1), 2}} {
		for _, query := range []string{"SELECT $1, $2", "SELECT :a, ?"} {
			_, err = db.Exec(query, args...)
			expect(t, err != nil, true)
		}
	}
}

func TestATransactionIsAtomicAndHasNoEarlyResults(t *testing.T) {
	db := open(t)
	count := func() any { return value(t, db, "SELECT count(*) FROM t") }
	begin := func() (*sql.Tx, sql.Result) {
		tx, err := db.BeginTx(context.Background(), nil)
		expect(t, err, nil)
		buffer := []byte("first")
		result, err := tx.Exec("INSERT INTO t(v) VALUES (?)", buffer)
		expect(t, err, nil)
		copy(buffer, "other")
		return tx, result
	}
	for _, ask := range []func(*sql.Tx, sql.Result) error{
		func(tx *sql.Tx, _ sql.Result) error { return tx.QueryRow("SELECT 1").Scan(new(int)) },
		func(_ *sql.Tx, result sql.Result) error { _, err := result.RowsAffected(); return err },
		func(_ *sql.Tx, result sql.Result) error { _, err := result.LastInsertId(); return err },
	} {
		tx, result := begin()
		expect(t, ask(tx, result), fnsql.ErrNotCommitted)
		expect(t, tx.Commit(), fnsql.ErrNotCommitted)
	}
	tx, result := begin()
	expect(t, tx.Rollback(), nil)
	_, err := result.RowsAffected()
	expect(t, err != nil, true)
	tx, _ = begin()
	tx.Exec("INSERT INTO t(v) SELECT v FROM t")
	expect(t, fn.Code(tx.Commit()), "CONSTRAINT_VIOLATION")
	tx, _ = begin()
	_, err = tx.Exec("INSERT INTO t(v) VALUES (:v)", sql.Named("other", 1))
	expect(t, err != nil && tx.Commit() == err, true)
	tx, _ = begin()
	tx.Exec("INSERT INTO t(v) VALUES ($2)", 1)
	expect(t, tx.Commit() != nil, true)
	expect(t, count(), int64(0))

	tx, result = begin()
	tx.Exec("INSERT INTO t(v) VALUES (last_insert_rowid())")
	expect(t, count(), int64(0))
	expect(t, tx.Commit(), nil)
	id, err := result.LastInsertId()
	expect(t, []any{id, err}, []any{int64(1), nil})
	expect(t, value(t, db, "SELECT group_concat(v) FROM (SELECT v FROM t ORDER BY id)"), "first,1")
}

// SQLite itself numbers the parameters of these generated statements.
func TestEachParameterGetsItsArgument(t *testing.T) {
	db := open(t)
	random := rand.New(rand.NewSource(1))
	noise := []string{"", "/* $9 ' */", "-- :x \"\n", "|| substr('$7''@y?', 1, 0)", "|| (SELECT '' AS [$8])", "|| (SELECT '' AS a$1)"}
	for round := 0; round < 60; round++ {
		isNamed := round%2 == 0
		count := 1 + random.Intn(4)
		var args []any
		var terms []string
		want := ""
		for i := 1; i <= count; i++ {
			if text := fmt.Sprint(i); isNamed {
				args = append(args, sql.Named("p"+text, text))
			} else {
				args = append(args, text)
			}
		}
		for _, i := range append(random.Perm(count), random.Intn(count)) {
			prefix := "$"
			if isNamed {
				prefix = []string{":p", "@p", "$p"}[random.Intn(3)]
			}
			terms = append(terms, fmt.Sprint(prefix, i+1, " ", noise[random.Intn(len(noise))]))
			want += fmt.Sprint(i + 1)
		}
		expect(t, value(t, db, "SELECT "+strings.Join(terms, " || "), args...), want)
	}
}

func TestVariablesAreInTheEnvironment(t *testing.T) {
	test := fntest.Start(t)
	expect(t, os.Getenv("GREETING"), "hello")
	test.SetEnv("GREETING", "other")
	expect(t, os.Getenv("GREETING"), "other")
}
