package fn

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"math"
	"runtime"
	"strconv"
	"time"
)

// Object is a running Durable Object: its identity, storage, alarm and sockets. Use it only inside a handler.
type Object struct {
	// ID has 64 hexadecimal digits.
	ID string
	// Name is the name from which the ID was derived, or "".
	Name string

	transactions    int
	hasAlarmHandler bool
	constructsFirst bool
}

// Alarm describes a run of the alarm handler.
type Alarm struct {
	ScheduledTime time.Time
	// RetryCount is the number of earlier runs that failed.
	RetryCount int
}

// needsNode fails in native tests, where a write would seem to succeed.
func needsNode() error {
	if runtime.GOARCH != "wasm" {
		return errors.New("Durable Objects are not available in native tests: deploy the function to a node")
	}
	return nil
}

// Get decodes the value of a key into a pointer, with encoding/json. It returns false if the key does not exist.
func (o *Object) Get(key string, into any) (found bool, err error) {
	packed, err := optionalBytes("get", lockHost(), durableGet(text(key)))
	if err != nil {
		return false, err
	}
	if len(packed) == 0 {
		return false, needsNode()
	}
	return true, unpackValue("the stored value", packed, into)
}

// Put stores a value as JSON.
func (o *Object) Put(key string, value any) error {
	packed, err := packValue(value)
	if err != nil {
		return invalid("put", err)
	}
	name, nameLen := text(key)
	data, dataLen := raw(packed)
	switch takeNumber(lockHost(), durablePut(name, nameLen, data, dataLen)) {
	case 0:
		return needsNode()
	case 1:
		return &Error{
			Call: "put", Code: "STORAGE_QUOTA_EXCEEDED", Message: "the namespace's storage for Durable Objects is full",
		}
	case 2:
		return &Error{Call: "put", Code: "PAYLOAD_TOO_LARGE", Message: "the writes that commit together are too large"}
	}
	return &Error{Call: "put", Code: "PAYLOAD_TOO_LARGE", Message: "the key or the value is too large"}
}

// Delete deletes a key, and reports whether it existed.
func (o *Object) Delete(key string) bool {
	return takeNumber(lockHost(), durableDelete(text(key))) == 1
}

// DeleteAll deletes all keys and the alarm. It is not allowed in a transaction.
func (o *Object) DeleteAll() error {
	if o.transactions > 0 {
		return &Error{Call: "delete all", Message: "it is not allowed in a transaction"}
	}
	defer lockHost().unlock()
	durableDeleteAll()
	return needsNode()
}

// ListOptions selects the keys of List. All fields are optional.
type ListOptions struct {
	Prefix string
	// Start is included, and End is not.
	Start, End string
	Limit      int
	// Reverse lists the same range from its end.
	Reverse bool
}

// Entry is a key with its value.
type Entry struct {
	Key   string
	Value json.RawMessage
}

// List returns entries in the order of their keys' bytes.
func (o *Object) List(options ListOptions) ([]Entry, error) {
	if err := needsNode(); err != nil {
		return nil, err
	}
	return listEntries(options, func(start, end string, limit, reverse uint32) []byte {
		from, fromLen := text(start)
		to, toLen := text(end)
		return takeResult(lockHost(), durableList(from, fromLen, to, toLen, limit, reverse))
	})
}

func listEntries(options ListOptions, batch func(start, end string, limit, reverse uint32) []byte) ([]Entry, error) {
	start, end := max(options.Start, options.Prefix), options.End
	if beyond := afterPrefix(options.Prefix); beyond != "" && (end == "" || beyond < end) {
		end = beyond
	}
	limit, reverse := math.MaxInt32, uint32(0)
	if options.Limit > 0 {
		limit = min(options.Limit, limit)
	}
	if options.Reverse {
		reverse = 1
	}
	var entries []Entry
	for len(entries) < limit && (end == "" || start < end) {
		found, hasMore, err := parseBatch(batch(start, end, uint32(limit-len(entries)), reverse))
		if err != nil {
			return nil, err
		}
		entries = append(entries, found...)
		if !hasMore || len(found) == 0 {
			break
		}
		if last := found[len(found)-1].Key; !options.Reverse {
			start = last + "\x00"
		} else if end = last; end == "" {
			// Nothing comes before the empty key, and as an end it would mean "unbounded".
			break
		}
	}
	return entries, nil
}

// afterPrefix returns the first key after all keys with the prefix, or "" if there is none.
func afterPrefix(prefix string) string {
	for key := []byte(prefix); len(key) > 0; key = key[:len(key)-1] {
		if key[len(key)-1] < 0xff {
			key[len(key)-1]++
			return string(key)
		}
	}
	return ""
}

// parseBatch decodes the result of durable_list.
func parseBatch(data []byte) (entries []Entry, hasMore bool, err error) {
	if len(data) == 0 {
		return nil, false, errUnknownMessage()
	}
	for rest := data[1:]; len(rest) > 0; {
		var fields [2][]byte
		for i := range fields {
			if len(rest) < 4 || binary.LittleEndian.Uint32(rest) > uint32(len(rest)-4) {
				return nil, false, errUnknownMessage()
			}
			end := 4 + binary.LittleEndian.Uint32(rest)
			fields[i], rest = rest[4:end:end], rest[end:]
		}
		value, err := valueJSON("a stored value", fields[1])
		if err != nil {
			return nil, false, err
		}
		entries = append(entries, Entry{string(fields[0]), value})
	}
	return entries, data[0] == 1, nil
}

// Transaction runs change, and undoes its writes, its alarm and its CommitWith if it returns an error. Messages to
// sockets are not undone. Transactions nest. They cannot wait for anything outside the object: a Stub returns an
// error, and calls such as Fetch and Query reset the object.
func (o *Object) Transaction(change func() error) error {
	const begin, commit, rollBack = 0, 2, 3
	if err := needsNode(); err != nil {
		return err
	}
	changeTransaction(begin)
	o.transactions++
	end := uint32(rollBack)
	defer func() {
		o.transactions--
		changeTransaction(end)
	}()
	err := change()
	if err == nil {
		end = commit
	}
	return err
}

func changeTransaction(op uint32) {
	defer lockHost().unlock()
	durableTransaction(op)
}

// GetAlarm returns the time of the alarm, if one is set.
func (o *Object) GetAlarm() (at time.Time, isSet bool) {
	if milliseconds := takeNumber(lockHost(), durableGetAlarm()); milliseconds >= 0 && needsNode() == nil {
		return time.UnixMilli(milliseconds), true
	}
	return time.Time{}, false
}

// SetAlarm sets or moves the object's only alarm. A time in the past runs it at once.
func (o *Object) SetAlarm(at time.Time) error {
	if err := needsNode(); err != nil {
		return err
	}
	if !o.hasAlarmHandler {
		return &Error{Call: "set alarm", Message: "the class has no Alarm handler"}
	}
	defer lockHost().unlock()
	durableSetAlarm(max(at.UnixMilli(), 0))
	return nil
}

// DeleteAlarm cancels the alarm.
func (o *Object) DeleteAlarm() {
	defer lockHost().unlock()
	durableSetAlarm(-1)
}

// CommitWith adds statements for the namespace's database to the object's next commit: they and the object's writes
// all happen, or none. They return nothing. If one fails, the object is reset to its last commit.
//
//	object.CommitWith(fn.SQL("INSERT INTO bookings VALUES (?, ?)", user, seat))
func (o *Object) CommitWith(statements ...Statement) (err error) {
	list := []byte{'['}
	for _, statement := range statements {
		if list, err = appendOperation(appendComma(list), statement.sql, statement.args, `,"exact":true`); err != nil {
			return invalid("commit with", err)
		}
	}
	return commitWith(0, append(list, ']'))
}

// CommitWithMessage is like CommitWith for a message to a queue. The body is sent as JSON, and the delay is rounded up
// to seconds.
func (o *Object) CommitWithMessage(queue string, body any, delay time.Duration) error {
	data, err := encodeJSON(body)
	if err != nil {
		return invalid("commit with", err)
	}
	request := appendQuoted([]byte(`{"queue":`), queue)
	request = appendQuoted(append(request, `,"messages":[[`...), "json:"+string(data))
	request = strconv.AppendInt(append(request, ','), int64(math.Ceil(max(delay, 0).Seconds())), 10)
	return commitWith(1, append(request, "]]}"...))
}

func commitWith(kind uint32, request []byte) error {
	data, dataLen := raw(request)
	lock := lockHost()
	defer lock.unlock()
	if problem := takeBuffer(durableCommitWith(kind, data, dataLen)); len(problem) > 0 {
		return lock.envelopeError("commit with", "", string(problem))
	}
	return needsNode()
}
