// A net/http program with the habits of ordinary Go.
package main

import (
	"crypto/tls"
	"crypto/x509"
	"database/sql"
	"fmt"
	"io"
	"net/http"
	"os"
	"time"

	_ "orama/fn/fnsql"
	"orama/fn/web"
)

var (
	greeting    = os.Getenv("GREETING")
	invocations int
)

func fetch(client *http.Client, url string) any {
	response, err := client.Get(url)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	body, _ := io.ReadAll(response.Body)
	return string(body)
}

func lateInsert(db *sql.DB) { db.Exec("INSERT INTO missing DEFAULT VALUES") }

func main() {
	db, _ := sql.Open("orama", "")
	db.SetConnMaxLifetime(time.Minute)
	route := func(path string, respond func(*http.Request) any) {
		http.HandleFunc(path, func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, respond(r)) })
	}
	route("/env", func(*http.Request) any { return []string{greeting, os.Getenv("GREETING"), os.Getenv("TOKEN")} })
	route("/panic", func(*http.Request) any {
		fmt.Println("printed before a panic")
		panic("broken")
	})
	route("/spin", func(*http.Request) any {
		fmt.Println("printed before a timeout")
		for {
		}
	})
	route("/context", func(r *http.Request) any {
		deadline, hasDeadline := r.Context().Deadline()
		server, hasServer := r.Context().Value(http.ServerContextKey).(*http.Server)
		left := time.Until(deadline)
		return hasDeadline && left > 0 && left < 3100*time.Millisecond && hasServer && server.WriteTimeout == 0
	})
	route("/default", func(r *http.Request) any { return fetch(http.DefaultClient, r.FormValue("url")) })
	route("/own", func(r *http.Request) any {
		return fetch(&http.Client{Transport: &http.Transport{Proxy: http.ProxyFromEnvironment}}, r.FormValue("url"))
	})
	route("/roots", func(*http.Request) any {
		transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: x509.NewCertPool()}}
		return fetch(&http.Client{Transport: transport}, "https://127.0.0.1:1/")
	})
	route("/goroutine", func(*http.Request) any {
		go lateInsert(db)
		return "started"
	})
	// Its sender has yet to return when the handler does, but has no work left.
	route("/channel", func(*http.Request) any {
		results := make(chan int)
		for i := 0; i < 2; i++ {
			go func() { results <- 1 }()
		}
		return <-results + <-results
	})
	route("/sql", func(r *http.Request) any {
		var one int
		if err := db.QueryRowContext(r.Context(), "SELECT 1").Scan(&one); err != nil {
			return err
		}
		invocations += one
		return invocations
	})
	web.Serve(nil)
}
