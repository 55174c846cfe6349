package fn

import (
	"fmt"
	"io"
	"time"
)

// StoragePut stores a file and returns its content ID, which the whole namespace can use to read it. The name is a
// human-readable label.
func StoragePut(name string, content []byte) (string, error) {
	namePtr, nameLen := text(name)
	bytes, bytesLen := raw(content)
	cid := takeResult(lockHost(), storagePut(namePtr, nameLen, bytes, bytesLen))
	if len(cid) == 0 {
		return "", &Error{Call: "storage put", Message: "not stored; the log has the reason"}
	}
	return string(cid), nil
}

// StoragePutReader is like StoragePut for content that need not fit into memory. The length is -1 if it is unknown.
// Nothing is stored if the reader fails, or yields another number of bytes.
func StoragePutReader(name string, content io.Reader, length int64) (string, error) {
	cid, err := storeFile(name, content, length)
	if err != nil {
		return "", fmt.Errorf("storing %q: %w", name, err)
	}
	return cid, nil
}

// StorageGet reads a whole file. Use StorageRead to read a large file in parts.
func StorageGet(cid string) ([]byte, error) { return StorageRead(cid, 0, 0) }

// StorageRead reads up to length bytes of a file, starting at an offset. Length 0 reads to the end.
func StorageRead(cid string, from, length int64) ([]byte, error) {
	id, idLen := text(cid)
	content := takeResult(lockHost(), storageGet(id, idLen, from, length))
	if len(content) == 0 {
		// The host also returns nothing for an empty range.
		if size := storageSize(id, idLen); size >= 0 && from >= size {
			return []byte{}, nil
		}
		return nil, &Error{Call: "storage get", Message: "nothing there; the log has the reason if something failed"}
	}
	return content, nil
}

// StorageSize returns the size of a file in bytes. A missing file is an error.
func StorageSize(cid string) (int64, error) {
	size := storageSize(text(cid))
	if size < 0 {
		return 0, &Error{Call: "storage size", Message: "no such file; the log has the reason if something failed"}
	}
	return size, nil
}

// StorageURL returns a URL that serves a file without authentication, for example for <img src>. The URL has no
// host and works on every host of the platform. An empty contentType is derived from the file name. The URL expires
// after ttl; with 0 it is valid as long as the file exists.
func StorageURL(cid, contentType string, ttl time.Duration) (string, error) {
	id, idLen := text(cid)
	kind, kindLen := text(contentType)
	path := takeResult(lockHost(), storageURL(id, idLen, kind, kindLen, seconds(ttl)))
	if len(path) == 0 {
		return "", &Error{Call: "storage url", Message: "refused; the log has the reason"}
	}
	return string(path), nil
}

// StorageDelete removes a file from the namespace. A missing file is not an error.
func StorageDelete(cid string) error {
	return checkSuccess("storage delete", storageDelete(text(cid)))
}
