package fn

import (
	"bytes"
	"encoding/binary"

	"orama/fn/internal/kinds"
)

// ObjectSocket is a WebSocket that an object has accepted. It stays open while the object hibernates, so keep what
// belongs to it in its tags and its attachment. Values are comparable.
type ObjectSocket struct{ id uint32 }

// SocketMessage is a message of an ObjectSocket.
type SocketMessage struct {
	Data []byte
	// Binary is false for a text.
	Binary bool
}

// Sockets returns the object's sockets with a tag, oldest first. The tag "" returns all.
func (o *Object) Sockets(tag string) []ObjectSocket {
	name, nameLen := text(tag)
	ids := takeResult(lockHost(), durableSocketList(name, nameLen, min(nameLen, 1)))
	sockets := make([]ObjectSocket, len(ids)/4)
	for i := range sockets {
		sockets[i].id = binary.LittleEndian.Uint32(ids[4*i:])
	}
	return sockets
}

// SetAutoResponse makes the platform reply to the text request with response on all of the object's sockets, without
// waking the object. Each has up to 2,048 bytes. An empty request turns it off.
func (o *Object) SetAutoResponse(request, response string) error {
	if err := needsNode(); err != nil {
		return err
	}
	if err := checkTexts("set auto response", request, response); err != nil {
		return err
	}
	pair := []byte("null")
	if request != "" {
		pair = appendQuoted([]byte(`{"request":`), request)
		pair = append(appendQuoted(append(pair, `,"response":`...), response), '}')
	}
	configuration := `{"eventTimeout":null,"autoResponse":` + string(pair) + "}"
	return checkSuccess("set auto response", lockHost(), durableSocketConfigure(text(configuration)))
}

// Send sends a []byte as a binary message, a string as a text, and other types as a text of JSON. The message leaves
// once the object's earlier writes are committed. A closed socket drops it.
func (s ObjectSocket) Send(message any) error {
	data, err := encoded(message)
	if err != nil {
		return invalid("send", err)
	}
	if _, isBinary := message.([]byte); isBinary {
		return s.send("send", kinds.Binary, data)
	}
	return s.send("send", kinds.Text, data)
}

// Close closes the socket after the messages sent so far. The reason has up to 123 bytes.
func (s ObjectSocket) Close(code int, reason string) error {
	if code < 1000 || code > 4999 {
		return invalidArgument("close", "the code must be from 1000 to 4999")
	}
	return s.send("close", kinds.Close, append([]byte{byte(code >> 8), byte(code)}, reason...))
}

func (s ObjectSocket) send(call string, kind uint32, payload []byte) error {
	data, dataLen := raw(payload)
	switch takeNumber(lockHost(), durableSocketSend(s.id, kind, data, dataLen)) {
	case 0:
		return needsNode()
	case 2:
		return &Error{Call: call, Code: "PAYLOAD_TOO_LARGE", Message: "the message exceeds the limit of 32 MiB"}
	case 3:
		return &Error{Call: call, Code: "UNAVAILABLE", Message: "the node has no memory for the message"}
	}
	return invalidArgument(call, "the text, the close code or the reason is not valid")
}

// Tags returns the tags that the socket was accepted with.
func (s ObjectSocket) Tags() (tags []string) {
	head, _ := s.describe()
	in := jsonReader{data: head}
	for ok := in.enter('{'); ok && in.more(); {
		if in.text() == "tags" {
			return readTexts(&in)
		}
		in.raw()
	}
	return nil
}

// Attachment decodes the value of SetAttachment into a pointer. It returns false if there is none.
func (s ObjectSocket) Attachment(into any) (found bool, err error) {
	_, packed := s.describe()
	if len(packed) == 0 {
		return false, needsNode()
	}
	return true, unpackValue("the attachment", packed, into)
}

// SetAttachment keeps a value with the socket, as JSON of up to 16 KiB.
func (s ObjectSocket) SetAttachment(value any) error {
	packed, err := packValue(value)
	if err != nil {
		return invalid("set attachment", err)
	}
	if err := needsNode(); err != nil {
		return err
	}
	data, dataLen := raw(packed)
	return checkSuccess("set attachment", lockHost(), durableSocketAttach(s.id, data, dataLen))
}

func (s ObjectSocket) describe() (head, attachment []byte) {
	head, attachment, _ = bytes.Cut(takeResult(lockHost(), durableSocketDescribe(s.id)), []byte{'\n'})
	return head, attachment
}
