// Runs transactions of database/sql in each way to run code. WAY selects the program, and the input its case.
package main

import (
	"database/sql"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"time"

	"orama/fn"
	_ "orama/fn/fnsql"
)

var db, _ = sql.Open("orama", "")

// increment reads, lets other code run, and writes.
func increment(between func()) (n int, err error) {
	tx, err := db.Begin()
	if err != nil {
		return 0, err
	}
	defer tx.Rollback()
	if err = tx.QueryRow("SELECT n + 1 FROM counter").Scan(&n); err != nil {
		return 0, err
	}
	between()
	tx.Exec("UPDATE counter SET n = ?", n)
	return n, tx.Commit()
}

var kept *sql.Tx

func run(name string) (string, error) {
	n, err := 0, error(nil)
	switch name {
	case "increment":
		n, err = increment(func() {})
	case "goroutines":
		var group sync.WaitGroup
		failures := make([]error, 20)
		for i := range failures {
			group.Add(1)
			go func() {
				defer group.Done()
				// Together they take longer than one of them waits for another.
				_, failures[i] = increment(func() { time.Sleep(300 * time.Millisecond) })
			}()
		}
		group.Wait()
		err = errors.Join(failures...)
	case "overlap":
		n, _ = increment(func() { _, err = db.Begin() })
	case "write outside":
		n, err = increment(func() { db.Exec("UPDATE counter SET n = n + 100") })
	case "leave open":
		kept, _ = db.Begin()
		_, err = kept.Exec("UPDATE counter SET n = -1")
	case "continue":
		kept.Exec("UPDATE counter SET n = -2")
		err = kept.Commit()
	case "leave BEGIN open":
		_, err = db.Exec("BEGIN; UPDATE counter SET n = -3")
	case "panic":
		increment(func() { panic("on purpose") })
	}
	if err != nil {
		return fn.Code(err) + ": " + err.Error(), nil
	}
	return fmt.Sprint(n), nil
}

type object struct{ *fn.Object }

func (o object) run(name string) (string, error) {
	if name != "with storage" {
		return run(name)
	}
	n, err := increment(func() { o.Put("key", 1) })
	return fmt.Sprint(n), err
}

func init() {
	fn.OnFrame(func(client string, frame []byte) error {
		result, _ := run(string(frame))
		return fn.Send(client, result)
	})
}

func main() {
	fn.ServeObjects(fn.Class[object]{
		Name:    "Object",
		New:     func(o *fn.Object) (object, error) { return object{o}, nil },
		Methods: fn.Methods[object]{"run": fn.Method1(object.run)},
	})
	switch os.Getenv("WAY") {
	case "socket":
		fn.ServeSockets()
	case "workflow":
		fn.Workflow(func(_ int, step fn.Step) (int, error) {
			return fn.Do(step, "increment", func(fn.Attempt) (int, error) { return increment(func() {}) })
		})
	case "upload":
		fn.RunReader(func(body io.Reader) ([]byte, error) {
			n, err := increment(func() {
				fn.CacheIncrement("arrived", 1, 0)
				io.ReadAll(body)
			})
			return []byte(fmt.Sprint(n)), err
		})
	case "object":
		fn.Run(func(name []byte) ([]byte, error) {
			var result string
			stub, err := fn.Objects("Object").Named("only")
			if err == nil {
				err = stub.Call("run", &result, string(name))
			}
			return []byte(result), err
		})
	default:
		fn.Run(func(name []byte) ([]byte, error) {
			result, err := run(string(name))
			return []byte(result), err
		})
	}
}
