# An RPC value of 20 MB is copied several times. The default timeout could be too short on a busy machine.
name: objects
wrangler: true
memory: 256
timeout: 240
