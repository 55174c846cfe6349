package fn

import (
	"errors"
	"fmt"
	"reflect"
	"strings"
	"time"
	"unicode/utf8"
)

// ErrNoRows is returned when a query for a single row finds none. With errors.Is, it also matches sql.ErrNoRows.
var ErrNoRows error = noRowsError{}

type noRowsError struct{}

func (noRowsError) Error() string { return "query: no row was found" }

// Is compares the text, because importing database/sql would enlarge every module.
func (noRowsError) Is(target error) bool { return target.Error() == "sql: no rows in result set" }

// Database is the SQL database of the namespace.
type Database struct{}

// DB returns the SQL database that all functions of the namespace share.
func DB() Database { return Database{} }

// Result describes the changes that a statement made.
type Result struct {
	RowsAffected int64
	// LastInsertID is the rowid of the last row that was inserted.
	LastInsertID int64
}

// Query runs a read-only statement. The type that rows points to selects the result:
//
//	var users []User      // all rows; a column goes into the field of its name, or of its json tag
//	var user User         // the first row; ErrNoRows if there is none
//	var count int64       // its only column
//
// Column names match regardless of case and underscores: user_id goes into UserID. Columns without a field are
// ignored. NULL becomes the zero value, or nil for a pointer. Text is parsed into a time.Time if it is in an SQLite
// time format, and into a struct, map or slice if it is JSON. A []byte or a string receives the bytes of a text or a
// BLOB. Types that implement sql.Scanner, such as sql.NullString, are supported. Maps must be map[string]any, and hold
// int64, float64, string, []byte and nil.
func (Database) Query(rows any, sql string, args ...any) error {
	const call = "query"
	ops, err := oneOperation(call, sql, args, "")
	if err != nil {
		return err
	}
	result, err := onlyResult(call, lockHost(), dbQueryBatch(text(ops)))
	if err != nil {
		return err
	}
	return result.into(rows)
}

// Exec runs a write statement, such as INSERT, UPDATE, DELETE or CREATE TABLE. An argument is nil, a bool, a
// number, a string, a []byte, a time.Time, a pointer to any of these, or a driver.Valuer such as sql.NullString.
// Structs, maps and other slices are stored as JSON.
func (Database) Exec(sql string, args ...any) (Result, error) {
	const call = "exec"
	ops, err := oneOperation(call, sql, args, writes)
	if err != nil {
		return Result{}, err
	}
	result, err := onlyResult(call, lockHost(), dbTransaction(text(ops)))
	if err != nil {
		return Result{}, err
	}
	return result.result(), nil
}

// Statement is an SQL statement with its arguments, as part of a batch.
type Statement struct {
	sql  string
	args []any
	rows any
}

// SQL builds a statement for Transaction and Snapshot. Arguments are as in Exec.
func SQL(sql string, args ...any) Statement { return Statement{sql: sql, args: args} }

// Into sets the destination for the statement's rows, as in Query. A write returns rows if it has a RETURNING
// clause.
func (s Statement) Into(rows any) Statement {
	s.rows = rows
	return s
}

// Transaction runs the statements in order, atomically:
//
//	var left int64
//	_, err := fn.DB().Transaction(
//		fn.SQL("UPDATE accounts SET cents = cents - ? WHERE id = ?", 500, from),
//		fn.SQL("UPDATE accounts SET cents = cents + ? WHERE id = ?", 500, to),
//		fn.SQL("SELECT cents FROM accounts WHERE id = ?", from).Into(&left),
//	)
func (Database) Transaction(statements ...Statement) ([]Result, error) {
	ops, err := operations("transaction", statements, writes, nil)
	if err != nil {
		return nil, err
	}
	response, err := sqlResult("transaction", lockHost(), dbTransaction(text(ops)))
	if err != nil {
		return nil, err
	}
	return response.committed(statements)
}

// Freshness is the read consistency of a Snapshot.
type Freshness struct {
	// Consistency is "weak" or "none" for faster, possibly stale reads. Empty sees all committed writes.
	Consistency string
	// MaxAge, with "none", rejects a replica whose last contact with the leader is older than this.
	MaxAge time.Duration
	// Strict, with "none", rejects a replica that has not yet applied all the writes that it has received.
	Strict bool
}

// options encodes f for the options parameter of operations.
func (f Freshness) options() (options []byte) {
	if f.Consistency != "" {
		options = appendQuoted(append(options, `,"consistency":`...), f.Consistency)
	}
	if f.MaxAge > 0 {
		options = appendQuoted(append(options, `,"freshness":`...), f.MaxAge.String())
	}
	if f.Strict {
		options = append(options, `,"freshness_strict":true`...)
	}
	return options
}

// Snapshot runs queries against one consistent snapshot of the database.
func (Database) Snapshot(freshness Freshness, queries ...Statement) error {
	if freshness.MaxAge < 0 {
		return invalidArgument("snapshot", "MaxAge must not be negative")
	}
	ops, err := operations("snapshot", queries, "", freshness.options())
	if err != nil {
		return err
	}
	response, err := sqlResult("snapshot", lockHost(), dbQueryBatch(text(ops)))
	if err != nil {
		return err
	}
	return response.decodeRows(queries)
}

// reply is the response to any database host function.
type reply struct {
	Rows         []byte
	RowsCount    int
	Columns      []string
	Types        []string
	RowsAffected int64
	LastInsertID int64
	RowsCut      bool
	Results      []reply
	FailedIndex  *int
	Error        string
	Code         string
	Unknown      bool
	Seq          int64
	PublishError string
	// Transaction is nil if the request has not reached one.
	Transaction *int64
	IsBusy      bool
}

func (r *reply) read(in *jsonReader) {
	rowsBytes := 0
	for ok := in.enter('{'); ok && in.more(); {
		switch in.text() {
		case "rows_count":
			r.RowsCount = int(in.integer())
		case "rows_bytes":
			rowsBytes = int(in.integer())
		case "rows":
			if in.peek(); rowsBytes > 0 && rowsBytes < len(in.data)-in.at {
				r.Rows = in.data[in.at:][:rowsBytes]
				in.at += rowsBytes
			} else {
				r.Rows = in.raw()
			}
		case "columns":
			for ok := in.enter('['); ok && in.more(); {
				r.Columns = append(r.Columns, in.text())
			}
		case "types":
			for ok := in.enter('['); ok && in.more(); {
				r.Types = append(r.Types, in.text())
			}
		case "rows_affected":
			r.RowsAffected = in.integer()
		case "last_insert_id":
			r.LastInsertID = in.integer()
		case "rows_cut":
			r.RowsCut = string(in.raw()) == "true"
		case "results":
			for ok := in.enter('['); ok && in.more(); {
				r.Results = append(r.Results, reply{})
				r.Results[len(r.Results)-1].read(in)
			}
		case "failed_index":
			index := int(in.integer())
			r.FailedIndex = &index
		case "error":
			r.Error = in.text()
		case "code":
			r.Code = in.text()
		case "outcome_unknown":
			r.Unknown = string(in.raw()) == "true"
		case "transaction":
			id := in.integer()
			r.Transaction = &id
		case "busy":
			r.IsBusy = string(in.raw()) == "true"
		case "seq":
			r.Seq = in.integer()
		case "publish_error":
			r.PublishError = in.text()
		default:
			in.raw()
		}
	}
}

func sqlResult(call string, lock hostLock, packed uint64) (*reply, error) {
	response, err := requiredBytes(call, lock, packed)
	if err != nil {
		return nil, err
	}
	return envelope(call, response)
}

// onlyResult is like sqlResult for a request with one statement.
func onlyResult(call string, lock hostLock, packed uint64) (*reply, error) {
	response, err := requiredBytes(call, lock, packed)
	if err != nil {
		return nil, err
	}
	out, err := parseReply(call, response)
	switch {
	case err != nil:
		return nil, err
	case out.Error != "":
		return nil, out.asError(call)
	case len(out.Results) != 1:
		return nil, &Error{Call: call, Code: "INTERNAL", Message: "invalid platform response: not one result"}
	case out.Results[0].Error != "":
		return nil, out.Results[0].asError(call)
	}
	return &out.Results[0], nil
}

func parseReply(call string, response []byte) (*reply, error) {
	var out reply
	in := jsonReader{data: response}
	if out.read(&in); in.broken {
		return nil, &Error{Call: call, Code: "INTERNAL", Message: "invalid platform response: not the expected JSON"}
	}
	return &out, nil
}

func envelope(call string, response []byte) (*reply, error) {
	out, err := parseReply(call, response)
	if err != nil || out.Error == "" {
		return out, err
	}
	if out.FailedIndex != nil {
		call = fmt.Sprintf("%s, statement %d", call, *out.FailedIndex+1)
	}
	return nil, out.asError(call)
}

func (r *reply) asError(call string) error {
	return &Error{Call: call, Code: r.Code, Message: r.Error, OutcomeUnknown: r.Unknown}
}

func (r *reply) result() Result {
	return Result{RowsAffected: r.RowsAffected, LastInsertID: r.LastInsertID}
}

func (r *reply) into(rows any) error {
	if r.RowsCut {
		return errors.New("the result exceeds the size limit")
	}
	return fillRows(rows, r.Rows, r.RowsCount)
}

func (r *reply) decodeRows(statements []Statement) error {
	for i := range r.Results {
		if r.Results[i].Error != "" {
			return r.Results[i].asError(fmt.Sprintf("statement %d", i+1))
		}
		if i < len(statements) && statements[i].rows != nil {
			if err := r.Results[i].into(statements[i].rows); err != nil {
				return fmt.Errorf("statement %d: %w", i+1, err)
			}
		}
	}
	return nil
}

func (r *reply) committed(statements []Statement) ([]Result, error) {
	results := make([]Result, len(r.Results))
	for i := range r.Results {
		results[i] = r.Results[i].result()
	}
	if err := r.decodeRows(statements); err != nil {
		return results, fmt.Errorf("the transaction is committed, but its rows cannot be read: %w", err)
	}
	return results, nil
}

const (
	requestStart = `{"exact_ops":[`
	// writes is the kind of a statement that may both read and write.
	writes = `,"kind":"exec"`
)

// oneOperation encodes a request with one statement.
func oneOperation(call, sql string, args []any, kind string) (string, error) {
	out, err := appendOperation(append(make([]byte, 0, 96+len(sql)), requestStart...), sql, args, kind)
	if err != nil {
		return "", invalid(call, err)
	}
	return view(append(out, "]}"...)), nil
}

// operations encodes a request with several statements. options holds comma-prefixed JSON members.
func operations(call string, statements []Statement, kind string, options []byte) (_ string, err error) {
	out := append(make([]byte, 0, 128*len(statements)), requestStart...)
	for i, statement := range statements {
		if out, err = appendOperation(appendComma(out), statement.sql, statement.args, kind); err != nil {
			return "", invalid(fmt.Sprintf("%s, statement %d", call, i+1), err)
		}
	}
	out = append(append(out, ']'), options...)
	return view(append(out, '}')), nil
}

// appendOperation encodes a statement. members holds comma-prefixed JSON members.
func appendOperation(out []byte, sql string, args []any, members string) (_ []byte, err error) {
	if !utf8.ValidString(sql) {
		return nil, errors.New("the statement is not UTF-8")
	}
	out = append(appendQuoted(append(out, `{"sql":`...), sql), members...)
	if len(args) > 0 {
		out = append(out, `,"args":`...)
		start := len(out)
		if out, err = appendArguments(out, args); err != nil {
			return nil, err
		}
		// A map or a struct that is meant for `:name` would be bound to it whole, as JSON.
		if len(args) == 1 && strings.HasPrefix(view(out[start:]), `["{`) && isComposite(args[0]) && hasNamedParameter(sql) {
			return nil, errNamedArguments
		}
	}
	return append(out, '}'), nil
}

func isComposite(arg any) bool {
	kind := reflect.Indirect(reflect.ValueOf(arg)).Kind()
	return kind == reflect.Map || kind == reflect.Struct
}

func hasNamedParameter(sql string) bool {
	isLetter := func(c byte) bool { return c == '_' || c|0x20 >= 'a' && c|0x20 <= 'z' }
	quotes := [...][2]string{{"'", "'"}, {`"`, `"`}, {"`", "`"}, {"[", "]"}, {"--", "\n"}, {"/*", "*/"}}
next:
	for inName := false; len(sql) > 1; {
		for _, quote := range quotes {
			if rest, isQuoted := strings.CutPrefix(sql, quote[0]); isQuoted {
				_, sql, _ = strings.Cut(rest, quote[1])
				inName = false
				continue next
			}
		}
		if !inName && strings.Contains(":@$", sql[:1]) && isLetter(sql[1]) {
			return true
		}
		inName, sql = isLetter(sql[0]), sql[1:]
	}
	return false
}
