package fn

import (
	"encoding/json"
	"errors"
	"time"
)

// ErrClose is what a handler returns that wants the connection closed.
var ErrClose = errors.New("the function closes the connection")

// What a function with `ws_persistent: true` does. Every client has an instance of its own, so what
// package variables hold belongs to this client alone.
var (
	onOpen  func(client string) error
	onFrame func(client string, frame []byte) error
	onClose func(client, reason string)
	served  string
	spoken  string
)

// OnOpen has a function take a client in. An error refuses it.
//
// The handlers are given in `func init()`: main is not run.
func OnOpen(handler func(client string) error) { onOpen = handler }

// OnFrame has a function take what its client sends. An error goes into the log, and the connection
// goes on; with ErrClose it ends.
//
//	func init() {
//		fn.OnFrame(func(client string, frame []byte) error { return fn.Send(client, frame) })
//	}
func OnFrame(handler func(client string, frame []byte) error) { onFrame = handler }

// OnClose tells a function that its client is gone, and why: client_disconnect, server_shutdown,
// new_version, idle_timeout or handler_closed. One that panicked or ran out of time cannot be called again; what
// SetState has set is cleared also then.
func OnClose(handler func(client, reason string)) { onClose = handler }

func opened(hello []byte) int32 {
	var who struct {
		Client   string `json:"client_id"`
		Protocol string `json:"protocol"`
	}
	if err := json.Unmarshal(hello, &who); err != nil {
		LogError("the platform's greeting:", err)
		return 1
	}
	served, spoken = who.Client, who.Protocol
	if onOpen == nil {
		return 0
	}
	return next(onOpen(served), 1)
}

func framed(frame []byte) int32 {
	if onFrame == nil {
		LogError("fn.OnFrame was not called in `func init()`")
		return 1
	}
	return next(onFrame(served, frame), 0)
}

func closed(reason []byte) {
	if onClose != nil {
		onClose(served, string(reason))
	}
}

// next is what the platform is told: 0 to go on.
func next(err error, failed int32) int32 {
	if err == nil {
		return 0
	}
	for cause := err; cause != nil; cause = errors.Unwrap(cause) {
		if cause == ErrClose {
			return 1
		}
	}
	LogError(err)
	return failed
}

// SocketClient is the id of the client whose frame the function handles, and empty without one.
func SocketClient() string { return string(taken(turn(), getWSClientID())) }

// SocketProtocol is the subprotocol that this client and `ws_protocols` in function.yaml have in
// common, and empty without one. A function without `ws_persistent: true` is not told.
func SocketProtocol() string { return spoken }

// Send sends a frame to a client, on whatever node it is. A []byte or a string is sent as it is,
// everything else as JSON. The client gets a frame of the kind that it has sent itself, text or binary.
func Send(client string, data any) error {
	frame, err := encoded(data)
	if err != nil {
		return invalid("send", err)
	}
	to, toLen := text(client)
	bytes, bytesLen := raw(frame)
	return done("send", wsSend(to, toLen, bytes, bytesLen))
}

// SendText is Send with a text frame, whatever the client has sent.
func SendText(client string, data any) error { return sendAs(client, data, 0) }

// SendBinary is Send with a binary frame, whatever the client has sent.
func SendBinary(client string, data any) error { return sendAs(client, data, 1) }

func sendAs(client string, data any, binary uint32) error {
	frame, err := encoded(data)
	if err != nil {
		return invalid("send", err)
	}
	to, toLen := text(client)
	bytes, bytesLen := raw(frame)
	return done("send", wsSendAs(to, toLen, bytes, bytesLen, binary))
}

// Broadcast sends a frame to all clients that Bridge has given the topic, and to nobody else.
func Broadcast(topic string, data any) error {
	frame, err := encoded(data)
	if err != nil {
		return invalid("broadcast", err)
	}
	on, onLen := text(topic)
	bytes, bytesLen := raw(frame)
	return done("broadcast", wsBroadcast(on, onLen, bytes, bytesLen))
}

// Bridge has a client get what is published on a topic from now on.
func Bridge(client, topic string) error {
	to, toLen := text(client)
	on, onLen := text(topic)
	return done("bridge", wsBridge(to, toLen, on, onLen))
}

// Unbridge ends what Bridge has begun.
func Unbridge(client, topic string) error {
	to, toLen := text(client)
	on, onLen := text(topic)
	return done("unbridge", wsUnbridge(to, toLen, on, onLen))
}

// State is what a client lets others see on a topic.
type State struct {
	Key     string `json:"key"`
	Client  string `json:"client_id"`
	Payload []byte `json:"payload"`
	// ExpiresIn is what is left of its time, in milliseconds.
	ExpiresIn int64 `json:"expires_in_ms"`
}

// SetState lets all who listen to a topic see something of the client whose frame the function
// handles. It goes when the client does, or after a while: 0 is a minute, and half an hour the most.
func SetState(topic, key string, payload any, lives time.Duration) error {
	var data []byte
	if payload != nil {
		var err error
		if data, err = encoded(payload); err != nil {
			return invalid("set state", err)
		}
	}
	on, onLen := text(topic)
	name, nameLen := text(key)
	bytes, bytesLen := raw(data)
	return done("set state", ephemeralSet(on, onLen, name, nameLen, bytes, bytesLen, lives.Milliseconds()))
}

// ClearState ends what SetState has begun. What is another client's stays.
func ClearState(topic, key string) error {
	on, onLen := text(topic)
	name, nameLen := text(key)
	return done("clear state", ephemeralClear(on, onLen, name, nameLen))
}

// States is what clients let others see on a topic now, by key. Those who listen to the topic hear of
// every change.
func States(topic string) ([]State, error) {
	answer := taken(turn(), ephemeralList(text(topic)))
	var list struct{ Entries []State }
	if err := ParseJSON(answer, &list); err != nil {
		return nil, &Error{Call: "states", Message: "refused; the log has the reason"}
	}
	return list.Entries, nil
}
