// A function that mostly uses the members: a secret, three queries, a cache read, and perhaps an insert with a message.
package main

import (
	"errors"
	"math"
	"math/rand"
	"strconv"

	"orama/fn"
)

type input struct {
	WriteOneIn int `json:"write_one_in"`
}

// popularID draws one of 10,000 ids, each about as often as the inverse of its rank.
func popularID() int {
	return int(math.Pow(10_001, rand.Float64())) - 1
}

func handle(in input) (string, error) {
	if _, err := fn.Secret("KEY"); err != nil {
		return "", err
	}
	var product struct{ Name string }
	var id int
	for range 3 {
		id = popularID()
		if err := fn.DB().Query(&product, "SELECT name FROM products WHERE id = ?", id); err != nil {
			return "", err
		}
	}
	var discount int
	if _, err := fn.CacheGet("discount:"+strconv.Itoa(id), &discount); err != nil || rand.Intn(in.WriteOneIn) > 0 {
		return product.Name, err
	}
	_, err := fn.DB().Exec("INSERT INTO orders DEFAULT VALUES")
	return product.Name, errors.Join(err, fn.Publish("orders", product.Name))
}

func main() {
	fn.Handle(handle)
}
