package main

import (
	"messenger/chat"
	"orama/fn"
)

// How often a message competes for its conversation's next number, before its client must repeat it.
const attempts = 10

func send(message chat.Message) (err error) {
	if message.ID == "" {
		return rejection("A message needs an id.")
	}
	if to := message.Conversation; chat.IsAddress(to) {
		message.Conversation = chat.Direct(message.Sender, to)
		if err := join(message.Conversation, message.Sender, to); err != nil {
			return err
		}
	}
	for range attempts {
		if err = store(message); fn.Code(err) != "CONSTRAINT_VIOLATION" {
			break
		}
	}
	return err
}

// store numbers a message, and commits and publishes it together. The platform's own `seq` would not do, because it
// counts all conversations, so a client could not tell a gap from it.
func store(message chat.Message) error {
	var rows []struct{ Last, Copies int64 }
	const query = `SELECT (SELECT ifnull(max(number), 0) FROM messages WHERE conversation = ?1) AS last,
		(SELECT count(*) FROM messages WHERE sender = ?2 AND id = ?3) AS copies
		FROM members WHERE conversation = ?1 AND user = ?2`
	if err := fn.DB().Query(&rows, query, message.Conversation, message.Sender, message.ID); err != nil {
		return err
	}
	if len(rows) == 0 {
		return errNotMember
	}
	if rows[0].Copies > 0 {
		return nil
	}
	message.Number = rows[0].Last + 1
	// This violates a constraint if the number was taken, or the sender removed, since the query.
	const insert = `INSERT INTO messages
		VALUES (?1, ?2, (SELECT user FROM members WHERE conversation = ?1 AND user = ?3), ?4, ?5)`
	statement := fn.SQL(insert, message.Conversation, message.Number, message.Sender, message.ID, message.Text)
	_, err := fn.ExecAndPublishJSON(chat.Topic(message.Conversation), message, statement)
	return err
}

// history returns the next messages after a number. Only members get any.
func history(user, conversation string, after int64) ([]chat.Message, error) {
	messages := []chat.Message{}
	// 40 of the longest messages fit into a frame.
	const query = `SELECT messages.* FROM members JOIN messages USING (conversation)
		WHERE conversation = ? AND user = ? AND number > ? ORDER BY number LIMIT 40`
	err := fn.DB().Query(&messages, query, conversation, user, after)
	return messages, err
}
