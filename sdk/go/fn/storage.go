package fn

import "time"

// StoragePut stores a file of the namespace and answers its content id, by which everybody in the
// namespace can read it. The name is for people.
func StoragePut(name string, content []byte) (string, error) {
	title, titleLen := text(name)
	bytes, bytesLen := raw(content)
	cid := taken(turn(), storagePut(title, titleLen, bytes, bytesLen))
	if len(cid) == 0 {
		return "", &Error{Call: "storage put", Message: "not stored; the log has the reason"}
	}
	return string(cid), nil
}

// StorageGet reads a file. Of a large one StorageRead gives parts.
func StorageGet(cid string) ([]byte, error) { return StorageRead(cid, 0, 0) }

// StorageRead reads up to length bytes of a file from a place on, and with length 0 the rest of it.
func StorageRead(cid string, from, length int64) ([]byte, error) {
	id, idLen := text(cid)
	content := taken(turn(), storageGet(id, idLen, from, length))
	if len(content) == 0 {
		// The platform answers the same when there is nothing to read.
		if size := storageSize(id, idLen); size >= 0 && from >= size {
			return []byte{}, nil
		}
		return nil, &Error{Call: "storage get", Message: "nothing there; the log has the reason if something failed"}
	}
	return content, nil
}

// StorageSize is the length of a file in bytes. One that is not there is an error.
func StorageSize(cid string) (int64, error) {
	size := storageSize(text(cid))
	if size < 0 {
		return 0, &Error{Call: "storage size", Message: "no such file; the log has the reason if something failed"}
	}
	return size, nil
}

// StorageURL is an address at which everybody can read a file, such as a page with <img src>. It has no host, and
// works on all of the platform's. An empty contentType follows from the file's name. With 0 for lives it lasts as
// long as the file.
func StorageURL(cid, contentType string, lives time.Duration) (string, error) {
	id, idLen := text(cid)
	kind, kindLen := text(contentType)
	path := taken(turn(), storageURL(id, idLen, kind, kindLen, seconds(lives)))
	if len(path) == 0 {
		return "", &Error{Call: "storage url", Message: "refused; the log has the reason"}
	}
	return string(path), nil
}

// StorageDelete removes a file from the namespace. One that is not there is no error.
func StorageDelete(cid string) error {
	return done("storage delete", storageDelete(text(cid)))
}
