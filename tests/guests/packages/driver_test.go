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
	_ "orama/fn/fnsql"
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

func begin(t *testing.T, db *sql.DB) *sql.Tx {
	t.Helper()
	tx, err := db.BeginTx(context.Background(), nil)
	expect(t, err, nil)
	result, err := tx.Exec("INSERT INTO t(v) VALUES ('first')")
	expect(t, err, nil)
	id, _ := result.LastInsertId()
	expect(t, id, int64(1))
	return tx
}

const values = "SELECT coalesce(group_concat(v), '') FROM (SELECT v FROM t ORDER BY id)"

func TestATransactionSeesItsOwnChangesAndHidesThem(t *testing.T) {
	db := open(t)
	expect(t, begin(t, db).Rollback(), nil)
	tx := begin(t, db)
	tx.Exec("INSERT INTO t(v) VALUES (last_insert_rowid())")
	var inside string
	expect(t, tx.QueryRow(values).Scan(&inside), nil)
	expect(t, []any{inside, value(t, db, values)}, []any{"first,1", ""})
	expect(t, tx.Commit(), nil)
	expect(t, value(t, db, values), "first,1")
}

func TestCommitFailsAfterAFailedStatement(t *testing.T) {
	db := open(t)
	for code, failures := range map[string][]func(*sql.Tx){
		"CONSTRAINT_VIOLATION": {
			func(tx *sql.Tx) { tx.Exec("INSERT INTO t(v) SELECT v FROM t") },
			func(tx *sql.Tx) { tx.Exec("INSERT OR ROLLBACK INTO t(v) SELECT v FROM t") },
		},
		"PAYLOAD_TOO_LARGE": {
			func(tx *sql.Tx) { tx.Exec("INSERT INTO t(v) VALUES (?)", strings.Repeat("x", 5<<20)) },
		},
		"INVALID_ARGUMENT": {
			func(tx *sql.Tx) { tx.Exec("INSERT INTO t(v) VALUES (:v)", sql.Named("other", 1)) },
			func(tx *sql.Tx) { tx.Exec("INSERT INTO t(v) VALUES ($2)", 1) },
			func(tx *sql.Tx) { tx.Exec("INSERT INTO t(v) VALUES (?)", struct{}{}) },
			func(tx *sql.Tx) { tx.Exec("INSERT INTO t(v) VALUES (?)", math.NaN()) },
			func(tx *sql.Tx) { tx.Exec("") },
			func(tx *sql.Tx) { tx.QueryRow("SELECT missing FROM t").Scan(new(int)) },
			func(tx *sql.Tx) { tx.Exec("ROLLBACK TO missing") },
			func(tx *sql.Tx) { tx.Exec("BEGIN") },
			func(tx *sql.Tx) { tx.Exec("COMMIT") },
			func(tx *sql.Tx) { tx.Exec("ROLLBACK") },
		},
	} {
		for _, fail := range failures {
			tx := begin(t, db)
			fail(tx)
			tx.Exec("SAVEPOINT late; ROLLBACK TO late")
			tx.Exec("INSERT INTO t(v) VALUES ('last')")
			expect(t, fn.Code(tx.Commit()), code)
			expect(t, value(t, db, values), "")
		}
	}
}

func TestASavepointUndoesAFailure(t *testing.T) {
	db := open(t)
	tx := begin(t, db)
	tx.Exec("SAVEPOINT entry")
	tx.Exec("INSERT INTO t(v) VALUES ('undone')")
	_, err := tx.Exec("INSERT INTO t(v) VALUES ('also undone'); INSERT INTO t(v) VALUES ('first')")
	expect(t, fn.Code(err), "CONSTRAINT_VIOLATION")
	tx.Exec(`ROLLBACK TO SAVEPOINT "Entry"`)
	tx.Exec("INSERT INTO t(v) VALUES ('last')")
	expect(t, tx.Commit(), nil)
	expect(t, value(t, db, values), "first,last")
}

func TestAConnectionTakesTransactionControlAsText(t *testing.T) {
	db := open(t)
	ctx := context.Background()
	conn, _ := db.Conn(ctx)
	for _, statement := range []string{
		"BEGIN IMMEDIATE", "INSERT INTO t(v) VALUES ('a')", "END",
		"begin", "INSERT INTO t(v) VALUES ('undone')", "rollback",
		"SAVEPOINT outer1", "INSERT INTO t(v) VALUES ('b')", "RELEASE outer1",
		"BEGIN; INSERT INTO t(v) VALUES ('c'); INSERT INTO t(v) VALUES ('d'); COMMIT;",
	} {
		_, err := conn.ExecContext(ctx, statement)
		expect(t, err, nil)
	}
	for _, statement := range []string{
		"BEGIN; INSERT INTO t(v) VALUES ('e'); SELEC; COMMIT", "COMMIT", "ROLLBACK",
		// These would be more than one transaction.
		"PRAGMA foreign_keys = OFF; INSERT INTO t(v) VALUES ('f'); BEGIN; DELETE FROM t; COMMIT",
		"BEGIN; DELETE FROM t; COMMIT; SELECT 1",
		"SAVEPOINT s; DELETE FROM t; RELEASE s; SELECT 1",
		"DELETE FROM t; COMMIT",
	} {
		_, err := conn.ExecContext(ctx, statement)
		expect(t, fn.Code(err), "INVALID_ARGUMENT")
	}
	expect(t, value(t, db, values), "a,b,c,d")
}

// GORM drops a table like this, and ignores the first error.
func TestADropDoesNotCascade(t *testing.T) {
	db := open(t)
	value(t, db, "INSERT INTO t DEFAULT VALUES RETURNING id")
	value(t, db, "CREATE TABLE child(id REFERENCES t ON DELETE CASCADE); INSERT INTO child VALUES (1) RETURNING id")
	db.Exec("PRAGMA foreign_keys = OFF")
	_, err := db.Exec("DROP TABLE IF EXISTS t")
	expect(t, fn.Code(err), "CONSTRAINT_VIOLATION")
	_, err = db.Exec("PRAGMA foreign_keys = OFF; DROP TABLE t")
	expect(t, []any{err, value(t, db, "SELECT count(*) FROM child")}, []any{nil, int64(1)})
}

func TestAReadOnlyTransactionKeepsItsSnapshot(t *testing.T) {
	db := open(t)
	tx, _ := db.BeginTx(context.Background(), &sql.TxOptions{ReadOnly: true})
	for _, insert := range []string{"a", "b"} {
		var seen string
		expect(t, []any{tx.QueryRow(values).Scan(&seen), seen}, []any{nil, ""})
		value(t, db, "INSERT INTO t(v) VALUES (?) RETURNING v", insert)
	}
	_, err := tx.Exec("DELETE FROM t")
	expect(t, strings.Contains(err.Error(), "read-only"), true)
	expect(t, tx.Rollback(), nil)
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
