name: {{name}}
public: false   # true lets anyone invoke it, without a credential
memory: 64      # MB, 1 to 256
timeout: 30     # seconds, 1 to 300
retry:
  count: 0      # further attempts after a failed one
  delay: 5      # seconds before the first of them
env: {}         # NAME: "value", which the function can read
