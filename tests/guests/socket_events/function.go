// A room with `ws_events`. The files beside this one do the same.
package main

import (
	"errors"
	"strings"

	"orama/fn"
)

func init() {
	fn.OnOpen(func(client string) error {
		if request, _ := fn.Incoming(); request.Param("room") == "" || fn.Trigger() != fn.TriggerWebSocket {
			return fn.Fail(403, "which room?")
		}
		return fn.Bridge(client, "room")
	})
	fn.OnFrame(func(client string, frame []byte) error {
		command, user, _ := strings.Cut(string(frame), " ")
		switch command {
		case "fail":
			return errors.New("on purpose")
		case "leave":
			_ = errors.Join(fn.Broadcast("room", "1"), fn.Send(client, "2"), fn.Broadcast("room", "3"))
			return fn.ErrClose
		case "mute":
			return errors.Join(fn.UnbridgeUser(user, "room"), fn.Broadcast("room", "muted"))
		case "kick":
			return fn.DisconnectUser(user)
		}
		return fn.Send(client, frame)
	})
	fn.OnClose(func(_, reason string) { _ = fn.Broadcast("room", fn.Caller().Subject+" "+reason) })
}

func main() { fn.ServeSockets() }
