name: notify
internal: true
triggers:
  - topic: "chat:*"
retry:
  count: 5
  delay: 1
