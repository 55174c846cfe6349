// The bank of server.js, with net/http and database/sql. It does not retry a transfer.
package main

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"io"
	"net/http"

	_ "orama/fn/fnsql"
	"orama/fn/web"
)

const (
	selectBalance  = "SELECT cents FROM accounts WHERE id = ?"
	updateBalance  = "UPDATE accounts SET cents = ? WHERE id = ?"
	selectBalances = "SELECT json_group_array(cents ORDER BY id) FROM accounts"
)

type transfer struct{ From, To, Cents int64 }

var db *sql.DB

func main() {
	var err error
	if db, err = sql.Open("orama", ""); err != nil {
		panic(err)
	}
	http.HandleFunc("POST /transfers", postTransfer)
	http.HandleFunc("GET /balances", getBalances)
	web.Serve(http.DefaultServeMux)
}

func (t transfer) run(ctx context.Context) error {
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback()
	var source, target int64
	if err := tx.QueryRow(selectBalance, t.From).Scan(&source); err != nil {
		return err
	}
	if err := tx.QueryRow(selectBalance, t.To).Scan(&target); err != nil {
		return err
	}
	if source < t.Cents {
		return errors.New("insufficient funds")
	}
	if _, err := tx.Exec(updateBalance, source-t.Cents, t.From); err != nil {
		return err
	}
	if _, err := tx.Exec(updateBalance, target+t.Cents, t.To); err != nil {
		return err
	}
	return tx.Commit()
}

func postTransfer(w http.ResponseWriter, r *http.Request) {
	var t transfer
	err := json.NewDecoder(r.Body).Decode(&t)
	if err == nil {
		err = t.run(r.Context())
	}
	respond(w, "true", err)
}

func getBalances(w http.ResponseWriter, _ *http.Request) {
	var balances string
	err := db.QueryRow(selectBalances).Scan(&balances)
	respond(w, balances, err)
}

func respond(w http.ResponseWriter, body string, err error) {
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	io.WriteString(w, body)
}
