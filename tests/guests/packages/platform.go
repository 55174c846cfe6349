// Uses the Go SDK's database, secrets and caller functions.
package main

import (
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"math/rand"
	"reflect"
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

	if err := roundTrips(); err != nil {
		return nil, err
	}

	_, taken := db.Exec(insert, "Ada", nil, nil, nil, nil)
	_, undone := db.Transaction(fn.SQL("DELETE FROM people"), fn.SQL("nonsense"))
	missing := db.Query(new(person), "SELECT * FROM people WHERE id = 3")
	key, err := fn.Secret(secret)
	if err != nil {
		return nil, err
	}
	_, unknown := fn.Secret("NOT_THERE")
	var counted [2]int64
	for i, by := range []int64{5, 1} {
		if counted[i], err = fn.CacheIncrement("calls", by, time.Hour); err != nil {
			return nil, err
		}
	}
	var set [2]bool
	for i := range set {
		if set[i], err = fn.CacheSetIfAbsent("once", "x", time.Hour); err != nil {
			return nil, err
		}
	}
	fmt.Print("printed")
	fn.LogError("seen", count, "people")
	return map[string]any{
		"first": []int64{first.RowsAffected, first.LastInsertID}, "second": both[0].LastInsertID, "count": count,
		"names": names, "bytes": bytes, "taken": fn.Code(taken), "undone": fmt.Sprint(undone),
		"missing": errors.Is(missing, fn.ErrNoRows), "secret": key, "unknown": fmt.Sprint(unknown),
		"lost": lost(), "caller": fn.Caller().Wallet, "env": fn.Env("PLACE"), "request": fn.RequestID(),
		"counted": counted, "set": set,
	}, nil
}

// scanned keeps what its Scan method gets.
type scanned struct{ value any }

func (s *scanned) Scan(value any) error        { s.value = value; return nil }
func (s scanned) Value() (driver.Value, error) { return s.value, nil }

// roundTrips sends generated values through each call that returns rows, into one reused variable.
func roundTrips() error {
	type row struct {
		Integer     int64
		Real        float64
		Text        string
		Bytes       []byte
		At          time.Time
		Counts      map[string]int
		Blob, Words scanned
		Optional    *scanned
	}
	random := rand.New(rand.NewSource(1))
	var got row
	for i := 0; i < 40; i++ {
		bytes := make([]byte, random.Intn(9))
		random.Read(bytes)
		text := string([]rune{random.Int31n(128), random.Int31n(0xd000), 0x10000 + random.Int31n(0xffff)})
		at := time.Unix(0, random.Int63()).UTC()
		want := row{int64(random.Uint64()), random.NormFloat64(), text, bytes, at, map[string]int{text: i}, scanned{bytes}, scanned{"AP8="}, nil}
		if i%3 == 0 {
			want.Optional = &scanned{bytes}
		}
		const query = "SELECT ? integer, ? real, ? text, ? bytes, ? at, ? counts, ? blob, ? words, ? optional"
		args := []any{want.Integer, want.Real, text, bytes, at, want.Counts, want.Blob, want.Words, want.Optional}
		statement := fn.SQL(query, args...).Into(&got)
		var err error
		switch i % 4 {
		case 0:
			err = fn.DB().Query(&got, query, args...)
		case 1:
			err = fn.DB().Snapshot(fn.Freshness{}, statement)
		case 2:
			_, err = fn.DB().Transaction(statement)
		case 3:
			_, err = fn.ExecAndPublish("rows", "{{seq}}", statement)
		}
		if err != nil || !reflect.DeepEqual(got, want) {
			return fmt.Errorf("case %d: %#v came back as %#v, %v", i, want, got, err)
		}
	}
	if err := fn.DB().Query(&got, "DELETE FROM people RETURNING photo AS blob"); fn.Code(err) != "INVALID_ARGUMENT" {
		return fmt.Errorf("a write as a query returned %v", err)
	}
	return nil
}
