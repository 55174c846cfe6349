// Performs the command in its input, and reports what it sees to the test. probe.rs and probe.js do the same.
// The last release builds it, so it can use only that release's SDK.
package main

import (
	"errors"
	"strings"
	"time"

	"orama/fn"
)

const output = `{"output":"é"}`

// "hello" in gzip.
const compressed = "\x1f\x8b\x08\x00\x00\x00\x00\x00\x00\x03\xcb\x48\xcd\xc9\xc9\x07\x00\x86\xa6\x10\x36\x05\x00\x00\x00"

var triggers = []string{"http", "websocket", "topic", "cron", "function", "workflow", "queue", "object"}

type fields = map[string]any

type room struct{ *fn.Object }

func init() {
	fn.OnOpen(func(client string) error {
		report("open", "", fields{"client_id": client, "protocol": fn.SocketProtocol()})
		if request, _ := fn.Incoming(); request.Param("reject") != "" {
			return fn.Fail(403, "on purpose")
		}
		return nil
	})
	fn.OnFrame(func(client string, frame []byte) error {
		report(string(frame), string(frame), fields{"client_id": client})
		if string(frame) == "leave" {
			return fn.ErrClose
		}
		return fn.Send(client, output)
	})
	fn.OnClose(func(client, reason string) { report("close", reason, fields{"client_id": client}) })
}

func main() {
	fn.ServeObjects(fn.Class[room]{
		Name: "Room",
		New:  func(object *fn.Object) (room, error) { return room{object}, nil },
		Methods: fn.Methods[room]{
			"echo": fn.Method1(room.echo),
			"wake": fn.Method0(func(r room) (any, error) { return nil, r.SetAlarm(time.Now()) }),
		},
		Fetch:   room.fetch,
		Message: room.message,
		Close:   room.close,
		Alarm:   room.alarm,
	})
	switch {
	case fn.Trigger() == fn.TriggerWorkflow:
		fn.Workflow(workflow)
	case fn.Env("FUNCTION") == "events":
		fn.ServeSockets()
	default:
		fn.Run(handle)
	}
}

func report(moment, input string, details fields) {
	seen := fields{
		"moment":      moment,
		"trigger":     triggers[fn.Trigger()],
		"wallet":      fn.Caller().Wallet,
		"subject":     fn.Caller().Subject,
		"claim":       fn.Caller().Claim("role"),
		"request_id":  fn.RequestID(),
		"client_id":   fn.SocketClient(),
		"request":     nil,
		"input":       strings.TrimSpace(input),
		"input_bytes": len(input),
		"details":     details,
	}
	if request, ok := fn.Incoming(); ok {
		seen["request"] = describe(request)
	}
	url, err := fn.Secret("REPORTS")
	if err == nil {
		_, err = fn.Fetch(fn.Request{Method: "POST", URL: url, Body: seen})
	}
	if err != nil {
		panic(err)
	}
}

func describe(request fn.IncomingRequest) fields {
	return fields{
		"method":  request.Method,
		"host":    request.Host,
		"prefix":  request.Prefix,
		"path":    request.Path,
		"query":   request.Query,
		"headers": request.Headers,
		"client":  request.Client,
	}
}

func handle(input []byte) ([]byte, error) {
	command := strings.TrimSpace(string(input))
	if request, _ := fn.Incoming(); request.Param("command") != "" {
		command = request.Param("command")
	}
	if fn.Trigger() == fn.TriggerTopic || fn.Trigger() == fn.TriggerCron {
		command = "event"
	}
	details := fields{"response_accepted": nil}
	result, err := perform(command, details)
	report(command, string(input), details)
	return []byte(result), err
}

func perform(command string, details fields) (result string, err error) {
	request, hasRequest := fn.Incoming()
	respond := func(headers map[string]string, body string) error {
		err := fn.SetResponse(201, headers, body)
		details["response_accepted"] = err == nil
		return err
	}
	headers := map[string]string{"Content-Type": "text/plain", "Set-Cookie": "seen=1", "Location": "/next"}
	switch command {
	case "output":
		return output, nil
	case "text":
		return "no JSON", nil
	case "reject":
		return "", fn.Fail(404, "no such item")
	case "fail":
		return "", errors.New("on purpose")
	case "respond":
		if !hasRequest {
			return output, nil
		}
		return "", respond(headers, "the body")
	case "respond-and-output", "event":
		_ = respond(headers, "the body")
		return output, nil
	case "not-found":
		if !hasRequest {
			return output, nil
		}
		return "", fn.SetResponse(404, headers, "no such page")
	case "compress":
		if strings.Contains(request.Header("Accept-Encoding"), "gzip") {
			return "", respond(map[string]string{"Content-Encoding": "gzip"}, compressed)
		}
		return "hello", nil
	case "stream":
		return "", errors.Join(respond(headers, ""), fn.Stream([]byte("one ")), fn.Stream([]byte("two")))
	case "invoke":
		reply, err := fn.InvokeBytes("probe", []byte("respond-and-output"))
		return string(reply), err
	case "invoke-async":
		return output, fn.InvokeAsync("probe", "respond-and-output")
	case "publish":
		return output, fn.Publish("news", output)
	case "start-workflow":
		_, err = fn.StartWorkflow("probe", "é", "")
		return output, err
	}
	stub, err := fn.Objects("Room").Named("lobby")
	if err != nil {
		return "", err
	}
	switch command {
	case "call-object":
		err = stub.Call("echo", &result, "é")
		return result, err
	case "set-alarm":
		return output, stub.Call("wake", nil)
	case "forward":
		return "", stub.Forward(nil)
	}
	return "", errors.New("unknown command")
}

func workflow(input string, step fn.Step) (string, error) {
	stored, err := fn.Do(step, "store", func(fn.Attempt) (string, error) { return input, nil })
	if err != nil {
		return "", err
	}
	return fn.Do(step, "report", func(attempt fn.Attempt) (string, error) {
		report("step", stored, fields{"attempt": attempt.Number})
		return stored, nil
	})
}

func (r room) echo(text string) (string, error) {
	report("object-call", text, fields{"name": r.Name})
	return text, nil
}

func (room) fetch(request *fn.ObjectRequest) (fn.Response, error) {
	report("object-fetch", string(request.Body), fields{"url": request.URL, "request": describe(request.IncomingRequest)})
	if !request.IsUpgrade() {
		return fn.Response{Status: 201, Body: []byte("the body")}, nil
	}
	_, err := request.Accept()
	return fn.Response{Status: 101}, err
}

func (room) message(socket fn.ObjectSocket, message fn.SocketMessage) error {
	report("object-message", string(message.Data), fields{"binary": message.Binary})
	return socket.Send(output)
}

func (room) close(_ fn.ObjectSocket, code int, reason string) error {
	report("object-close", reason, fields{"code": code})
	return nil
}

func (room) alarm(alarm fn.Alarm) error {
	report("alarm", "", fields{"retries": alarm.RetryCount})
	return nil
}
