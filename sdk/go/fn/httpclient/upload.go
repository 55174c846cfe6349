package httpclient

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
)

const (
	// The platform's limit for a request body that is passed in one piece.
	bufferedMax = 8 << 20
	chunkLen    = 64 << 10
)

// splitBody returns either the whole body of a request, or a reader to stream it from, which the caller closes.
func splitBody(request *http.Request, isInputStreamed bool) (whole []byte, stream io.ReadCloser, err error) {
	body := request.Body
	if body == nil || body == http.NoBody {
		return nil, nil, nil
	}
	// A body that cannot be replayed may be the invocation's input, wrapped in any number of readers.
	if request.ContentLength > bufferedMax || isInputStreamed && request.GetBody == nil {
		return nil, body, nil
	}
	whole, err = io.ReadAll(io.LimitReader(body, bufferedMax+1))
	if err == nil && len(whole) == 0 && request.ContentLength > 0 && request.GetBody != nil {
		// An earlier attempt has read the body. On a reused connection, net/http rewinds it too.
		body.Close()
		if body, err = request.GetBody(); err != nil {
			return nil, nil, err
		}
		whole, err = io.ReadAll(io.LimitReader(body, bufferedMax+1))
	}
	if err == nil && request.ContentLength > 0 && int64(len(whole)) != request.ContentLength {
		err = fmt.Errorf("http: ContentLength=%d with Body length %d", request.ContentLength, len(whole))
	}
	if err != nil || len(whole) <= bufferedMax {
		body.Close()
		return whole, nil, err
	}
	return nil, struct {
		io.Reader
		io.Closer
	}{io.MultiReader(bytes.NewReader(whole), body), body}, nil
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
