package main

import (
	"errors"

	"messenger/chat"
	"orama/fn"
)

const errNotMember = rejection("That is neither an address nor one of your conversations.")

func requireMember(conversation, user string) error {
	var rows []struct{ User string }
	err := fn.DB().Query(&rows, "SELECT user FROM members WHERE conversation = ? AND user = ?", conversation, user)
	if err == nil && len(rows) == 0 {
		return errNotMember
	}
	return err
}

// join makes users members, and tells their clients to sync.
func join(conversation string, users ...string) error {
	for _, user := range users {
		err := requireMember(conversation, user)
		if err == errNotMember {
			insert := fn.SQL("INSERT OR IGNORE INTO members VALUES (?, ?)", conversation, user)
			_, err = fn.ExecAndPublishJSON(chat.Inbox(user), map[string]string{"joined": conversation}, insert)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// add also creates the group.
func add(caller, group, user string) error {
	if chat.Owner(group) != caller || !chat.IsAddress(user) {
		return rejection("You can add an address to your own groups, whose names have letters and digits.")
	}
	return join(group, caller, user)
}

func remove(caller, group, user string) error {
	if chat.Owner(group) != caller && user != caller || !chat.IsAddress(user) {
		return rejection("You can remove yourself, or an address from your own groups.")
	}
	if _, err := fn.DB().Exec("DELETE FROM members WHERE conversation = ? AND user = ?", group, user); err != nil {
		return err
	}
	if fn.UnbridgeUser(user, chat.Topic(group)) != nil {
		return rejection("The member is removed, but a node has not confirmed it. Do it again later.")
	}
	return nil
}

// subscribe bridges a client to its user's conversations, and returns the last number of each.
func subscribe(client, user string) (map[string]int64, error) {
	subscribed, err := lastNumbers(user)
	for conversation := range subscribed {
		err = errors.Join(err, fn.Bridge(client, chat.Topic(conversation)))
	}
	// Read again: a message or a removal before the subscription has not reached this client.
	current, readErr := lastNumbers(user)
	for conversation := range subscribed {
		if _, isMember := current[conversation]; !isMember {
			err = errors.Join(err, fn.Unbridge(client, chat.Topic(conversation)))
		}
	}
	return current, errors.Join(err, readErr)
}

func lastNumbers(user string) (map[string]int64, error) {
	var rows []chat.Message
	// A client has at most 1,000 topics.
	const query = `SELECT conversation,
		(SELECT ifnull(max(number), 0) FROM messages WHERE conversation = members.conversation) AS number
		FROM members WHERE user = ? ORDER BY rowid LIMIT 900`
	err := fn.DB().Query(&rows, query, user)
	numbers := map[string]int64{}
	for _, row := range rows {
		numbers[row.Conversation] = row.Number
	}
	return numbers, err
}
