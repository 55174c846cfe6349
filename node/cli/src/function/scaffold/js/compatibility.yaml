compatibility: workers   # concurrent I/O, streaming, and waitUntil after the response
