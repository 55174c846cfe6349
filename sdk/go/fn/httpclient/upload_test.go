package httpclient

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/iotest"
)

type source struct {
	io.Reader
	isClosed bool
}

func (s *source) Close() error {
	s.isClosed = true
	return nil
}

type recorder struct {
	bytes.Buffer
	hasEnded bool
}

func (r *recorder) Close() error { return nil }

func (r *recorder) CloseWrite() error {
	r.hasEnded = true
	return nil
}

func TestOnlySmallBodiesInMemoryAreSentWhole(t *testing.T) {
	for _, c := range []struct {
		size                   int
		isInMemory, isStreamed bool
	}{
		{size: bufferedMax, isInMemory: true},
		{size: 5, isStreamed: true},
		{size: bufferedMax + chunkLen + 1, isStreamed: true},
		{size: bufferedMax + 1, isInMemory: true, isStreamed: true},
	} {
		content := bytes.Repeat([]byte("0123456"), c.size/7+1)[:c.size]
		var body io.Reader = bytes.NewReader(content)
		if !c.isInMemory {
			body = &source{Reader: iotest.DataErrReader(body)}
		}
		request, _ := http.NewRequest("PUT", "http://localhost/", body)
		sent, stream, err := splitBody(request)
		if err != nil || (stream != nil) != c.isStreamed {
			t.Fatalf("%+v: stream %v, error %v", c, stream != nil, err)
		}
		if stream != nil {
			var received recorder
			if err := upload(&received, stream); err != nil || !received.hasEnded {
				t.Fatalf("%+v: not ended: %v", c, err)
			}
			sent = received.Bytes()
		}
		if !bytes.Equal(sent, content) {
			t.Errorf("%+v: the %d bytes that were sent differ", c, len(sent))
		}
		if body, ok := body.(*source); ok && !body.isClosed {
			t.Errorf("%+v: not closed", c)
		}
	}
}

func TestAFailingBodyIsNotEnded(t *testing.T) {
	broken := errors.New("broken")
	body := &source{Reader: io.MultiReader(strings.NewReader("part"), iotest.ErrReader(broken))}
	var received recorder
	if err := upload(&received, body); err != broken || received.hasEnded || !body.isClosed {
		t.Fatalf("error %v, ended %v, closed %v", err, received.hasEnded, body.isClosed)
	}
}

func TestARepeatedRequestNeverSendsAnEmptyBody(t *testing.T) {
	request, _ := http.NewRequest("POST", "http://shop.test", strings.NewReader("order"))
	for attempt := 0; attempt < 3; attempt++ {
		if whole, _, err := splitBody(request); err != nil || string(whole) != "order" {
			t.Fatalf("attempt %d: got %q, %v", attempt, whole, err)
		}
	}
}
