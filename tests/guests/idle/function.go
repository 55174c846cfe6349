// Numbers its frames, or the words of its input. For a number, it keeps a block of that size.
package main

import (
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"time"

	"orama/fn"
)

var blocks [4][]byte
var frames int

func step(data string) string {
	frames++
	size, _ := strconv.Atoi(data)
	block := make([]byte, size)
	for at := 0; at < size; at += 997 {
		block[at] = byte(frames + at)
	}
	blocks[frames%4] = block
	return fmt.Sprintf("%d: %s", frames, data)
}

func init() {
	fn.OnFrame(func(client string, frame []byte) error { return fn.Send(client, step(string(frame))) })
}

func main() {
	input, _ := io.ReadAll(os.Stdin)
	for _, word := range strings.Fields(string(input)) {
		fmt.Println(step(word))
		time.Sleep(50 * time.Millisecond)
	}
}
