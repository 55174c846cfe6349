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
	cid, err := requiredBytes("storage put", lockHost(), storagePut(namePtr, nameLen, bytes, bytesLen))
	return string(cid), err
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

// StorageGet reads a whole file. A missing file is an error with the code NOT_FOUND. Use StorageRead to read a large
// file in parts.
func StorageGet(cid string) ([]byte, error) { return StorageRead(cid, 0, 0) }

// StorageRead reads up to length bytes of a file, starting at an offset. Length 0 reads to the end.
func StorageRead(cid string, from, length int64) ([]byte, error) {
	const call = "storage get"
	id, idLen := text(cid)
	content, err := optionalBytes(call, lockHost(), storageGet(id, idLen, from, length))
	if err != nil || len(content) > 0 {
		return content, err
	}
	// The host returns nothing both for a missing file and for an empty range.
	size, err := fileSize(call, cid)
	if err != nil {
		return nil, err
	}
	if from < size {
		// The file was stored between the two calls.
		return nil, noSuchFile(call)
	}
	return []byte{}, nil
}

// StorageSize returns the size of a file in bytes. A missing file is an error with the code NOT_FOUND.
func StorageSize(cid string) (int64, error) { return fileSize("storage size", cid) }

func fileSize(call, cid string) (int64, error) {
	size, err := ambiguousNumber(call, -1, lockHost(), storageSize(text(cid)))
	if err != nil {
		return 0, err
	}
	if size < 0 {
		return 0, noSuchFile(call)
	}
	return size, nil
}

func noSuchFile(call string) error {
	return &Error{Call: call, Code: "NOT_FOUND", Message: "no such file"}
}

// StorageURL returns a URL that serves a file without authentication, for example for <img src>. The URL has no
// host and works on every host of the platform. An empty contentType is derived from the file name. The URL expires
// after ttl; with 0 it is valid as long as the file exists.
func StorageURL(cid, contentType string, ttl time.Duration) (string, error) {
	id, idLen := text(cid)
	kind, kindLen := text(contentType)
	path, err := requiredBytes("storage url", lockHost(), storageURL(id, idLen, kind, kindLen, seconds(ttl)))
	return string(path), err
}

// StorageDelete removes a file from the namespace. A missing file is not an error. If the same bytes were stored more
// than once, it fails with the code CONFLICT, because another upload may still need them.
func StorageDelete(cid string) error {
	return checkSuccess("storage delete", lockHost(), storageDeleteUnshared(text(cid)))
}

// StorageDeleteShared removes a file for all who have stored it. Call it once no row refers to the file.
func StorageDeleteShared(cid string) error {
	return checkSuccess("storage delete", lockHost(), storageDelete(text(cid)))
}
