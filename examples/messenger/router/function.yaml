name: router
ws_events: true
ws_ping: ping
ws_pong: pong
ws_max_frame_bytes: 4096
reuse: true
