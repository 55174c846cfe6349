package main

import (
	"bufio"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/smtp"
	"syscall"
	"time"

	"function.local/differential/cases"
)

// mocks has the addresses of the driver's servers, by their names.
type mocks map[string]string

func init() {
	route("/sockets/echo", echo)
	route("/sockets/errors", socketErrors)
	route("/sockets/tls", secure)
	route("/sockets/mail", func(to mocks, report report) {
		report(smtp.SendMail(to["mail"], nil, "shop@a.test", []string{"ada@b.test"}, []byte("Subject: hi\r\n\r\n.dot")))
	})
	route("/sockets/upgrade", upgrade)
	route("/sockets/own", func(_ mocks, report report) {
		server := httptest.NewServer(http.NotFoundHandler())
		defer server.Close()
		report(must(http.Get(server.URL)).Status)
	})
	route("/contexts/client", clientLimits)
}

// echo sends more than the kernel buffers, while it reads.
func echo(to mocks, report report) {
	_, port, _ := net.SplitHostPort(to["echo"])
	connection := must(net.Dial("tcp", "localhost:"+port)).(*net.TCPConn)
	report(connection.RemoteAddr(), connection.SetKeepAlive(true), connection.SetNoDelay(true))
	written := make(chan error)
	go func() {
		_, err := connection.Write(cases.Text(8 << 20))
		written <- errors.Join(err, connection.CloseWrite())
	}()
	hash := sha256.New()
	report(io.Copy(hash, connection))
	report(hash.Sum(nil), <-written, connection.Close())
	_, err := connection.Write([]byte("late"))
	report(errors.Is(err, net.ErrClosed))
}

func socketErrors(to mocks, report report) {
	_, err := net.Dial("tcp", to["closed"])
	report(errors.Is(err, syscall.ECONNREFUSED))
	cancelled, cancel := context.WithCancel(context.Background())
	cancel()
	_, err = new(net.Dialer).DialContext(cancelled, "tcp", to["echo"])
	report(kind(err))
	connection := must(net.Dial("tcp", to["echo"]))
	connection.SetReadDeadline(time.Now().Add(10 * time.Millisecond))
	_, err = connection.Read(make([]byte, 1))
	report(kind(err))
	connection.SetReadDeadline(time.Time{})
	time.AfterFunc(10*time.Millisecond, func() { connection.Close() })
	_, err = connection.Read(make([]byte, 1))
	report(errors.Is(err, net.ErrClosed))
}

func secure(to mocks, report report) {
	for _, name := range []string{"", "other.test"} {
		connection, err := tls.Dial("tcp", to["https"], &tls.Config{ServerName: name})
		report(err)
		if err == nil {
			report(len(connection.ConnectionState().VerifiedChains[0]), connection.Close())
		}
	}
}

func upgrade(to mocks, report report) {
	request := must(http.NewRequest("GET", "http://"+to["http"]+"/?reply=upgrade", nil))
	request.Header = http.Header{"Connection": {"Upgrade"}, "Upgrade": {"echo"}}
	response := must(http.DefaultClient.Do(request))
	defer response.Body.Close()
	fmt.Fprintln(response.Body.(io.Writer), "ping")
	report(response.Status, must(bufio.NewReader(response.Body).ReadString('\n')))
}

// clientLimits ends requests whose server or body never does.
func clientLimits(to mocks, report report) {
	const limit = 30 * time.Millisecond
	silent := "http://" + to["silent"]
	reader, writer := io.Pipe()
	_, err := (&http.Client{Timeout: limit}).Post(silent, "text/plain", struct{ io.ReadCloser }{closeLater(reader, writer)})
	report(kind(err)[:2])
	_, err = (&http.Client{Transport: &http.Transport{ResponseHeaderTimeout: limit}}).Get(silent)
	report(kind(err))
	ctx, cancel := context.WithCancel(context.Background())
	time.AfterFunc(limit, cancel)
	_, err = http.DefaultClient.Do(must(http.NewRequestWithContext(ctx, "GET", silent, nil)))
	report(kind(err))
}

// closeLater ends the pipe well after the limit, because Go's own transport waits for the body's Read to return.
func closeLater(reader *io.PipeReader, writer *io.PipeWriter) io.ReadCloser {
	time.AfterFunc(time.Second, func() { writer.Close() })
	return reader
}
