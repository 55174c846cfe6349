//go:build !wasm

package main

import (
	"database/sql"

	_ "github.com/mattn/go-sqlite3"
)

const isNative = true

func openDatabase() (*sql.DB, error) { return sql.Open("sqlite3", "native.db?_sync=off") }
