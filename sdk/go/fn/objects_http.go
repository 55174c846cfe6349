package fn

import (
	"errors"
	"strconv"
	"strings"
)

const switchingProtocols = 101

// ObjectRequest is an HTTP request to a Durable Object. Its Prefix and Client are empty.
type ObjectRequest struct {
	IncomingRequest
	URL string
	// Body is the whole body, of up to 32 MiB.
	Body []byte

	// socket is the handle of the end that a response with status 101 gives to the caller, or 0.
	socket uint32
}

// IsUpgrade reports whether the request asks for a WebSocket.
func (r *ObjectRequest) IsUpgrade() bool { return strings.EqualFold(r.Header("Upgrade"), "websocket") }

// Accept accepts the request's WebSocket, with up to 10 tags of 256 bytes. The handler must then return a
// response with status 101; otherwise the socket closes.
//
//	socket, err := request.Accept("lobby")
//	…
//	return fn.Response{Status: 101}, nil
func (r *ObjectRequest) Accept(tags ...string) (ObjectSocket, error) {
	if err := needsNode(); err != nil {
		return ObjectSocket{}, err
	}
	if !r.IsUpgrade() {
		return ObjectSocket{}, Fail(426, "expected a WebSocket upgrade")
	}
	if r.socket != 0 {
		return ObjectSocket{}, &Error{Call: "accept", Message: "the request has a socket already"}
	}
	if err := checkTexts("accept", tags...); err != nil {
		return ObjectSocket{}, err
	}
	client, err := requiredNumber("accept", lockHost(), websocketPair())
	if err != nil {
		return ObjectSocket{}, err
	}
	list, listLen := raw(appendTexts(nil, tags))
	id, err := requiredNumber("accept", lockHost(), durableSocketAccept(client+1, 1, list, listLen))
	if err != nil {
		websocketRelease(client)
		websocketRelease(client + 1)
		return ObjectSocket{}, err
	}
	r.socket = client
	return ObjectSocket{id}, nil
}

// Forward passes the request on to another object. If that accepts a WebSocket, returning its response connects the
// caller to it.
func (r *ObjectRequest) Forward(stub *Stub) (Response, error) {
	if r.socket != 0 {
		return Response{}, &Error{Call: "forward", Message: "the request has a socket already"}
	}
	response, socket, err := stub.exchange(r, r.IsUpgrade())
	r.socket = socket
	return response, err
}

func serveObjectRequest(
	event objectEvent, message objectMessage, handler func(*ObjectRequest) (Response, error),
) (reply objectReply, err error) {
	request := newObjectRequest(message)
	if event.hasBody {
		var body uint32
		if body, err = requiredNumber("request body", lockHost(), durableBodyStart(event.number)); err != nil {
			return reply, err
		}
		request.Body, err = readBody(operation(body))
		fdClose(body)
		if err == errBodyTooLarge {
			handler = func(*ObjectRequest) (Response, error) { return Response{}, Fail(413, errBodyTooLarge.Error()) }
		} else if err != nil {
			return reply, err
		}
	}
	reply.message, reply.socket, err = respond(request, handler)
	if request.socket != 0 && reply.socket == 0 {
		websocketRelease(request.socket)
	}
	return reply, err
}

func newObjectRequest(message objectMessage) *ObjectRequest {
	_, address, _ := strings.Cut(message.url, "://")
	address, query, _ := strings.Cut(address, "?")
	host, path, _ := strings.Cut(address, "/")
	head := IncomingRequest{Method: message.method, Host: host, Path: "/" + path, Query: query, Headers: message.headers}
	return &ObjectRequest{IncomingRequest: head, URL: message.url, Body: message.payload}
}

func respond(request *ObjectRequest, handler func(*ObjectRequest) (Response, error)) ([]byte, uint32, error) {
	response, err := handler(request)
	if err != nil {
		status, line := exitStatus(err)
		if status < 400 {
			return nil, 0, err
		}
		response = Response{status, map[string][]string{"Content-Type": {"text/plain; charset=utf-8"}}, []byte(line)}
	}
	var socket uint32
	switch {
	case response.Status == 0:
		response.Status = 200
	case response.Status == switchingProtocols && request.socket != 0:
		socket, response.Body = request.socket, nil
	case response.Status < 200 || response.Status > 599:
		return nil, 0, errors.New("the status must be from 200 to 599, or 101 after Accept")
	}
	if request.Method == "HEAD" {
		response.Body = nil
	}
	head := strconv.AppendInt([]byte(`{"type":"response","statusText":"","status":`), int64(response.Status), 10)
	message, err := writeHTTPMessage(head, response.Headers, response.Body)
	if err != nil {
		return nil, 0, err
	}
	return message, socket, nil
}

// Fetch sends a request to the object's Fetch handler, and waits for the whole response of up to 32 MiB. The URL may be
// a path. Redirects are not followed.
func (s *Stub) Fetch(request Request) (Response, error) {
	if err := checkTexts("fetch", request.URL); err != nil {
		return Response{}, err
	}
	if err := checkHeaders("fetch", request.Headers); err != nil {
		return Response{}, err
	}
	sent := ObjectRequest{URL: request.URL}
	if !strings.Contains(sent.URL, "://") || strings.HasPrefix(sent.URL, "/") {
		sent.URL = "http://object/" + strings.TrimPrefix(sent.URL, "/")
	}
	if sent.Method = strings.ToUpper(request.Method); sent.Method == "" {
		sent.Method = "GET"
	}
	sent.Headers = map[string][]string{}
	for name, value := range request.Headers {
		sent.Headers[name] = []string{value}
	}
	if sent.IsUpgrade() {
		return Response{}, invalidArgument("fetch", "Go cannot be the client of a WebSocket: use Forward")
	}
	switch request.Body.(type) {
	case nil, []byte, string:
	default:
		if sent.Header("Content-Type") == "" {
			sent.Headers["Content-Type"] = []string{"application/json"}
		}
	}
	if request.Body != nil {
		var err error
		if sent.Body, err = encoded(request.Body); err != nil {
			return Response{}, invalid("fetch", err)
		}
	}
	response, _, err := s.exchange(&sent, false)
	return response, err
}

// Forward passes the HTTP request that invoked the function to the object, with this body, and sends the object's
// response to the client. If the object accepts a WebSocket, the client is connected to it and the function can end.
//
//	fn.Run(func(body []byte) ([]byte, error) { … return nil, room.Forward(body) })
func (s *Stub) Forward(body []byte) error {
	incoming, ok := Incoming()
	if !ok {
		return &Error{Call: "forward", Message: "the function was not invoked by an HTTP request"}
	}
	if len(body) >= objectMessageMax {
		return Fail(413, errBodyTooLarge.Error())
	}
	request := ObjectRequest{IncomingRequest: incoming, URL: incomingURL(incoming), Body: body}
	response, socket, err := s.exchange(&request, request.IsUpgrade())
	if err != nil {
		return err
	}
	if socket == 0 {
		return SetResponseHeaders(response.Status, response.Headers, response.Body)
	}
	headers, headersLen := raw(appendHeaders(nil, response.Headers))
	err = checkSuccess("forward", lockHost(), websocketRespond(socket, headers, headersLen))
	if err != nil {
		websocketRelease(socket)
	}
	return err
}

// incomingURL returns the URL that a function in JavaScript would see.
func incomingURL(request IncomingRequest) string {
	scheme, host := "http://", request.Host
	if request.Header("X-Forwarded-Proto") == "https" {
		scheme = "https://"
	}
	if host == "" {
		host = "function"
	}
	if request.Query == "" {
		return scheme + host + request.Path
	}
	return scheme + host + request.Path + "?" + request.Query
}

// exchange returns the response, and the handle of the socket that came with it or 0.
func (s *Stub) exchange(request *ObjectRequest, isUpgrade bool) (Response, uint32, error) {
	head := appendQuoted([]byte(`{"type":"request","method":`), request.Method)
	message, err := writeHTTPMessage(appendQuoted(append(head, `,"url":`...), request.URL), request.Headers, request.Body)
	if err != nil {
		return Response{}, 0, invalid("fetch", err)
	}
	reply, socket, err := s.send("fetch", message, isUpgrade)
	if err != nil {
		return Response{}, 0, err
	}
	return Response{Status: reply.status, Headers: reply.headers, Body: reply.payload}, socket, nil
}
