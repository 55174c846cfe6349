// Package chat is what the messenger's functions share.
package chat

import "strings"

// Request is a frame from a client.
type Request struct {
	// Op is "typing", "send" or "history".
	Op   string `json:"op"`
	ID   string `json:"id"`
	To   string `json:"to"`
	Text string `json:"text"`
}

// Message is a row of the table messages, and a frame for its recipient.
type Message struct {
	ID        string `json:"id"`
	Sender    string `json:"sender"`
	Recipient string `json:"recipient"`
	Text      string `json:"text"`
}

// Inbox is the topic that all connections of a user receive.
func Inbox(user string) string { return "inbox:" + user }

// IsAddress accepts the characters of wallet addresses.
func IsAddress(text string) bool {
	const allowed = "0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ"
	return text != "" && len(text) <= 64 && strings.Trim(text, allowed) == ""
}
