# Less memory than the largest bodies. The default timeout could be too short on a busy machine.
name: bodies
wrangler: true
memory: 32
timeout: 300
