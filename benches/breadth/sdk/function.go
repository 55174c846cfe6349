// Each feature through the Go SDK. The path is /OPERATION/SIZE/ARGUMENT, and the response is the size that was handled.
package main

import (
	"crypto/ed25519"
	"errors"
	"strconv"
	"strings"

	"orama/fn"
)

type item struct {
	ID, Stock   int64
	Name, Email string
	Price       float64
	Note        *string
}

var key = ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))

func run(operation string, size int, argument string, body []byte) (int, error) {
	switch operation {
	case "rows":
		var items []item
		err := fn.DB().Query(&items, "SELECT * FROM items LIMIT ?", size)
		return len(items), err
	case "blob":
		var data []byte
		err := fn.DB().Query(&data, "SELECT data FROM documents WHERE size = ?", size)
		return len(data), err
	case "text":
		var text string
		err := fn.DB().Query(&text, "SELECT text FROM documents WHERE size = ?", size)
		return len(text), err
	case "inserts":
		var statements []fn.Statement
		for id := range size {
			statements = append(statements, fn.SQL("REPLACE INTO notes VALUES (?, ?)", id, string(body)))
		}
		results, err := fn.DB().Transaction(statements...)
		return len(results), err
	case "cache-set":
		return len(body), fn.CacheSet("go"+strconv.Itoa(size), body, 0)
	case "cache-get":
		var value []byte
		_, err := fn.CacheGet("go"+strconv.Itoa(size), &value)
		return len(value), err
	case "file-put":
		_, err := fn.StoragePut("file", body)
		return len(body), err
	case "file-get":
		content, err := fn.StorageGet(argument)
		return len(content), err
	case "fetch":
		response, err := fn.Fetch(fn.Request{URL: "http://127.0.0.1:" + argument + "/" + strconv.Itoa(size)})
		return len(response.Body), err
	case "publish":
		messages := make([]fn.Message, size)
		for i := range messages {
			messages[i] = fn.Message{Topic: "news", Data: body}
		}
		return size, fn.PublishBatch(messages...)
	case "secret":
		value, err := fn.Secret("KEY" + strconv.Itoa(size))
		return len(value), err
	case "logs":
		for range size {
			fn.Log(string(body))
		}
		return size, nil
	case "invoke":
		output, err := fn.InvokeBytes("echo", body)
		return len(output), err
	case "request":
		return len(body), nil
	case "sign":
		return len(ed25519.Sign(key, body)), nil
	}
	return 0, errors.New("unknown operation")
}

func handle(body []byte) ([]byte, error) {
	request, _ := fn.Incoming()
	path := strings.Split(request.Path, "/")
	size, err := strconv.Atoi(path[2])
	if err != nil {
		return nil, err
	}
	switch path[1] {
	case "response":
		return nil, fn.SetResponse(200, nil, make([]byte, size))
	case "stream":
		err = fn.SetResponse(200, nil, nil)
		for sent := 0; sent < size && err == nil; sent += len(body) {
			err = fn.Stream(body)
		}
		return nil, err
	}
	if size, err = run(path[1], size, path[3], body); err != nil {
		return nil, err
	}
	return nil, fn.SetResponse(200, nil, strconv.Itoa(size))
}

func main() { fn.Run(handle) }
