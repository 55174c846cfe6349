# The default timeout could be too short on a busy machine.
name: rooms
wrangler: true
memory: 256
timeout: 240
