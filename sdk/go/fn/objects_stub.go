package fn

import (
	"encoding/binary"
	"errors"
	"io"
	"strconv"

	"orama/fn/internal/turn"
)

// ObjectError is a failed call of a Durable Object.
type ObjectError struct {
	// Name is the error's class in JavaScript, such as "TypeError".
	Name    string
	Message string
	// Remote is true if the object's handler returned or threw the error.
	Remote bool
	// Retryable is true for a temporary failure. Unless Message says otherwise, the call may have run.
	Retryable bool
	// Overloaded is true if the object or its node has too much work. Do not retry at once.
	Overloaded bool
	// Reset is true if the object was reset. The stub then fails every call, so get a new one.
	Reset bool
}

func (e *ObjectError) Error() string { return e.Message }

// AsObjectError returns the ObjectError that err is or wraps, or nil. Unlike errors.As, it works with every TinyGo.
func AsObjectError(err error) *ObjectError {
	for _, cause := range causes(err) {
		if objectError, ok := cause.(*ObjectError); ok {
			return objectError
		}
	}
	return nil
}

// ObjectClass finds the Durable Objects of a class, in any language.
type ObjectClass struct{ function, class string }

// Objects returns a class of this function.
func Objects(class string) ObjectClass { return ObjectClass{class: class} }

// ObjectsOf returns a class of another function of the namespace.
func ObjectsOf(function, class string) ObjectClass { return ObjectClass{function, class} }

// Unique returns a stub for a new object. Store its ID to find the object again.
func (c ObjectClass) Unique() (*Stub, error) { return c.stub(0, "") }

// Named returns a stub for the object with this name, which exists from its first call.
func (c ObjectClass) Named(name string) (*Stub, error) {
	stub, err := c.stub(1, name)
	// An object is not told a longer name.
	if err == nil && len(name) <= 1024 {
		stub.target = appendQuoted(append(stub.target, `,"name":`...), name)
	}
	return stub, err
}

// WithID returns a stub for the object with an ID from Stub.ID or Object.ID.
func (c ObjectClass) WithID(id string) (*Stub, error) { return c.stub(2, id) }

func (c ObjectClass) stub(kind uint32, input string) (*Stub, error) {
	if err := needsNode(); err != nil {
		return nil, err
	}
	target := appendQuoted([]byte(`{"class":`), c.class)
	if c.function != "" {
		target = appendQuoted(append(target, `,"function":`...), c.function)
	}
	binding, bindingLen := text(string(target) + "}")
	// JSON replaces invalid UTF-8 in the name of a call, and the id must match that name.
	name, nameLen := text(string([]rune(input)))
	lock := lockHost()
	defer lock.unlock()
	result := takeBuffer(durableID(binding, bindingLen, kind, name, nameLen))
	if len(result) == 0 {
		return nil, lock.failure("object id")
	}
	const failed = 1
	if result[0] == failed {
		return nil, lock.envelopeError("object id", "", string(result[1:]))
	}
	id := string(result[1:])
	return &Stub{id: id, target: appendQuoted(append(target, `,"id":`...), id)}, nil
}

// Stub calls one Durable Object, from a function or from another object. Its calls block all goroutines. A call to an
// object in Go or Rust that is itself waiting for this call fails at once.
type Stub struct {
	id string
	// target is the open JSON object that names the object to the host.
	target []byte
	// instance identifies the instance that replied last.
	instance string
	broken   *ObjectError
}

// ID returns the object's ID.
func (s *Stub) ID() string { return s.id }

// Call calls a method and waits for its result. All values are converted with encoding/json. The result is decoded into
// a pointer; nil discards it. A failure of the object or of the platform is an *ObjectError.
//
//	var booked bool
//	err := seats.Call("book", &booked, "ada", 3)
func (s *Stub) Call(method string, result any, arguments ...any) error {
	if arguments == nil {
		arguments = []any{}
	}
	packed, err := packValue(arguments)
	if err != nil {
		return invalid("call", err)
	}
	head := appendQuoted([]byte(`{"type":"call","json":true,"path":[`), method)
	message, err := writeObjectMessage(append(head, "]}"...), packed)
	if err != nil {
		return invalid("call", err)
	}
	reply, _, err := s.send(method, message, false)
	if err != nil || result == nil {
		return err
	}
	return unpackValue("the result of "+method, reply.payload, result)
}

// send returns the reply with its whole body, and the handle of the socket that came with it or 0.
func (s *Stub) send(label string, message []byte, isUpgrade bool) (reply objectMessage, socket uint32, err error) {
	if s.broken != nil {
		return reply, 0, s.broken
	}
	if err := turn.Seal(); err != nil {
		return reply, 0, err
	}
	request := appendQuoted(append(append([]byte{}, s.target...), `,"label":`...), label)
	if s.instance != "" {
		request = appendQuoted(append(request, `,"instance":`...), s.instance)
	}
	request = strconv.AppendBool(append(request, `,"upgrade":`...), isUpgrade)
	head, headLen := raw(append(request, '}'))
	data, dataLen := raw(message)
	descriptor, err := requiredNumber("call", lockHost(), durableCallStart(head, headLen, data, dataLen))
	if err != nil {
		return reply, 0, err
	}
	defer fdClose(descriptor)
	if reply, err = s.receive(operation(descriptor)); err != nil {
		if failure := AsObjectError(err); failure != nil && failure.Reset {
			s.broken = failure
		}
		return reply, 0, err
	}
	if reply.status == switchingProtocols {
		socket = takeNumber(lockHost(), websocketTake(descriptor))
	}
	return reply, socket, nil
}

// receive reads a reply: the id of the object's instance, whether it was reset, and a message.
func (s *Stub) receive(frames io.Reader) (reply objectMessage, err error) {
	_, data, err := readFrame(frames)
	if err == io.EOF || err == nil && len(data) < 9 {
		err = errors.New("the call to the Durable Object ended without a reply, so its outcome is unknown")
	}
	if err != nil {
		return reply, err
	}
	s.instance = strconv.FormatUint(binary.BigEndian.Uint64(data), 16)
	if reply, err = parseObjectMessage(data[9:]); err != nil {
		return reply, err
	}
	if wasReset := data[8] != 0; reply.kind == "error" {
		return reply, &ObjectError{Name: reply.name, Message: reply.text, Remote: !wasReset, Reset: wasReset}
	}
	if reply.isStreamed {
		reply.payload, err = readBody(frames)
	}
	return reply, err
}
