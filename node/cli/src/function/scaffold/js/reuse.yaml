reuse: true   # faster; module-level variables survive between invocations
