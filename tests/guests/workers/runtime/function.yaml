# The default timeout could be too short on a busy machine.
name: bundled
wrangler: true
timeout: 300
