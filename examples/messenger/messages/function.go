// Messages stores and lists messages. It inherits the router's user and connection, on whichever node it runs.
package main

import (
	"errors"

	"messenger/chat"
	"orama/fn"
)

func main() { fn.Handle(handle) }

func handle(request chat.Request) (any, error) {
	user := fn.Caller().Subject
	if request.Op == "history" {
		return nil, history(user)
	}
	return nil, send(chat.Message{ID: request.ID, Sender: user, Recipient: request.To, Text: request.Text})
}

func send(message chat.Message) error {
	insert := fn.SQL("INSERT INTO messages VALUES (?, ?, ?, ?)", message.Sender, message.ID, message.Recipient, message.Text)
	_, err := fn.ExecAndPublishJSON(chat.Inbox(message.Recipient), message, insert)
	var failure *fn.Error
	isDuplicate := errors.As(err, &failure) && failure.Code == "CONSTRAINT_VIOLATION"
	if err != nil && !isDuplicate {
		return err
	}
	reply("stored", message.ID)
	return nil
}

func history(user string) error {
	messages := []chat.Message{}
	const newest = "SELECT * FROM messages WHERE sender = ?1 OR recipient = ?1 ORDER BY rowid DESC LIMIT 30"
	if err := fn.DB().Query(&messages, newest, user); err != nil {
		return err
	}
	reply("history", messages)
	return nil
}

// reply ignores errors: a client that has left asks again when it is back.
func reply(kind string, value any) { _ = fn.Send(fn.SocketClient(), map[string]any{kind: value}) }
