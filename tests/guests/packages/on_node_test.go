package main

import (
	"strings"
	"testing"
	"time"

	"orama/fn"
	"orama/fn/fntest"
)

func TestTheNodeAnswers(t *testing.T) {
	fntest.Start(t)
	check := func(what string, right bool, err error) {
		t.Helper()
		if !right || err != nil {
			t.Fatalf("%s: %v", what, err)
		}
	}
	db := fn.DB()
	made, err := db.Exec("INSERT INTO notes(text) VALUES (?)", "go")
	check("exec", made.LastInsertID == 1, err)
	_, err = db.Transaction(fn.SQL("INSERT INTO notes(text) VALUES ('lost')"), fn.SQL("INSERT INTO notes(text) VALUES ('go')"))
	check("rollback", fn.Code(err) == "CONSTRAINT_VIOLATION", nil)
	var texts []string
	err = db.Query(&texts, "SELECT text FROM notes")
	check("query", len(texts) == 1 && texts[0] == "go", err)
	var count int64
	err = db.Snapshot(fn.Freshness{}, fn.SQL("SELECT count(*) FROM notes").Into(&count))
	check("snapshot", count == 1, err)

	check("cache set", true, fn.CacheSet("go", []byte{0, 255}, time.Minute))
	set, err := fn.CacheSetIfAbsent("go", "other", 0)
	check("if absent", !set, err)
	var value []byte
	found, err := fn.CacheGet("go", &value)
	check("cache get", found && string(value) == "\x00\xff", err)
	check("cache delete", true, fn.CacheDelete("go"))
	count, err = fn.CacheIncrement("go", 2, 0)
	check("cache increment", count == 2, err)
	check("a refusal", fn.Code(fn.CacheSet("", "x", 0)) == "INVALID_ARGUMENT", nil)
	count, err = fn.CacheIncrement("go", -2, time.Minute)
	check("a counter at 0", count == 0, err)

	cid, err := fn.StoragePut("a.txt", []byte("hello"))
	check("storage put", cid != "", err)
	same, err := fn.StoragePutReader("a.txt", strings.NewReader("hello"), 5)
	check("storage put from a reader", same == cid, err)
	part, err := fn.StorageRead(cid, 1, 3)
	check("storage read", string(part) == "ell", err)
	check("storage delete", fn.Code(fn.StorageDelete(cid)) == "CONFLICT", fn.StorageDeleteShared(cid))
	_, err = fn.StorageSize(cid)
	check("storage size", fn.Code(err) == "NOT_FOUND", nil)

	hash, err := fn.HashPassword("secret")
	check("hash", hash != "", err)
	matches, err := fn.VerifyPassword("secret", hash)
	check("the right password", matches, err)
	matches, err = fn.VerifyPassword("other", hash)
	check("a wrong password", !matches, err)
	token, err := fn.IssueToken("ada", nil, time.Minute)
	check("token", token != "", err)

	check("publish", true, fn.Publish("news", "1"))
	check("publish batch", true, fn.PublishBatch(fn.Message{Topic: "news", Data: "2"}))
	committed, err := fn.ExecAndPublish("news", "3", fn.SQL("DELETE FROM notes"))
	check("exec and publish", committed.Seq > 0, err)
}
