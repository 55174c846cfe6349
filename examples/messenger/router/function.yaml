name: router
ws_persistent: true
ws_max_frame_bytes: 4096
