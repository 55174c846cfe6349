package fn

import (
	"encoding/json"
	"errors"
	"strconv"

	"orama/fn/internal/kinds"
)

// Class is a class of Durable Objects whose instances have the type T. List its name under `durable_objects` in
// function.yaml, and pass it to ServeObjects. Only Name and New are required.
//
// An object handles one event at a time: a call, a request, an alarm or a WebSocket message. The writes of a handler
// commit together, and its result and messages leave the node only after that. If the handler returns an error, its
// writes stay; use Transaction to undo them. A panic or a timeout discards them and resets the object.
//
// A call that waits for something outside the object splits the handler's writes: those before it commit first, and
// stay whatever happens later. These are calls of a Stub, Fetch, Invoke, the database, the cache, file storage and
// pub/sub. No other event runs meanwhile. The object's own storage, alarm, sockets and CommitWith do not split them,
// nor do logs, secrets and time.Sleep.
type Class[T any] struct {
	Name string
	// New creates the instance before its first event, and again after it was idle, moved or reset. An error resets it.
	New func(object *Object) (T, error)
	// Methods are what Stub.Call and the stubs of other languages call.
	Methods Methods[T]
	// Fetch handles the requests of Stub.Fetch and Stub.Forward. An error from Fail becomes a response.
	Fetch func(instance T, request *ObjectRequest) (Response, error)
	// Alarm runs at the time of Object.SetAlarm. After an error it is retried.
	Alarm func(instance T, alarm Alarm) error
	// Message handles a message of an accepted socket. An error is logged, and the socket stays open.
	Message func(instance T, socket ObjectSocket, message SocketMessage) error
	// Close runs when the peer has closed a socket. The code is 1006 if the peer has vanished.
	Close func(instance T, socket ObjectSocket, code int, reason string) error
}

// Methods has the methods of a class by name:
//
//	fn.Methods[*Seats]{"book": fn.Method2((*Seats).Book), "free": fn.Method0((*Seats).Free)}
type Methods[T any] map[string]Method[T]

// Method takes its arguments as JSON. Method0 to Method4 make one from a typed function, with encoding/json. There, a
// missing argument is the zero value, and additional ones are ignored.
type Method[T any] func(instance T, arguments []json.RawMessage) (result any, err error)

// Method0 makes a Method from a function without arguments.
func Method0[T, R any](method func(T) (R, error)) Method[T] {
	prepare[R]()
	return func(instance T, _ []json.RawMessage) (any, error) { return method(instance) }
}

// Method1 makes a Method from a function with one argument.
func Method1[T, A, R any](method func(T, A) (R, error)) Method[T] {
	prepare[A]()
	prepare[R]()
	return func(instance T, arguments []json.RawMessage) (any, error) {
		var a A
		if err := decodeArguments(arguments, &a); err != nil {
			return nil, err
		}
		return method(instance, a)
	}
}

// Method2 makes a Method from a function with two arguments.
func Method2[T, A, B, R any](method func(T, A, B) (R, error)) Method[T] {
	prepare[R]()
	return func(instance T, arguments []json.RawMessage) (any, error) {
		var a A
		var b B
		if err := decodeArguments(arguments, &a, &b); err != nil {
			return nil, err
		}
		return method(instance, a, b)
	}
}

// Method3 makes a Method from a function with three arguments.
func Method3[T, A, B, C, R any](method func(T, A, B, C) (R, error)) Method[T] {
	prepare[R]()
	return func(instance T, arguments []json.RawMessage) (any, error) {
		var a A
		var b B
		var c C
		if err := decodeArguments(arguments, &a, &b, &c); err != nil {
			return nil, err
		}
		return method(instance, a, b, c)
	}
}

// Method4 makes a Method from a function with four arguments.
func Method4[T, A, B, C, D, R any](method func(T, A, B, C, D) (R, error)) Method[T] {
	prepare[R]()
	return func(instance T, arguments []json.RawMessage) (any, error) {
		var a A
		var b B
		var c C
		var d D
		if err := decodeArguments(arguments, &a, &b, &c, &d); err != nil {
			return nil, err
		}
		return method(instance, a, b, c, d)
	}
}

func decodeArguments(arguments []json.RawMessage, into ...any) error {
	for i := range into[:min(len(into), len(arguments))] {
		if err := json.Unmarshal(arguments[i], into[i]); err != nil {
			return typeError("argument " + strconv.Itoa(i+1) + " has the wrong type: " + err.Error())
		}
	}
	return nil
}

// AnyClass is a Class of any type.
type AnyClass interface {
	className() string
	construct(object *Object) (eventHandler, error)
}

func (c Class[T]) className() string { return c.Name }

func (c Class[T]) construct(object *Object) (eventHandler, error) {
	if c.New == nil {
		return nil, errors.New("the class " + c.Name + " has no New function")
	}
	object.hasAlarmHandler = c.Alarm != nil
	instance, err := c.New(object)
	return func(event objectEvent) (objectReply, error) { return c.handle(instance, event) }, err
}

func (c Class[T]) handle(instance T, event objectEvent) (objectReply, error) {
	switch event.kind {
	case kinds.CallEvent:
		return c.handleCall(instance, event)
	case kinds.AlarmEvent:
		if c.Alarm == nil {
			LogError("an alarm waits, because the class", c.Name, "has no Alarm handler")
			return objectReply{outcome: noAlarmHandler}, nil
		}
		return objectReply{}, c.Alarm(instance, parseAlarm(event.message))
	case kinds.SocketEvent:
		return objectReply{}, c.handleSocket(instance, event.message)
	}
	return objectReply{}, errUnknownMessage()
}

func (c Class[T]) handleCall(instance T, event objectEvent) (objectReply, error) {
	message, err := parseObjectMessage(event.message)
	if err != nil {
		return objectReply{}, err
	}
	switch message.kind {
	case "call":
		return c.callMethod(instance, message)
	case "get":
		return objectReply{}, typeError("an object in Go has no properties: call " + strconv.Quote(message.path))
	case "request":
		if c.Fetch == nil {
			return objectReply{}, typeError("the class " + c.Name + " has no Fetch handler")
		}
		return serveObjectRequest(event, message, func(request *ObjectRequest) (Response, error) {
			return c.Fetch(instance, request)
		})
	}
	return objectReply{}, errUnknownMessage()
}

func (c Class[T]) callMethod(instance T, message objectMessage) (objectReply, error) {
	method := c.Methods[message.path]
	if method == nil {
		return objectReply{}, typeError("the class " + c.Name + " has no method " + strconv.Quote(message.path))
	}
	arguments, err := parseArguments(message.payload)
	if err != nil {
		return objectReply{}, err
	}
	result, err := method(instance, arguments)
	if err != nil {
		return objectReply{}, err
	}
	value, err := packValue(result)
	if err != nil {
		return objectReply{}, err
	}
	reply, err := writeObjectMessage([]byte(`{"type":"value"}`), value)
	return objectReply{message: reply}, err
}

func (c Class[T]) handleSocket(instance T, event []byte) error {
	socket, kind, payload, err := parseSocketEvent(event)
	switch {
	case err != nil:
		return err
	case kind != kinds.Close && c.Message == nil:
		return typeError("the class " + c.Name + " has no Message handler")
	case kind != kinds.Close:
		return c.Message(instance, socket, SocketMessage{Data: payload, Binary: kind == kinds.Binary})
	case c.Close == nil:
		return nil
	}
	code, reason := parseClose(payload)
	return c.Close(instance, socket, code, reason)
}
