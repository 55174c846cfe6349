// Reports how much its first use of encoding/json allocates, and runs code with many kinds of jumps.
package main

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"runtime"
)

type order struct {
	Items []struct {
		Name string `json:"name"`
	} `json:"items"`
}

type price int

type offer struct {
	Price price `json:"price"`
}

var calls int

func (price) MarshalJSON() ([]byte, error) { calls++; return []byte("1"), nil }

func divide(n int, results chan<- int) {
	defer func() {
		if recover() != nil {
			results <- -1
		}
	}()
	runtime.GC()
	results <- 12 / n
}

func main() {
	input, _ := io.ReadAll(os.Stdin)
	for string(input) == "spin" {
	}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	json.Unmarshal([]byte(`{"items":[{"name":"tea"}]}`), new(order))
	runtime.ReadMemStats(&after)
	json.Marshal(new(offer))
	results := make(chan int)
	sum := 0
	for n := 0; n < 5; n++ {
		go divide(n, results)
		sum += <-results
	}
	fmt.Printf(`{"result":[%d,%d],"allocations":%d}`, sum, calls, after.Mallocs-before.Mallocs)
}
