// A chat room that shows who is typing.
package main

import (
	"time"

	"orama/fn"
)

// The topic for the room's messages and typing state.
const room = "typing:lobby"

// update is a frame from the page: a user has started or stopped typing, or has sent a message.
type update struct {
	Name   string `json:"name"`
	Typing bool   `json:"typing"`
	Text   string `json:"text,omitempty"`
}

func init() {
	fn.OnOpen(func(client string) error {
		if err := fn.Bridge(client, room); err != nil {
			return err
		}
		// Send the current typing state. Later changes arrive through the topic.
		typing, err := fn.States(room)
		if err != nil {
			return err
		}
		return fn.Send(client, map[string]any{"typing": typing})
	})
	fn.OnFrame(func(client string, frame []byte) error {
		var in update
		if err := fn.ParseJSON(frame, &in); err != nil {
			return err
		}
		if in.Typing {
			// If the user closes the page, the platform clears this state and notifies the other clients.
			return fn.SetState(room, in.Name, nil, 30*time.Second)
		}
		if err := fn.ClearState(room, in.Name); err != nil || in.Text == "" {
			return err
		}
		return fn.Publish(room, in)
	})
}

func main() {}
