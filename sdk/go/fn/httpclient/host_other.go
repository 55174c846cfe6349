//go:build !wasm

package httpclient

import (
	"errors"
	"io"
)

func start(_, _ []byte) (io.ReadCloser, error) { return nil, errors.ErrUnsupported }
