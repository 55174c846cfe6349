// Chance prints random results as JSON: numbers, the order of a map, and the choices of select.
// It also reads data that it built at startup, which must be intact in every invocation.
package main

import (
	crand "crypto/rand"
	"encoding/binary"
	"encoding/json"
	"hash/maphash"
	"io"
	mrand "math/rand"
	mrand2 "math/rand/v2"
	"os"
	"time"
)

var words = map[string]int{}

func init() {
	for i, word := range []string{"a", "b", "c", "d", "e", "f", "g", "h", "i", "j", "k", "l"} {
		words[word] = i
	}
}

// chosen notes which of several ready channels select takes, ten times.
func chosen() (order string) {
	first, second := make(chan int, 10), make(chan int, 10)
	for i := 0; i < 10; i++ {
		first <- i
		second <- i
	}
	for i := 0; i < 10; i++ {
		select {
		case <-first:
			order += "1"
		case <-second:
			order += "2"
		}
	}
	return order
}

func main() {
	started := time.Now()
	if _, err := io.ReadAll(os.Stdin); err != nil {
		panic(err)
	}
	var secret [8]byte
	if _, err := crand.Read(secret[:]); err != nil {
		panic(err)
	}
	order, sum := "", 0
	for word, i := range words {
		order += word
		sum += i + words[word]
	}
	time.Sleep(time.Millisecond)
	json.NewEncoder(os.Stdout).Encode(map[string]any{
		"numbers": []uint64{
			binary.LittleEndian.Uint64(secret[:]) >> 1, mrand.Uint64() >> 1, mrand2.Uint64() >> 1,
			maphash.String(maphash.MakeSeed(), "text") >> 1,
		},
		"order":  order,
		"chosen": chosen(),
		"sum":    sum,
		"now":    started.UnixMilli(),
		"slept":  time.Since(started).Microseconds(),
	})
}
