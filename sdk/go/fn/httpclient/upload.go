package httpclient

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"slices"
)

const (
	// The platform's limit for a request body that is passed in one piece.
	bufferedMax = 8 << 20
	chunkLen    = 64 << 10
)

// splitBody returns either the whole body of a request, or a reader to stream it from, which the caller closes.
func splitBody(request *http.Request) (whole []byte, stream io.ReadCloser, err error) {
	body := request.Body
	if body == nil || body == http.NoBody {
		return nil, nil, nil
	}
	if request.ContentLength == 0 && lacksBodyUsually(request.Method) {
		// Like net/http, send no chunks unless there is a first byte.
		first := make([]byte, 1)
		if _, err := io.ReadFull(body, first); err != nil {
			body.Close()
			if err == io.EOF {
				err = nil
			}
			return nil, nil, err
		}
		return nil, struct {
			io.Reader
			io.Closer
		}{io.MultiReader(bytes.NewReader(first), body), body}, nil
	}
	// Only a body that can be replayed is in memory. Another may block, and the request's context must still end it.
	if request.GetBody == nil || request.ContentLength <= 0 || request.ContentLength > bufferedMax {
		return nil, body, nil
	}
	whole, err = readAndClose(body)
	if err == nil && len(whole) == 0 {
		// An earlier attempt has read the body. On a reused connection, net/http rewinds it too.
		if body, err = request.GetBody(); err != nil {
			return nil, nil, err
		}
		whole, err = readAndClose(body)
	}
	if err == nil && int64(len(whole)) != request.ContentLength {
		err = fmt.Errorf("http: ContentLength=%d with Body length %d", request.ContentLength, len(whole))
	}
	return whole, nil, err
}

func lacksBodyUsually(method string) bool {
	return slices.Contains([]string{"", "GET", "HEAD", "DELETE", "OPTIONS", "PROPFIND", "SEARCH"}, method)
}

func readAndClose(body io.ReadCloser) ([]byte, error) {
	defer body.Close()
	return io.ReadAll(io.LimitReader(body, bufferedMax+1))
}

// upload sends a body and closes it. It returns only the body's own errors: if the request takes no more of it, the
// operation's frames hold the response or the reason.
func upload(request operation, body io.ReadCloser) error {
	defer body.Close()
	chunk := make([]byte, chunkLen)
	for {
		length, err := body.Read(chunk)
		if err != nil && err != io.EOF {
			return err
		}
		if length > 0 {
			if _, err := request.Write(chunk[:length]); err != nil {
				return nil
			}
		}
		if err == io.EOF {
			request.CloseWrite()
			return nil
		}
	}
}
