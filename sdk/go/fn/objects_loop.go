package fn

import (
	"errors"
	"os"

	"orama/fn/internal/kinds"
	"orama/fn/internal/scheduler"
	"orama/fn/internal/turn"
)

// The outcomes of durableReply, besides 0.
const (
	handlerFailed  = 1
	noAlarmHandler = 2
)

// eventHandler runs one event of an instance.
type eventHandler func(objectEvent) (objectReply, error)

type objectReply struct {
	outcome uint32
	message []byte
	// socket is the handle of the end that goes to the caller, or 0.
	socket uint32
}

// ServeObjects runs the program as a Durable Object if the platform has started it as one, and then never returns. In
// an ordinary invocation it returns at once. So call it first in main:
//
//	func main() {
//		fn.ServeObjects(counter, room)
//		fn.Handle(route)
//	}
func ServeObjects(classes ...AnyClass) {
	if Trigger() != TriggerObject {
		return
	}
	// A call of another goroutine would end the turn, and commit a part of a handler's writes.
	scheduler.NeverYields = true
	class, object := parseSelf(takeResult(lockHost(), durableSelf()))
	turn.Hook = object.sealTurn
	mailbox := operation(takeNumber(lockHost(), durableMailboxStart()))
	var handle eventHandler
	if object.constructsFirst {
		handle = construct(classes, class, object)
	}
	for {
		event, hasEvent := parseEvent(takeResult(lockHost(), durableNextEvent()))
		if hasEvent {
			if handle == nil {
				handle = construct(classes, class, object)
			}
			runEvent(handle, event)
		}
		// Nothing runs between events, so the object is idle and may hibernate.
		seal(1)
		if !hasEvent {
			if _, _, err := readFrame(mailbox); err != nil {
				os.Exit(0)
			}
		}
	}
}

func construct(classes []AnyClass, name string, object *Object) eventHandler {
	for _, class := range classes {
		if class.className() == name {
			handle, err := class.construct(object)
			if err != nil {
				object.Abort(err)
			}
			seal(0)
			return handle
		}
	}
	object.Abort(errors.New("the class " + name + " was not passed to fn.ServeObjects"))
	return nil
}

func runEvent(handle eventHandler, event objectEvent) {
	reply, err := handle(event)
	if err != nil {
		LogError("the handler failed:", err)
		reply = objectReply{outcome: handlerFailed}
		if event.kind == kinds.CallEvent {
			reply.message = errorMessage(err)
		}
	}
	message, messageLen := raw(reply.message)
	defer lockHost().unlock()
	if reply.socket == 0 {
		durableReply(event.number, reply.outcome, message, messageLen)
	} else {
		durableReplySocket(event.number, message, messageLen, reply.socket)
	}
}

func seal(idle uint32) {
	defer lockHost().unlock()
	durableSeal(idle)
}

func (o *Object) sealTurn() error {
	if o.transactions > 0 {
		return errors.New("a transaction cannot wait for anything outside its object")
	}
	seal(0)
	return nil
}

// Abort resets the object, and never returns. The handler's uncommitted writes are discarded, except for a DeleteAll.
// Its sockets close, and all running and queued calls fail with the error.
func (o *Object) Abort(reason error) {
	if reason == nil {
		reason = errors.New("the Durable Object has aborted")
	}
	LogError("the Durable Object was reset:", reason)
	durableAbort(raw(errorMessage(reason)))
	// Only a native test gets here.
	panic(reason)
}
