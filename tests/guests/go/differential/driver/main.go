// The driver of the differential test. It prints the ports of its mocks, and reads the URLs of the native program and
// of a node. It then sends both the same cases, and fails if they respond differently or the mocks receive different
// requests.
//
//	driver SEED ROUNDS CA_FILE REFERENCE
package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"math/rand"
	"mime/multipart"
	"net/http"
	"os"
	"strconv"
	"strings"

	"function.local/differential/cases"
)

// The hosts of the node's two sites. One has `stream: true` and `reuse: true`.
var sites = []string{"ns-plain.example.com", "ns-streams.example.com"}

var (
	native, node string
	random       *rand.Rand
	failures     int
	reachedMocks int
)

var client = http.Client{
	Transport:     &http.Transport{DisableCompression: true, DisableKeepAlives: true},
	CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func pick[T any](items ...T) T { return items[random.Intn(len(items))] }

func main() {
	random = rand.New(rand.NewSource(int64(must(strconv.ParseUint(os.Args[1], 10, 64)))))
	checkDifferencesAreListed(string(must(os.ReadFile(os.Args[4]))))
	fmt.Println(startMocks(os.Args[3]))
	must(fmt.Scan(&native, &node))
	for _, site := range sites {
		for _, path := range []string{"echo", "errors", "tls", "mail", "upgrade", "own"} {
			compareRoute(site, "/sockets/"+path, addresses)
		}
		compareRoute(site, "/contexts/client", addresses)
		compareRoute(site, "/contexts/sql", addresses)
		compareUpload(site)
	}
	rounds := must(strconv.Atoi(os.Args[2]))
	for round := rounds; round > 0 && failures < 5; round-- {
		compare(serverCase(pick(sites...)))
		compareRoute(pick(sites...), "/client", clientCase())
		if round%4 == 0 {
			compareRoute(pick(sites...), "/files", fileCase())
			compareRoute(pick(sites...), "/sql", sqlCase())
		}
	}
	// Calls that fail on both sides would be equal too.
	if failures == 0 && reachedMocks < rounds*3/4 {
		panic(fmt.Sprint("only ", reachedMocks, " cases have reached a mock"))
	}
	if failures > 0 {
		os.Exit(1)
	}
}

type request struct {
	site, method, target string
	headers              http.Header
	body                 []byte
	// mustSucceed keeps two failures from passing as equal.
	mustSucceed bool
}

type result struct {
	status   int
	headers  http.Header
	body     string
	isBroken bool
	received []string
}

func (r request) send(base string) (got result) {
	outgoing := must(http.NewRequest(r.method, base+r.target, bytes.NewReader(r.body)))
	outgoing.Host, outgoing.Header = r.site, r.headers.Clone()
	response, err := client.Do(outgoing)
	if err == nil {
		var body []byte
		body, err = io.ReadAll(response.Body)
		response.Body.Close()
		got = result{status: response.StatusCode, headers: response.Header, body: string(body)}
	}
	got.isBroken, got.received = err != nil, takeReceived()
	return got
}

func (r result) lines() []string {
	head := fmt.Sprint(r.status, " ", r.headers, " broken: ", r.isBroken)
	return append(append([]string{head}, r.received...), strings.Split(r.body, "\n")...)
}

func compare(r request) {
	want, got := r.send(native), r.send(node)
	if r.mustSucceed && want.status != http.StatusOK {
		panic(fmt.Sprintf("%s %s fails natively: %v", r.target, r.body, want))
	}
	reachedMocks += min(1, len(got.received))
	for _, difference := range differences {
		difference.remove(r, &want, &got)
	}
	wanted, gotten := append(want.lines(), "the end"), append(got.lines(), "the end")
	for i := range min(len(wanted), len(gotten)) {
		if wanted[i] != gotten[i] {
			failures++
			start := 0
			for end := min(len(wanted[i]), len(gotten[i])) - 200; start < end && wanted[i][start+200] == gotten[i][start+200]; {
				start++
			}
			fmt.Printf("%s %s%s %v %.400s\n  natively:  %.500q\n  on a node: %.500q\n\n",
				r.method, r.site, r.target, r.headers, r.body, wanted[i][start:], gotten[i][start:])
			return
		}
	}
}

func compareRoute(site, path string, given any) {
	compare(request{site, "POST", path, http.Header{}, must(json.Marshal(given)), true})
}

func compareUpload(site string) {
	var body bytes.Buffer
	form := multipart.NewWriter(&body)
	must(must(form.CreateFormFile("photo", "a.jpg")).Write(cases.Text(2 << 20)))
	form.Close()
	compare(request{site, "POST", "/upload", http.Header{"Content-Type": {form.FormDataContentType()}}, body.Bytes(), true})
}
