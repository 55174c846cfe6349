// The router holds one connection. It hands slow work to other functions, so it is always ready for the next frame.
package main

import (
	"time"

	"messenger/chat"
	"orama/fn"
)

func init() {
	fn.OnOpen(open)
	fn.OnFrame(route)
}

func main() {}

func open(client string) error {
	user := fn.Caller().Subject
	if !chat.IsAddress(user) {
		return fn.Fail(401, "sign in with a wallet")
	}
	return fn.Bridge(client, chat.Inbox(user))
}

func route(client string, frame []byte) error {
	var request chat.Request
	if err := fn.ParseJSON(frame, &request); err != nil {
		return err
	}
	user := fn.Caller().Subject
	switch {
	case request.Op == "typing" && chat.IsAddress(request.To):
		// The platform clears it after this time, or when the connection closes.
		return fn.SetState(chat.Inbox(request.To), user, nil, 5*time.Second)
	case request.Op == "history", request.Op == "send" && chat.IsAddress(request.To) && request.ID != "":
		// The key keeps each user's messages in order.
		_, err := fn.InvokeAsyncWith("messages", request, fn.InvokeOptions{Key: user})
		return err
	}
	return fn.Send(client, map[string]string{"rejected": request.ID})
}
