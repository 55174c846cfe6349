name: receive
public: true
raw_http_response: true
build:
  language: go
