// A Durable Object and its caller. objects.rs and ../scripts/languages.js do the same.
package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"orama/fn"
)

// call names a method of an object. With Via, that function makes the call. The method "fetch" sends a request.
type call struct {
	Function string `json:"function"`
	Name     string `json:"name"`
	Method   string `json:"method"`
	Args     []any  `json:"args"`
	Via      string `json:"via,omitempty"`
}

type counter struct{ *fn.Object }

func main() {
	fn.ServeObjects(fn.Class[counter]{
		Name: "Counter",
		New: func(object *fn.Object) (counter, error) {
			return counter{object}, object.SetAutoResponse("ping", "pong")
		},
		Methods: fn.Methods[counter]{
			"add":     fn.Method2(counter.add),
			"entries": fn.Method1(counter.entries),
			"end":     fn.Method1(counter.end),
			"wake":    fn.Method0(func(c counter) (any, error) { return nil, c.SetAlarm(time.Now()) }),
			"book":    fn.Method1(counter.book),
			"relay":   fn.Method1(func(_ counter, next call) (any, error) { return perform(next), nil }),
			"meet":    fn.Method1(counter.meet),
		},
		Alarm: func(c counter, _ fn.Alarm) error {
			_, err := c.add("alarms", 1)
			return err
		},
		Fetch:   counter.fetch,
		Message: counter.message,
		Close: func(c counter, socket fn.ObjectSocket, _ int, _ string) error {
			return c.broadcast(socket, "left")
		},
	})
	fn.Run(func(input []byte) ([]byte, error) {
		if request, _ := fn.Incoming(); request.Param("to") != "" {
			stub, err := fn.ObjectsOf(request.Param("to"), "Counter").Named("room")
			if err != nil {
				return nil, err
			}
			return nil, stub.Forward(input)
		}
		var next call
		if err := fn.ParseJSON(input, &next); err != nil {
			return nil, err
		}
		return fn.JSON(perform(next))
	})
}

func perform(next call) (outcome any) {
	var value any
	stub, err := fn.ObjectsOf(next.Function, "Counter").Named(next.Name)
	switch via := next.Via; {
	case err != nil:
	case via != "":
		next.Via = ""
		err = fn.InvokeJSON(via, next, &value)
	case next.Method == "fetch":
		var response fn.Response
		body := strings.Repeat("x", int(next.Args[0].(float64)))
		response, err = stub.Fetch(fn.Request{Method: "PUT", URL: "/a?b=c", Headers: map[string]string{"X-In": "d"}, Body: body})
		value = []any{response.Status, response.Header("X-Out"), len(response.Body)}
	default:
		err = stub.Call(next.Method, &value, next.Args...)
	}
	if err == nil {
		return map[string]any{"value": value}
	}
	failure := fn.AsObjectError(err)
	return map[string]any{"error": err.Error(), "remote": failure != nil && failure.Remote, "reset": failure != nil && failure.Reset}
}

func (c counter) add(key string, amount int) (count int, err error) {
	if _, err := c.Get(key, &count); err != nil {
		return 0, err
	}
	return count + amount, c.Put(key, count+amount)
}

func (c counter) entries(prefix string) (map[string]json.RawMessage, error) {
	entries, err := c.List(fn.ListOptions{Prefix: prefix})
	values := map[string]json.RawMessage{}
	for _, entry := range entries {
		values[entry.Key] = entry.Value
	}
	return values, err
}

// end writes the key `how`, and then ends in that way.
func (c counter) end(how string) (any, error) {
	failure := errors.New("on purpose")
	if how == "rollback" {
		return nil, c.Transaction(func() error { return errors.Join(c.Put(how, 1), failure) })
	}
	c.Put(how, 1)
	switch how {
	case "split":
		perform(call{Function: "go", Name: "other", Method: "add", Args: []any{"n", 1}})
		c.Put("after", 1)
		panic(failure)
	case "panic":
		panic(failure)
	case "abort":
		c.Abort(failure)
	case "clear":
		return c.Delete(how), c.DeleteAll()
	}
	return nil, failure
}

func (c counter) book(seat string) (any, error) {
	return nil, errors.Join(c.Put(seat, 1), c.CommitWith(fn.SQL("INSERT INTO seats VALUES (?)", seat)))
}

// meet makes the call once another object is in `meet` too.
func (c counter) meet(next call) (any, error) {
	count, err := fn.CacheIncrement("met", 1, 0)
	for err == nil && count < 2 {
		time.Sleep(10 * time.Millisecond)
		count, err = fn.CacheIncrement("met", 0, 0)
	}
	if err != nil {
		return nil, err
	}
	return perform(next), nil
}

func (c counter) fetch(request *fn.ObjectRequest) (fn.Response, error) {
	if request.Param("user") == "" {
		seen := fmt.Sprintf("%s %s %s %s", request.Method, request.Path, request.Param("b"), request.Header("X-In"))
		return fn.Response{Status: 201, Headers: map[string][]string{"X-Out": {seen}}, Body: request.Body}, nil
	}
	socket, err := request.Accept("chat")
	if err != nil {
		return fn.Response{}, err
	}
	return fn.Response{Status: 101}, socket.SetAttachment(request.Param("user"))
}

func (c counter) message(socket fn.ObjectSocket, message fn.SocketMessage) error {
	switch {
	case message.Binary:
		return socket.Send(message.Data)
	case string(message.Data) == "close":
		return socket.Close(4000, "as asked")
	case string(message.Data) == "panic":
		panic("on purpose")
	}
	return c.broadcast(socket, string(message.Data))
}

func (c counter) broadcast(from fn.ObjectSocket, text string) error {
	var user string
	_, err := from.Attachment(&user)
	for _, socket := range c.Sockets(from.Tags()[0]) {
		err = errors.Join(err, socket.Send(user+": "+text))
	}
	return err
}
