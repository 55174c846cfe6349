# The default timeout could be too short on a busy machine.
name: bindings
wrangler: true
timeout: 300
