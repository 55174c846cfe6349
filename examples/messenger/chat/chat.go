// Package chat is what the messenger's functions share.
//
// A conversation is named ADDRESS+ADDRESS for two users, or OWNER/NAME for a group.
package chat

import "strings"

// Message is a row of the table messages, and a frame for the members of its conversation.
type Message struct {
	Conversation string `json:"conversation"`
	Number       int64  `json:"number"`
	Sender       string `json:"sender"`
	ID           string `json:"id"`
	Text         string `json:"text"`
}

// Inbox is the topic that all connections of a user receive.
func Inbox(user string) string { return "inbox:" + user }

// Topic has the messages of a conversation.
func Topic(conversation string) string { return "chat:" + conversation }

// Direct is the conversation of two users.
func Direct(one, other string) string { return min(one, other) + "+" + max(one, other) }

// Owner returns the owner of a group, or "" if the conversation is not a group.
func Owner(conversation string) string {
	owner, name, _ := strings.Cut(conversation, "/")
	if !IsAddress(name) {
		return ""
	}
	return owner
}

// IsAddress accepts the characters of wallet addresses.
func IsAddress(text string) bool {
	const allowed = "0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ"
	return text != "" && len(text) <= 64 && strings.Trim(text, allowed) == ""
}
