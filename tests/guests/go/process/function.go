// A web server for what has no native counterpart: the end of an invocation, its limits, and its start.
package main

import (
	"bytes"
	"context"
	"database/sql"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"strconv"
	"sync"
	"syscall"
	"time"

	"orama/fn"
	_ "orama/fn/fnsql"
	"orama/fn/web"
	"shared"
)

var (
	db, _    = sql.Open("orama", "")
	greeting = flag.String("greeting", "default", "")
	requests int
	jobs     = make(chan string, 1)
	debounce *time.Timer
)

// account has a method whose write must not be committed.
var account = fn.Class[*fn.Object]{
	Name: "Account",
	New:  func(object *fn.Object) (*fn.Object, error) { return object, nil },
	Methods: fn.Methods[*fn.Object]{
		"fail": fn.Method0(func(object *fn.Object) (any, error) {
			go fn.CacheIncrement("calls", 1, time.Minute)
			for start := time.Now(); time.Since(start) < 10*time.Millisecond; {
				object.Put("debit", 1)
			}
			panic("in the middle")
		}),
		"has": fn.Method0(func(object *fn.Object) (bool, error) { return object.Get("debit", new(int)) }),
	},
}

func main() {
	flag.Parse()
	fn.ServeObjects(account)
	switch os.Getenv("START") {
	case "fail":
		db.Ping()
		fmt.Fprintln(os.Stderr, "the setting is missing")
		os.Exit(1)
	case "return":
		fmt.Println("connecting to private-address")
		return
	case "migrated":
		if err := db.QueryRow("SELECT count(*) FROM settings").Scan(new(int)); err != nil {
			panic(err)
		}
	case "job":
		record("job")
		fmt.Println("private result")
		return
	}
	os.WriteFile(filepath.Join(os.TempDir(), "from-main"), []byte("settings"), 0o600)
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGTERM)
	defer signal.Stop(signals)
	db.SetConnMaxLifetime(time.Hour)
	go func() {
		go sleepForever()
		for text := range jobs {
			time.Sleep(5 * time.Millisecond)
			record(text)
		}
	}()
	debounce = time.AfterFunc(time.Hour, func() { record("debounce") })
	var again func()
	again = func() { time.AfterFunc(time.Millisecond, again) }
	again()
	http.HandleFunc("POST "+web.CronPath, func(http.ResponseWriter, *http.Request) { record("tick") })
	http.HandleFunc("/{route}", func(w http.ResponseWriter, r *http.Request) {
		requests++
		w.Header().Set("Requests", strconv.Itoa(requests))
		fmt.Fprint(w, routes[r.PathValue("route")](r.URL.RawQuery))
	})
	serveUploads()
	serveKeptWriter()
	serveLateWorkers()
	servePollers()
	serveOtherChannels()
	web.Serve(nil)
}

// serveUploads passes one body to a goroutine of main, without a channel, and returns while that still waits for more.
func serveUploads() {
	var body io.Reader
	var hasBody sync.WaitGroup
	var received bytes.Buffer
	hasBody.Add(1)
	go func() {
		hasBody.Wait()
		received.ReadFrom(body)
	}()
	http.HandleFunc("POST /hand-over", func(_ http.ResponseWriter, r *http.Request) {
		body = r.Body
		hasBody.Done()
		for int64(received.Len()) < r.ContentLength-1 {
			time.Sleep(time.Millisecond)
		}
	})
	http.HandleFunc("POST /count", func(w http.ResponseWriter, r *http.Request) {
		time.Sleep(10 * time.Millisecond)
		own, _ := io.Copy(io.Discard, r.Body)
		fmt.Fprint(w, own, received.Len())
	})
}

// serveKeptWriter keeps the first caller's writer, and uses it during later requests.
func serveKeptWriter() {
	var kept http.ResponseWriter
	http.HandleFunc("GET /keep", func(w http.ResponseWriter, r *http.Request) {
		if kept == nil {
			kept = w
			w.Header().Set("Set-Cookie", "session=first")
			fmt.Fprint(w, "first")
			return
		}
		_, err := fmt.Fprint(kept, "more")
		fmt.Fprint(w, err != nil, http.NewResponseController(kept).Flush() != nil)
	})
}

// serveLateWorkers has workers that do not wait for their channels yet when the handler sends.
func serveLateWorkers() {
	for name, size := range map[string]int{"buffered": 4, "unbuffered": 0, "forwarded": 4} {
		queue := make(chan string, size)
		var mayStart sync.WaitGroup
		mayStart.Add(1)
		go func() {
			mayStart.Wait()
			time.Sleep(time.Millisecond)
			for start := time.Now(); time.Since(start) < 10*time.Millisecond; {
				db.Ping()
			}
			for text := range queue {
				time.Sleep(5 * time.Millisecond)
				record(text)
			}
		}()
		entry := queue
		if name == "forwarded" {
			entry = make(chan string)
			go func() {
				for text := range entry {
					queue <- text
				}
			}()
		}
		routes[name] = func(string) any {
			mayStart.Done()
			entry <- name
			return "sent"
		}
	}
}

// servePollers has workers that never wait for their channels.
func servePollers() {
	const interval = 50 * time.Millisecond
	ticks := time.Tick(interval)
	for name, pause := range map[string]func(){
		"sleep": func() { time.Sleep(interval) },
		"after": func() { <-time.After(interval) },
		"tick":  func() { <-ticks },
	} {
		queue := make(chan string, 1)
		go func() {
			for {
				for pause(); len(queue) > 0; {
					text := <-queue
					time.Sleep(5 * time.Millisecond)
					record(text)
				}
			}
		}()
		routes["poll-"+name] = func(string) any {
			queue <- "poll-" + name
			return "sent"
		}
	}
}

// serveOtherChannels leaves values in channels that no worker waits for.
func serveOtherChannels() {
	pool, workerPool, jobs := make(chan int, 1), make(chan int, 1), make(chan int)
	signal, unread := make(chan struct{}, 1), make(chan int, 1)
	workerPool <- 1
	go func() {
		for range jobs {
			workerPool <- <-workerPool
		}
	}()
	routes["others"] = func(string) any {
		select {
		case <-pool:
		case <-make(chan int):
		default:
		}
		pool <- 1
		signal <- struct{}{}
		jobs <- 1
		transaction, _ := db.Begin()
		return transaction.Commit()
	}
	routes["unread"] = func(string) any {
		unread <- 1
		return "sent"
	}
}

func record(text string) {
	if _, err := db.Exec("INSERT INTO done VALUES (?)", text); err != nil {
		panic(err)
	}
}

func sleepForever() {
	for {
		time.Sleep(time.Second)
	}
}

// awaitRelease returns once the test has inserted its row.
func awaitRelease(pause func()) {
	for db.QueryRow("SELECT 1 FROM done WHERE text = 'release'").Scan(new(int)) != nil {
		pause()
	}
}

var routes = map[string]func(query string) any{
	"greeting": func(string) any { return *greeting },
	"query": func(string) any {
		ctx, cancel := context.WithCancel(context.Background())
		defer cancel()
		return db.QueryRowContext(ctx, "SELECT 1").Scan(new(int))
	},
	"later": func(name string) any {
		go func() {
			awaitRelease(func() { time.Sleep(5 * time.Millisecond) })
			<-time.After(5 * time.Millisecond)
			fmt.Println("printed later")
			record(name)
			panic("after the response")
		}()
		return "accepted"
	},
	"timer": func(string) any {
		time.AfterFunc(20*time.Millisecond, func() { record("timer") })
		debounce.Reset(20 * time.Millisecond)
		jobs <- "queued"
		go func() {
			ctx, cancel := context.WithTimeout(context.Background(), 100*time.Millisecond)
			defer cancel()
			<-ctx.Done()
			record("deadline")
		}()
		shared.Later(record)
		return "set"
	},
	"context": func(string) any {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		context.AfterFunc(ctx, cancel)
		return "set"
	},
	"object": func(string) any {
		stub, _ := fn.ObjectsOf("f", "Account").Named("a")
		var has bool
		failure := stub.Call("fail", nil)
		// The reset has broken the first stub.
		stub, _ = fn.ObjectsOf("f", "Account").Named("a")
		if err := stub.Call("has", &has); err != nil {
			return err
		}
		return fmt.Sprint(failure != nil, has)
	},
	"idle": func(address string) any {
		go func() {
			for range time.Tick(time.Second) {
			}
		}()
		go func() { <-make(chan int) }()
		go func() { time.Sleep(time.Hour) }()
		_, err := net.Dial("tcp", address)
		return err
	},
	"dial": func(address string) any {
		connection, err := net.Dial("tcp", address)
		if err == nil {
			connection.Close()
		}
		return err
	},
	"udp": func(address string) any {
		_, err := net.Dial("udp", address)
		return err
	},
	"files": func(action string) any {
		entries, _ := os.ReadDir(os.TempDir())
		switch action {
		case "keep":
			os.WriteFile("/tmp/kept", []byte("private"), 0o600)
		case "change":
			os.WriteFile("/tmp/from-main", []byte("private"), 0o600)
		case "remove":
			os.WriteFile("/tmp/removed", make([]byte, 1<<20), 0o600)
			os.Remove("/tmp/removed")
		}
		return len(entries)
	},
	"fill": func(string) any {
		file, _ := os.CreateTemp("", "")
		megabytes, chunk := 0, make([]byte, 1<<20)
		_, err := file.Write(chunk)
		for ; err == nil; _, err = file.Write(chunk) {
			megabytes++
		}
		return fmt.Sprint(megabytes, errors.Is(err, syscall.ENOSPC), errors.Is(os.WriteFile("/a", nil, 0o600), syscall.EROFS))
	},
	"garbage": func(megabytes string) any {
		count, _ := strconv.Atoi(megabytes)
		live := make([]*[128]*int, count<<10)
		for i := range 200 << 10 {
			live[i%len(live)] = new([128]*int)
		}
		runtime.KeepAlive(live)
		return "done"
	},
	"spin":  func(string) any { return spin() },
	"sleep": func(string) any { return doze() },
	"call":  func(string) any { return callSleeper() },
}

//go:noinline
func spin() (count int) {
	for ; count >= 0; count++ {
	}
	return count
}

//go:noinline
func doze() bool {
	// This goroutine is the last to run.
	go func() { <-make(chan int) }()
	time.Sleep(time.Hour)
	return true
}

//go:noinline
func callSleeper() error {
	_, err := fn.InvokeBytes("sleeper", nil)
	return err
}
