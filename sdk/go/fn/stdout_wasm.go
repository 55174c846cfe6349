package fn

//go:wasmimport wasi_snapshot_preview1 fd_filestat_set_size
func setFileSize(descriptor int32, size uint64) uint32

// logStdout moves what has been printed from the response to the log.
func logStdout() { setFileSize(1, 0) }
