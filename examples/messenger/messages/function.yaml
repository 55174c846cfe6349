name: messages
invocable_by: [router]
retry:
  count: 5
  delay: 1
