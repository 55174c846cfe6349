name: notify
internal: true
triggers:
  - topic: "inbox:*"
retry:
  count: 5
  delay: 1
