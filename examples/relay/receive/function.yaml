name: receive
public: true
build:
  language: go
