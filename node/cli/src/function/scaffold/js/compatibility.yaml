compatibility: workers   # concurrent I/O, streaming, and waitUntil after the response
reuse: true              # faster; module-level variables survive between invocations
