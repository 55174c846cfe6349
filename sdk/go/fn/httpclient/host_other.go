//go:build !wasm

package httpclient

import "errors"

func start(_, _ []byte) (operation, error) { return nil, errors.ErrUnsupported }
