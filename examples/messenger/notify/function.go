// Notify pushes each stored message to the devices of its conversation's other members.
package main

import (
	"errors"
	"slices"
	"time"

	"messenger/chat"
	"orama/fn"
)

func main() { fn.Handle(notify) }

func notify(event fn.Event[chat.Message]) (any, error) {
	message := event.Data
	var members []struct{ User string }
	const others = "SELECT user FROM members WHERE conversation = ? AND user != ?"
	err := fn.DB().Query(&members, others, message.Conversation, message.Sender)
	for _, member := range members {
		err = errors.Join(err, pushOnce(event.ID, member.User, message))
	}
	return nil, err
}

// pushOnce skips a user whom an earlier attempt has reached on any device. Push itself retries the other devices.
func pushOnce(event, user string, message chat.Message) error {
	key := "pushed:" + event + ":" + user
	if isDone, _ := fn.CacheGet(key, new(bool)); isDone {
		return nil
	}
	deliveries, err := fn.Push(user, fn.Notification{Title: message.Sender, Body: message.Text})
	// The messenger also works without a push service.
	var failure *fn.Error
	if errors.As(err, &failure) && failure.Code == "NOT_CONFIGURED" {
		return nil
	}
	if err != nil && !slices.ContainsFunc(deliveries, func(it fn.Delivery) bool { return it.Success }) {
		return err
	}
	// Without this entry, a retry would only notify twice.
	_ = fn.CacheSet(key, true, 10*time.Minute)
	return nil
}
