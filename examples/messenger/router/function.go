// The router handles the events of all connections. It keeps no instance for a connection, so idle users cost little.
package main

import (
	"errors"
	"time"

	"messenger/chat"
	"orama/fn"
)

// request is a frame from a client.
type request struct {
	Op string `json:"op"`
	// ID comes back in the reply. A client repeats a request that gets none.
	ID string `json:"id"`
	// To is a conversation. For "send" and "typing", it may be an address.
	To    string `json:"to"`
	Text  string `json:"text"`
	User  string `json:"user"`
	After int64  `json:"after"`
}

type reply struct {
	ID     string `json:"reply"`
	Result any    `json:"result,omitempty"`
	Error  string `json:"error,omitempty"`
}

// rejection is an error for the user to read. Repeating the request at once would not help.
type rejection string

func (r rejection) Error() string { return string(r) }

func init() {
	fn.OnOpen(open)
	fn.OnFrame(route)
}

func main() { fn.ServeSockets() }

func open(client string) error {
	user := fn.Caller().Subject
	if !chat.IsAddress(user) {
		return fn.Fail(401, "sign in with a wallet")
	}
	return fn.Bridge(client, chat.Inbox(user))
}

func route(client string, frame []byte) error {
	var request request
	if err := fn.ParseJSON(frame, &request); err != nil {
		return err
	}
	result, err := handle(client, fn.Caller().Subject, request)
	var rejected rejection
	if err != nil && !errors.As(err, &rejected) {
		return err
	}
	// A client that has left asks again when it is back.
	_ = fn.Send(client, reply{request.ID, result, string(rejected)})
	return nil
}

func handle(client, user string, request request) (any, error) {
	switch request.Op {
	case "sync":
		return subscribe(client, user)
	case "history":
		return history(user, request.To, request.After)
	case "send":
		return nil, send(chat.Message{Conversation: request.To, Sender: user, ID: request.ID, Text: request.Text})
	case "add":
		return nil, add(user, request.To, request.User)
	case "remove":
		return nil, remove(user, request.To, request.User)
	case "typing":
		return nil, typing(user, request.To)
	}
	return nil, rejection("There is no such operation.")
}

func typing(user, to string) error {
	topic := chat.Inbox(to)
	if !chat.IsAddress(to) {
		if err := requireMember(to, user); err != nil {
			return err
		}
		topic = chat.Topic(to)
	}
	// The platform clears it after this time, or when the connection or its node ends.
	return fn.SetState(topic, user, nil, 5*time.Second)
}
