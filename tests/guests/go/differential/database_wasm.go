package main

import (
	"database/sql"

	_ "orama/fn/fnsql"
)

const isNative = false

func openDatabase() (*sql.DB, error) { return sql.Open("orama", "") }
