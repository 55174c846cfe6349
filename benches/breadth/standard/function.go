// The operations of ../sdk that Go's standard library has.
package main

import (
	"database/sql"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"strconv"

	_ "orama/fn/fnsql"
	"orama/fn/web"
)

type item struct {
	ID, Stock   int64
	Name, Email string
	Price       float64
	Note        *string
}

var db, _ = sql.Open("orama", "")

func readItems(limit int) (int, error) {
	rows, err := db.Query("SELECT * FROM items LIMIT ?", limit)
	if err != nil {
		return 0, err
	}
	defer rows.Close()
	var items []item
	for rows.Next() {
		var it item
		if err := rows.Scan(&it.ID, &it.Name, &it.Email, &it.Price, &it.Stock, &it.Note); err != nil {
			return 0, err
		}
		items = append(items, it)
	}
	return len(items), rows.Err()
}

func transact(statements int, text string) error {
	tx, err := db.Begin()
	if err != nil {
		return err
	}
	defer tx.Rollback()
	for id := range statements {
		if _, err := tx.Exec("REPLACE INTO notes VALUES (?, ?)", id, text); err != nil {
			return err
		}
	}
	return tx.Commit()
}

func readAll(from io.ReadCloser) (int, error) {
	defer from.Close()
	content, err := io.ReadAll(from)
	return len(content), err
}

func run(operation string, size int, port string, body []byte) (int, error) {
	switch operation {
	case "rows":
		return readItems(size)
	case "blob":
		var data []byte
		err := db.QueryRow("SELECT data FROM documents WHERE size = ?", size).Scan(&data)
		return len(data), err
	case "text":
		var text string
		err := db.QueryRow("SELECT text FROM documents WHERE size = ?", size).Scan(&text)
		return len(text), err
	case "transaction":
		return size, transact(size, string(body))
	case "fetch":
		response, err := http.Get(fmt.Sprintf("http://127.0.0.1:%s/%d", port, size))
		if err != nil {
			return 0, err
		}
		return readAll(response.Body)
	case "tcp":
		connection, err := net.Dial("tcp", "127.0.0.1:"+port)
		if err != nil {
			return 0, err
		}
		fmt.Fprintln(connection, size)
		received, err := io.Copy(io.Discard, connection)
		return int(received), errors.Join(err, connection.Close())
	case "logs":
		for range size {
			log.Print(string(body))
		}
		return size, nil
	case "request":
		return len(body), nil
	}
	return 0, errors.New("unknown operation")
}

func handle(w http.ResponseWriter, r *http.Request) {
	size, _ := strconv.Atoi(r.PathValue("size"))
	body, err := io.ReadAll(r.Body)
	switch operation := r.PathValue("operation"); {
	case err != nil:
	case operation == "response":
		_, err = w.Write(make([]byte, size))
	case operation == "stream":
		for sent := 0; sent < size && err == nil; sent += len(body) {
			w.Write(body)
			err = http.NewResponseController(w).Flush()
		}
	default:
		if size, err = run(operation, size, r.PathValue("argument"), body); err == nil {
			fmt.Fprint(w, size)
		}
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
	}
}

func main() {
	http.HandleFunc("/{operation}/{size}/{argument}", handle)
	web.Serve(nil)
}
