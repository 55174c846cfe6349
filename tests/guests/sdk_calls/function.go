// Makes the SDK call that its input names, and returns the result or the error. For a topic's message, it stores the
// exact bytes in the cache.
package main

import (
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"strconv"
	"time"

	"orama/fn"
)

type input struct {
	fn.Event[json.RawMessage]
	Call, Name, Other, Type, Value string
	TTL                            int64
	Args                           []int64
	Payload                        json.RawMessage
}

func main() { fn.HandleJSON(serve) }

func serve(in input) (any, error) {
	if fn.Trigger() == fn.TriggerTopic {
		return nil, fn.CacheSet("event:"+fn.Env("LANGUAGE")+":"+in.Topic, "x"+hex.EncodeToString(in.Bytes), 0)
	}
	if in.Call == "echo" {
		payload := variable(in.Type)
		return payload, fn.ParseJSON(in.Payload, payload)
	}
	value, err := parse(in.Type, in.Value)
	if err != nil {
		return nil, err
	}
	result, err := perform(in, value)
	if err == nil {
		return map[string]any{"ok": printed(result)}, nil
	}
	failed := &fn.Error{Message: err.Error()}
	errors.As(err, &failed)
	return map[string]any{"code": failed.Code, "message": failed.Message, "outcome_unknown": failed.OutcomeUnknown}, nil
}

func parse(kind, text string) (any, error) {
	switch kind {
	case "int":
		return strconv.ParseInt(orZero(text), 10, 64)
	case "uint":
		return strconv.ParseUint(orZero(text), 10, 64)
	case "float":
		return strconv.ParseFloat(orZero(text), 64)
	case "bytes":
		return hex.DecodeString(text)
	}
	return text, nil
}

// orZero is for calls that only read a value of the type.
func orZero(number string) string {
	if number == "" {
		return "0"
	}
	return number
}

// variable returns a pointer to a value of the type.
func variable(kind string) any {
	zero, _ := parse(kind, "")
	return reflect.New(reflect.TypeOf(zero)).Interface()
}

func printed(value any) any {
	if value == nil {
		return nil
	}
	value = reflect.Indirect(reflect.ValueOf(value)).Interface()
	if bytes, isBinary := value.([]byte); isBinary {
		return hex.EncodeToString(bytes)
	}
	return fmt.Sprint(value)
}

func discard[T any](_ T, err error) (any, error) { return nil, err }

func perform(in input, value any) (any, error) {
	ttl := time.Duration(in.TTL) * time.Second
	result := variable(in.Type)
	none := map[string]string{"call": "none"}
	var args []any
	for _, arg := range in.Args {
		args = append(args, arg)
	}
	if in.Type != "" && args == nil {
		args = append(args, value)
	}
	switch in.Call {
	case "none":
		return nil, nil
	case "cache_set":
		return nil, fn.CacheSet(in.Name, value, ttl)
	case "cache_set_if_absent":
		return fn.CacheSetIfAbsent(in.Name, value, ttl)
	case "cache_get":
		if found, err := fn.CacheGet(in.Name, result); !found || err != nil {
			return nil, err
		}
		return result, nil
	case "cache_delete":
		return nil, fn.CacheDelete(in.Name)
	case "cache_add":
		by, err := strconv.ParseInt(orZero(in.Value), 10, 64)
		if err != nil {
			return nil, err
		}
		return fn.CacheIncrement(in.Name, by, ttl)
	case "storage_put":
		if content, isBinary := value.([]byte); isBinary {
			return fn.StoragePut(in.Name, content)
		}
		return fn.StoragePut(in.Name, []byte(in.Value))
	case "storage_get":
		return fn.StorageGet(in.Name)
	case "storage_size":
		return fn.StorageSize(in.Name)
	case "storage_url":
		return fn.StorageURL(in.Name, "", ttl)
	case "storage_delete":
		return nil, fn.StorageDelete(in.Name)
	case "storage_delete_shared":
		return nil, fn.StorageDeleteShared(in.Name)
	case "secret":
		secret, err := fn.Secret(in.Name)
		if fn.Code(err) == "NOT_FOUND" {
			return nil, nil
		}
		return secret, err
	case "publish":
		return nil, fn.Publish(in.Name, value)
	case "publish_batch":
		return nil, fn.PublishBatch(fn.Message{Topic: in.Name, Data: value})
	case "broadcast":
		return nil, fn.Broadcast(in.Name, value)
	case "invoke":
		return result, fn.InvokeJSON(in.Name, map[string]any{"call": "echo", "type": in.Type, "payload": value}, result)
	case "invoke_async":
		return nil, fn.InvokeAsync(in.Name, none)
	case "invoke_later":
		accepted, err := fn.InvokeAsyncJSON(in.Name, none, fn.InvokeOptions{Delay: ttl})
		return accepted.ID, err
	case "cancel_invocation":
		return nil, fn.CancelInvocation(in.Name)
	case "workflow_start":
		return discard(fn.StartWorkflow(in.Name, none, ""))
	case "workflow_get":
		return discard(fn.GetWorkflow(in.Name))
	case "workflow_cancel":
		return nil, fn.CancelWorkflow(in.Name)
	case "workflow_signal":
		return nil, fn.SignalWorkflow(in.Name, in.Other, nil)
	case "issue_token":
		return fn.IssueToken(in.Name, nil, ttl)
	case "hash_password":
		return fn.HashPassword(in.Value)
	case "check_password":
		return fn.VerifyPassword(in.Value, in.Other)
	case "push":
		return discard(fn.Push(in.Name, fn.Notification{Title: in.Value}))
	case "fetch":
		response, err := fn.Fetch(fn.Request{URL: in.Name})
		return response.Status, err
	case "send":
		return nil, fn.Send(in.Name, value)
	case "bridge":
		return nil, fn.Bridge(in.Name, in.Other)
	case "unbridge":
		return nil, fn.Unbridge(in.Name, in.Other)
	case "disconnect_user":
		return nil, fn.DisconnectUser(in.Name)
	case "unbridge_user":
		return nil, fn.UnbridgeUser(in.Name, in.Other)
	case "set_state":
		return nil, fn.SetState(in.Name, in.Other, value, ttl)
	case "clear_state":
		return nil, fn.ClearState(in.Name, in.Other)
	case "states":
		states, err := fn.States(in.Name)
		return len(states), err
	case "db_query":
		err := fn.DB().Query(result, in.Name, args...)
		if errors.Is(err, fn.ErrNoRows) {
			return nil, nil
		}
		return result, err
	case "db_execute":
		return discard(fn.DB().Exec(in.Name, args...))
	case "db_transaction":
		return discard(fn.DB().Transaction(fn.SQL(in.Name, args...)))
	case "db_begin":
		var connection fn.Connection
		for _, statement := range []fn.Statement{fn.SQL("BEGIN"), fn.SQL(in.Name, args...), fn.SQL("COMMIT")} {
			if _, _, err := connection.Run(statement); err != nil {
				return nil, err
			}
		}
		return nil, nil
	case "db_batch":
		return nil, fn.DB().Snapshot(fn.Freshness{}, fn.SQL(in.Name, args...))
	case "exec_and_publish":
		return discard(fn.ExecAndPublish(in.Other, in.Value, fn.SQL(in.Name, args...)))
	}
	return nil, errors.New("unknown call " + in.Call)
}
