// Uses the Go SDK's database, secrets and caller functions.
package main

import (
	"database/sql"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"orama/fn"
)

type person struct {
	ID    int64
	Name  string
	Tags  []string
	Photo []byte
	Boss  *int64 `json:"boss_id"`
	Born  time.Time
}

func main() { fn.Handle(use) }

// lost makes enough host calls from several goroutines to trigger garbage collection, and counts the lost results.
func lost() int64 {
	content := make([]byte, 800_000)
	if err := fn.CacheSet("large", content, time.Minute); err != nil {
		return -1
	}
	var missing atomic.Int64
	var all sync.WaitGroup
	for i := 0; i < 8; i++ {
		all.Add(1)
		go func() {
			defer all.Done()
			for j := 0; j < 10; j++ {
				var found []byte
				if _, err := fn.CacheGet("large", &found); err != nil || len(found) != len(content) {
					missing.Add(1)
				}
			}
		}()
	}
	all.Wait()
	return missing.Load()
}

func use(secret string) (map[string]any, error) {
	db := fn.DB()
	ada := person{1, "Ada", []string{"a", "ä"}, []byte{0, 255}, nil, time.Date(1815, 12, 10, 1, 2, 3, 500_000_000, time.UTC)}
	boss := ada.ID
	bob := person{2, "Bob", nil, nil, &boss, time.Date(1990, 1, 1, 0, 0, 0, 0, time.UTC)}
	_, err := db.Exec("CREATE TABLE people (id INTEGER PRIMARY KEY, name UNIQUE, tags, photo, boss_id, born)")
	if err != nil {
		return nil, err
	}
	const insert = "INSERT INTO people (name, tags, photo, boss_id, born) VALUES (?, ?, ?, ?, ?)"
	first, err := db.Exec(insert, ada.Name, ada.Tags, ada.Photo, ada.Boss, ada.Born)
	if err != nil {
		return nil, err
	}
	var count int
	both, err := db.Transaction(
		fn.SQL(insert, bob.Name, nil, bob.Photo, bob.Boss, bob.Born),
		fn.SQL("SELECT count(*) FROM people").Into(&count),
	)
	if err != nil {
		return nil, err
	}
	var people []person
	if err := db.Query(&people, "SELECT * FROM people ORDER BY id"); err != nil {
		return nil, err
	}
	if fmt.Sprint(people[0]) != fmt.Sprint(ada) || *people[1].Boss != boss || !people[1].Born.Equal(bob.Born) {
		return nil, fmt.Errorf("rows came back as %+v", people)
	}
	var names []string
	var bytes int
	err = db.Snapshot(fn.Freshness{Consistency: "none", MaxAge: time.Minute},
		fn.SQL("SELECT name FROM people ORDER BY id").Into(&names),
		fn.SQL("SELECT length(photo) FROM people WHERE id = ?", 1).Into(&bytes))
	if err != nil {
		return nil, err
	}

	var tags []sql.NullString
	if err := db.Query(&tags, "SELECT tags FROM people ORDER BY id"); err != nil || !tags[0].Valid || tags[1].Valid {
		return nil, fmt.Errorf("texts that may be missing came back as %+v, %v", tags, err)
	}

	_, taken := db.Exec(insert, "Ada", nil, nil, nil, nil)
	_, undone := db.Transaction(fn.SQL("DELETE FROM people"), fn.SQL("nonsense"))
	missing := db.Query(new(person), "SELECT * FROM people WHERE id = 3")
	key, err := fn.Secret(secret)
	if err != nil {
		return nil, err
	}
	_, unknown := fn.Secret("NOT_THERE")
	counted := []int64{fn.CacheAddFor("calls", 5, time.Hour), fn.CacheAddFor("calls", 1, time.Hour)}
	var set [2]bool
	for i := range set {
		if set[i], err = fn.CacheSetIfAbsent("once", "x", time.Hour); err != nil {
			return nil, err
		}
	}
	fn.LogError("seen", count, "people")
	return map[string]any{
		"first": []int64{first.RowsAffected, first.LastInsertID}, "second": both[0].LastInsertID, "count": count,
		"names": names, "bytes": bytes, "taken": fn.Code(taken), "undone": fmt.Sprint(undone),
		"missing": errors.Is(missing, fn.ErrNoRows), "secret": key, "unknown": fmt.Sprint(unknown),
		"lost": lost(), "caller": fn.Caller().Wallet, "env": fn.Env("PLACE"), "request": fn.RequestID(),
		"counted": counted, "set": set,
	}, nil
}
