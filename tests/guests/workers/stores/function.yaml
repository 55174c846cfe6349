# The default timeout could be too short on a busy machine.
name: stores
wrangler: true
timeout: 300
