name: deliver
internal: true
env:
  TARGET_URL: http://127.0.0.1:8080/hook
retry:
  count: 5
  delay: 1
build:
  language: go
