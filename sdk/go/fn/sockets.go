package fn

import (
	"encoding/json"
	"errors"
	"time"
)

// ErrClose closes the WebSocket connection when a handler returns it.
var ErrClose = errors.New("the function closes the connection")

// The handlers of a function with `ws_events` or `ws_persistent`. Only with the latter are package variables per
// connection.
var (
	onOpen          func(client string) error
	onFrame         func(client string, frame []byte) error
	onClose         func(client, reason string)
	currentClient   string
	currentProtocol string
)

// OnOpen registers the handler for a new WebSocket connection. Returning an error rejects the connection.
// It also counts as a failure, unless it is ErrClose or a Fail with a 4xx status.
//
// Register handlers in `func init()`: with `ws_persistent`, main does not run.
func OnOpen(handler func(client string) error) { onOpen = handler }

// OnFrame registers the handler for incoming frames. An error is logged and counted as a failure, unless it is a Fail
// with a 4xx status. The connection stays open; ErrClose closes it.
//
//	func init() {
//		fn.OnFrame(func(client string, frame []byte) error { return fn.Send(client, frame) })
//	}
func OnFrame(handler func(client string, frame []byte) error) { onFrame = handler }

// OnClose registers the handler for a closed connection. The reason is client_disconnect, server_shutdown,
// new_version, idle_timeout, rate_limited, handler_closed or handler_error. It is not called if the node dies, or after a
// persistent instance's panic or timeout. State from SetState is cleared in those cases too.
func OnClose(handler func(client, reason string)) { onClose = handler }

// ServeSockets calls the handlers of OnOpen, OnFrame and OnClose in a function with `ws_events: true`. Call it from main.
// Each event is an invocation, and Incoming returns the connection's handshake. Other invocations get 400.
func ServeSockets() {
	Run(func(input []byte) ([]byte, error) {
		// A reused instance serves many connections.
		currentClient = SocketClient()
		currentProtocol = ""
		keepsOpen := false
		switch getTrigger() {
		case triggerSocketOpen:
			keepsOpen = handleOpen(input) == 0
		case triggerSocketFrame:
			keepsOpen = handleFrame(input) == 0
		case triggerSocketClose:
			handleClose(input)
		default:
			return nil, Fail(400, "this function serves only WebSockets, and needs `ws_events: true` for that")
		}
		logStdout()
		status := 204
		if keepsOpen {
			status = 101
		}
		return nil, SetResponse(status, nil, nil)
	})
}

func handleOpen(eventJSON []byte) int32 {
	var event struct {
		Client   string `json:"client_id"`
		Protocol string `json:"protocol"`
	}
	if err := json.Unmarshal(eventJSON, &event); err != nil {
		LogError("invalid connection event:", err)
		return 1
	}
	currentClient, currentProtocol = event.Client, event.Protocol
	if onOpen == nil {
		return 0
	}
	err := onOpen(currentClient)
	if err == nil {
		return 0
	}
	if !isClose(err) {
		logFailure(err)
	}
	return 1
}

// handleFrame returns 0 to keep the connection open.
func handleFrame(frame []byte) int32 {
	if onFrame == nil {
		logFailure(errors.New("fn.OnFrame was not called in `func init()`"))
		return 1
	}
	err := onFrame(currentClient, frame)
	if isClose(err) {
		return 1
	}
	if err != nil {
		logFailure(err)
	}
	return 0
}

func handleClose(reason []byte) {
	if onClose != nil {
		onClose(currentClient, string(reason))
	}
}

func isClose(err error) bool {
	for _, cause := range causes(err) {
		if cause == ErrClose {
			return true
		}
	}
	return false
}

// logFailure logs the error of a handler. The platform counts it as a failure, unless it has a 4xx status.
func logFailure(err error) {
	if status, _ := exitStatus(err); status >= 400 && status < 500 {
		LogError(err)
	} else {
		logHandlerFailure(text(err.Error()))
	}
}

// SocketClient returns the ID of the WebSocket client whose frame is being handled, or "".
func SocketClient() string { return string(takeResult(lockHost(), getWSClientID())) }

// SocketProtocol returns the subprotocol negotiated from `ws_protocols` in function.yaml, or "". With `ws_events`, only
// the open handler gets it.
func SocketProtocol() string { return currentProtocol }

// Send sends a frame to a WebSocket client on any node. A []byte or a string is sent as is, other types as JSON.
// The frame type, text or binary, matches the type that the client has sent.
func Send(client string, data any) error {
	frame, err := encoded(data)
	if err != nil {
		return invalid("send", err)
	}
	clientPtr, clientLen := text(client)
	bytes, bytesLen := raw(frame)
	return checkSuccess("send", lockHost(), wsSend(clientPtr, clientLen, bytes, bytesLen))
}

// SendText is like Send, but always sends a text frame.
func SendText(client string, data any) error { return sendAs(client, data, 0) }

// SendBinary is like Send, but always sends a binary frame.
func SendBinary(client string, data any) error { return sendAs(client, data, 1) }

func sendAs(client string, data any, binary uint32) error {
	frame, err := encoded(data)
	if err != nil {
		return invalid("send", err)
	}
	clientPtr, clientLen := text(client)
	bytes, bytesLen := raw(frame)
	return checkSuccess("send", lockHost(), wsSendAs(clientPtr, clientLen, bytes, bytesLen, binary))
}

// Broadcast sends a frame only to the clients that Bridge has subscribed to the topic.
func Broadcast(topic string, data any) error {
	frame, err := encoded(data)
	if err != nil {
		return invalid("broadcast", err)
	}
	topicPtr, topicLen := text(topic)
	bytes, bytesLen := raw(frame)
	return checkSuccess("broadcast", lockHost(), wsBroadcast(topicPtr, topicLen, bytes, bytesLen))
}

// Bridge subscribes a WebSocket client to a topic.
func Bridge(client, topic string) error {
	clientPtr, clientLen := text(client)
	topicPtr, topicLen := text(topic)
	return checkSuccess("bridge", lockHost(), wsPubsubBridge(clientPtr, clientLen, topicPtr, topicLen))
}

// Unbridge unsubscribes a WebSocket client from a topic.
func Unbridge(client, topic string) error {
	clientPtr, clientLen := text(client)
	topicPtr, topicLen := text(topic)
	return checkSuccess("unbridge", lockHost(), wsPubsubUnbridge(clientPtr, clientLen, topicPtr, topicLen))
}

// UnbridgeUser unsubscribes all clients of an end user from a topic, on all nodes. An error means that a node has not
// confirmed it; the others have done it.
func UnbridgeUser(subject, topic string) error {
	user, userLen := text(subject)
	topicPtr, topicLen := text(topic)
	return checkSuccess("unbridge", lockHost(), wsPubsubUnbridgeUser(user, userLen, topicPtr, topicLen))
}

// DisconnectUser closes all function sockets of an end user with 1008, on all nodes. It fails like UnbridgeUser.
func DisconnectUser(subject string) error {
	return checkSuccess("disconnect", lockHost(), wsDisconnectUser(text(subject)))
}

// State is ephemeral state, such as presence, that a client shares on a topic.
type State struct {
	Key     string `json:"key"`
	Client  string `json:"client_id"`
	Payload []byte `json:"payload"`
	// ExpiresIn is the remaining TTL in milliseconds.
	ExpiresIn int64 `json:"expires_in_ms"`
}

// SetState shares ephemeral state of the current client with the topic's subscribers. It is removed when the client
// disconnects or the TTL expires. A TTL of 0 means one minute; the maximum is 30 minutes.
func SetState(topic, key string, payload any, ttl time.Duration) error {
	if ttl < 0 {
		return invalidArgument("set state", "the TTL must not be negative")
	}
	var data []byte
	if payload != nil {
		var err error
		if data, err = encoded(payload); err != nil {
			return invalid("set state", err)
		}
	}
	topicPtr, topicLen := text(topic)
	name, nameLen := text(key)
	bytes, bytesLen := raw(data)
	expiry := wholeMilliseconds(ttl)
	return checkSuccess(
		"set state", lockHost(), ephemeralStateSet(topicPtr, topicLen, name, nameLen, bytes, bytesLen, expiry),
	)
}

// ClearState removes state that SetState has set. It does not affect the state of other clients.
func ClearState(topic, key string) error {
	topicPtr, topicLen := text(topic)
	name, nameLen := text(key)
	return checkSuccess("clear state", lockHost(), ephemeralStateClear(topicPtr, topicLen, name, nameLen))
}

// States returns the current ephemeral state on a topic, by key. Subscribers are notified of every change.
func States(topic string) ([]State, error) {
	response, err := requiredBytes("states", lockHost(), ephemeralStateList(text(topic)))
	if err != nil {
		return nil, err
	}
	var list struct{ Entries []State }
	if err := json.Unmarshal(response, &list); err != nil {
		return nil, &Error{Call: "states", Code: "INTERNAL", Message: "invalid platform response: " + err.Error()}
	}
	return list.Entries, nil
}
