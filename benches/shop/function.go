// The shop of app.js, with net/http.
package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"html"
	"io"
	"net/http"
	"strconv"
	"strings"

	"orama/fn"
	"orama/fn/web"
)

const (
	selectProduct = "SELECT id, name, cents, stock FROM products WHERE id = ?"
	selectCatalog = "SELECT id, name, cents, stock FROM products WHERE id > ? ORDER BY id LIMIT 20"
	insertOrder   = "INSERT INTO orders(product, quantity) VALUES(?, ?)"
)

type product struct {
	ID    int64  `json:"id"`
	Name  string `json:"name"`
	Cents int64  `json:"cents"`
	Stock int64  `json:"stock"`
}

func main() {
	http.HandleFunc("GET /status", status)
	http.HandleFunc("GET /products/{id}", oneProduct)
	http.HandleFunc("GET /cart", cart)
	http.HandleFunc("GET /catalog", catalog)
	http.HandleFunc("POST /orders", order)
	web.Serve(http.DefaultServeMux)
}

func status(w http.ResponseWriter, _ *http.Request) {
	respond(w, map[string]string{"shop": "open"}, nil)
}

func oneProduct(w http.ResponseWriter, r *http.Request) {
	var found product
	err := fn.DB().Query(&found, selectProduct, number(r.PathValue("id")))
	respond(w, found, err)
}

func cart(w http.ResponseWriter, r *http.Request) {
	ids := strings.Split(r.URL.Query().Get("ids"), ",")
	found, queries := make([]product, len(ids)), make([]fn.Statement, len(ids))
	for i, id := range ids {
		queries[i] = fn.SQL(selectProduct, number(id)).Into(&found[i])
	}
	respond(w, found, fn.DB().Snapshot(fn.Freshness{}, queries...))
}

func catalog(w http.ResponseWriter, r *http.Request) {
	var found []product
	if err := fn.DB().Query(&found, selectCatalog, number(r.URL.Query().Get("after"))); err != nil {
		respond(w, nil, err)
		return
	}
	w.Header().Set("Content-Type", "text/html; charset=UTF-8")
	io.WriteString(w, "<!doctype html><title>Catalog</title><ul>")
	for _, p := range found {
		fmt.Fprintf(w, `<li><a href="products/%d">%s</a> %d</li>`, p.ID, html.EscapeString(p.Name), p.Cents)
	}
	io.WriteString(w, "</ul>")
}

func order(w http.ResponseWriter, r *http.Request) {
	var item struct{ Product, Quantity int64 }
	if err := json.NewDecoder(r.Body).Decode(&item); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	result, err := fn.DB().Exec(insertOrder, item.Product, item.Quantity)
	respond(w, map[string]int64{"orders": result.RowsAffected}, err)
}

// number parses an ID. Invalid text gives 0, which matches no product.
func number(text string) int {
	value, _ := strconv.Atoi(text)
	return value
}

func respond(w http.ResponseWriter, value any, err error) {
	var body []byte
	if err == nil {
		body, err = fn.JSON(value)
	}
	switch {
	case errors.Is(err, fn.ErrNoRows):
		http.Error(w, "404 Not Found", http.StatusNotFound)
	case err != nil:
		http.Error(w, err.Error(), http.StatusInternalServerError)
	default:
		w.Header().Set("Content-Type", "application/json")
		w.Write(body)
	}
}
