name: objects
wrangler: true
timeout: 240
