package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"syscall"

	"function.local/differential/cases"
)

func init() { route("/files", useFiles) }

// errorName is needed because the numbers and texts of errors differ between systems.
func errorName(err error) string {
	for name, target := range map[string]error{
		"ENOENT": syscall.ENOENT, "EEXIST": syscall.EEXIST, "ENOTDIR": syscall.ENOTDIR, "EISDIR": syscall.EISDIR,
		"ENOTEMPTY": syscall.ENOTEMPTY, "EINVAL": syscall.EINVAL, "EBADF": syscall.EBADF, "EOF": io.EOF, "closed": os.ErrClosed,
	} {
		if errors.Is(err, target) {
			return name
		}
	}
	return fmt.Sprint(err != nil)
}

func useFiles(steps []cases.FileStep, report report) {
	root := must(os.MkdirTemp("", "differential"))
	defer os.RemoveAll(root)
	var files [3]*os.File
	defer func() {
		for _, file := range files {
			file.Close()
		}
	}()
	for _, step := range steps {
		result, err := useFile(step, root, &files[step.Handle])
		report(step, result, errorName(err))
	}
	_, err := os.ReadFile(".env")
	report(errorName(err))
}

func useFile(step cases.FileStep, root string, handle **os.File) (result any, err error) {
	path, file := filepath.Join(root, step.Path), *handle
	buffer := make([]byte, step.Size)
	switch step.Action {
	case "open":
		file.Close()
		flags := []int{os.O_RDONLY, os.O_WRONLY, os.O_RDWR}[step.Flags%3]
		for bit, flag := range []int{os.O_CREATE, os.O_APPEND, os.O_CREATE | os.O_EXCL, os.O_TRUNC} {
			if step.Flags/3&(1<<bit) != 0 {
				flags |= flag
			}
		}
		*handle, err = os.OpenFile(path, flags, 0o600)
		// Offsets in a directory depend on the file system.
		if info, _ := (*handle).Stat(); info != nil && info.IsDir() {
			err = (*handle).Close()
		}
		return nil, err
	case "close":
		return nil, file.Close()
	case "write":
		return file.Write(cases.Text(int(step.Size)))
	case "write at":
		return file.WriteAt(cases.Text(int(step.Size)), step.Offset)
	case "read":
		length, err := file.Read(buffer)
		return fmt.Sprintf("%q", buffer[:length]), err
	case "read at":
		length, err := file.ReadAt(buffer, step.Offset)
		return fmt.Sprintf("%q", buffer[:length]), err
	case "seek":
		return file.Seek(step.Offset-20, step.Flags%3)
	case "truncate":
		return nil, file.Truncate(step.Size)
	case "write file":
		return nil, os.WriteFile(path, cases.Text(int(step.Size)), 0o600)
	case "read file":
		content, err := os.ReadFile(path)
		return fmt.Sprintf("%q", content), err
	case "stat":
		info, err := os.Stat(path)
		if err != nil || info.IsDir() {
			return nil, err
		}
		return info.Size(), nil
	case "list":
		entries, err := os.ReadDir(path)
		return fmt.Sprint(entries), err
	case "mkdir":
		return nil, os.Mkdir(path, 0o700)
	case "mkdir all":
		return nil, os.MkdirAll(path, 0o700)
	case "remove":
		return nil, os.Remove(path)
	case "remove all":
		// Under a file, its error depends on the release of Go.
		os.RemoveAll(path)
		return nil, nil
	case "rename":
		return os.Rename(path, filepath.Join(root, step.Other)) != nil, nil
	}
	panic(step.Action)
}
