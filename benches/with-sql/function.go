// A function that mostly uses the members: a secret, three queries, a cache read, and perhaps an insert with a message.
package main

import (
	"errors"
	"math/rand"

	"orama/fn"
)

type input struct {
	WriteOneIn int `json:"write_one_in"`
}

func handle(in input) (string, error) {
	if _, err := fn.Secret("KEY"); err != nil {
		return "", err
	}
	var product struct{ Name string }
	for id := 1; id <= 3; id++ {
		if err := fn.DB().Query(&product, "SELECT name FROM products WHERE id = ?", id); err != nil {
			return "", err
		}
	}
	var discount int
	if _, err := fn.CacheGet("discount", &discount); err != nil || rand.Intn(in.WriteOneIn) > 0 {
		return product.Name, err
	}
	_, err := fn.DB().Exec("INSERT INTO orders DEFAULT VALUES")
	return product.Name, errors.Join(err, fn.Publish("orders", product.Name))
}

func main() {
	fn.Handle(handle)
}
