package main

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"io"
	"math/big"
	"net"
	"net/http"
	"net/textproto"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"function.local/differential/cases"
)

// addresses has the mocks by their names.
var addresses = map[string]string{}

var received struct {
	sync.Mutex
	lines []string
}

func record(lines ...string) {
	received.Lock()
	defer received.Unlock()
	received.lines = append(received.lines, lines...)
}

func takeReceived() []string {
	received.Lock()
	defer received.Unlock()
	lines := received.lines
	received.lines = nil
	return lines
}

// startMocks returns their ports, with commas between them.
func startMocks(caFile string) string {
	config := &tls.Config{Certificates: []tls.Certificate{issue(caFile)}}
	for name, serve := range map[string]func(net.Conn){
		"http":   serveHTTP,
		"https":  func(connection net.Conn) { serveHTTP(tls.Server(connection, config)) },
		"echo":   func(connection net.Conn) { io.Copy(connection, connection) },
		"silent": func(connection net.Conn) { io.Copy(io.Discard, connection) },
		"mail":   func(connection net.Conn) { serveMail(connection, config) },
	} {
		listener := must(net.Listen("tcp", "127.0.0.1:0"))
		addresses[name] = listener.Addr().String()
		go func() {
			for {
				go func(connection net.Conn) {
					defer connection.Close()
					serve(connection)
				}(must(listener.Accept()))
			}
		}()
	}
	// A port that is bound and does not listen stays ours, and refuses connections.
	socket := must(syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0))
	if err := syscall.Bind(socket, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}); err != nil {
		panic(err)
	}
	addresses["closed"] = fmt.Sprint("127.0.0.1:", must(syscall.Getsockname(socket)).(*syscall.SockaddrInet4).Port)
	var ports []string
	for _, address := range addresses {
		ports = append(ports, strings.TrimPrefix(address, "127.0.0.1:"))
	}
	return strings.Join(ports, ",")
}

// issue writes a new CA to the file, and returns its certificate for 127.0.0.1.
func issue(caFile string) tls.Certificate {
	template := func(name string) *x509.Certificate {
		return &x509.Certificate{
			SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: name}, BasicConstraintsValid: true,
			NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(24 * time.Hour),
		}
	}
	ca, caKey := template("ca"), must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	ca.IsCA, ca.KeyUsage = true, x509.KeyUsageCertSign
	caBytes := must(x509.CreateCertificate(rand.Reader, ca, ca, caKey.Public(), caKey))
	if err := os.WriteFile(caFile, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: caBytes}), 0o600); err != nil {
		panic(err)
	}
	leaf, key := template("mock"), must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	leaf.IPAddresses, leaf.DNSNames = []net.IP{net.IPv4(127, 0, 0, 1)}, []string{"mock.test"}
	leafBytes := must(x509.CreateCertificate(rand.Reader, leaf, ca, key.Public(), caKey))
	return tls.Certificate{Certificate: [][]byte{leafBytes}, PrivateKey: key}
}

// serveHTTP writes its responses itself, so that they can be unusual.
func serveHTTP(connection net.Conn) {
	for reader := bufio.NewReader(connection); ; {
		request, err := http.ReadRequest(reader)
		if err != nil {
			return
		}
		body, err := io.ReadAll(request.Body)
		var headers []string
		for name, values := range request.Header {
			headers = append(headers, fmt.Sprintf("%s: %v", name, values))
		}
		slices.Sort(headers)
		record(fmt.Sprintln(request.Method, request.RequestURI, request.Host, request.TransferEncoding, sha256.Sum256(body), err))
		record(headers...)
		_, kind, _ := strings.Cut(request.RequestURI, "reply=")
		head, content := reply(kind)
		if request.Method == "HEAD" {
			content = ""
		}
		io.WriteString(connection, "HTTP/1.1 "+head+"\r\n\r\n"+content)
		if kind == "upgrade" {
			io.Copy(connection, reader)
		}
		if kind == "upgrade" || kind == "close" || kind == "cut" && content != "" {
			connection.Close()
			return
		}
	}
}

func reply(kind string) (head, body string) {
	const chunked = "200 OK\r\nTransfer-Encoding: chunked"
	sized := func(head, body string) (string, string) {
		return fmt.Sprintf("%s\r\nContent-Length: %d", head, len(body)), body
	}
	switch kind {
	case "gzip":
		var compressed bytes.Buffer
		writer := gzip.NewWriter(&compressed)
		writer.Write(cases.Text(100_000))
		writer.Close()
		return sized("200 OK\r\nContent-Encoding: gzip", compressed.String())
	case "brotli":
		return sized("200 OK\r\nContent-Encoding: br", "not decoded")
	case "chunks":
		return chunked, "3\r\none\r\n3\r\ntwo\r\n0\r\n\r\n"
	case "trailers":
		return chunked + "\r\nTrailer: x-sum, X-Absent", "3\r\none\r\n0\r\nX-Sum: 3\r\nX-Extra: 4\r\n\r\n"
	case "cut":
		return "200 OK\r\nContent-Length: 100", "a part"
	case "empty":
		return "204 No Content", ""
	case "reason":
		return sized("418 Out of Tea\r\nSet-Cookie: a=1\r\nset-cookie: b=2", "")
	case "redirect":
		return sized("307 Temporary Redirect\r\nLocation: /moved/../here?reply=plain", "")
	case "close":
		return "200 OK\r\nConnection: close", "until the end"
	case "upgrade":
		return "101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: echo", ""
	}
	return sized("200 OK", "plain")
}

func serveMail(connection net.Conn, config *tls.Config) {
	text := textproto.NewConn(connection)
	for response := "220 ready"; text.PrintfLine("%s", response) == nil; {
		if response == "220 go on" {
			text = textproto.NewConn(tls.Server(connection, config))
		}
		command, err := text.ReadLine()
		if err != nil {
			return
		}
		record(command)
		switch response = "250 ok"; command {
		case "EHLO localhost":
			response = "250-mock\r\n250 STARTTLS"
		case "STARTTLS":
			response = "220 go on"
		case "DATA":
			text.PrintfLine("354 go on")
			record(must(text.ReadDotLines())...)
		case "QUIT":
			response = "221 bye"
		}
	}
}
