# The default timeout could be too short on a busy machine.
wrangler: true
timeout: 240
