// Notify pushes each stored message to its recipient's devices.
package main

import (
	"messenger/chat"
	"orama/fn"
)

func main() { fn.Handle(notify) }

func notify(event fn.Event[chat.Message]) ([]fn.Delivery, error) {
	message := event.Data
	return fn.Push(message.Recipient, fn.Notification{Title: message.Sender, Body: message.Text})
}
