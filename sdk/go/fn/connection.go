package fn

import (
	"strconv"
	"strings"
)

// Connection runs statements as one SQLite connection does, including BEGIN, COMMIT and savepoints. The package fnsql is
// built on it, and programs use that. Its zero value is ready, and only one goroutine may use it at a time.
type Connection struct {
	// ReadOnly makes the transactions that it begins reject writes. They need no lock.
	ReadOnly bool
	// KeepOpen rejects statements that would end the open transaction.
	KeepOpen bool
	// transaction is 0 if none is open.
	transaction int64
}

// No transaction has this id.
const unknownTransaction = 1 << 53

// InTransaction reports whether a transaction needs a COMMIT or a ROLLBACK, also if it has failed.
func (c *Connection) InTransaction() bool { return c.transaction != 0 }

// Run runs the statements of one text. With isBusy, nothing has run because another connection has a transaction.
func (c *Connection) Run(statement Statement) (rows *Cursor, isBusy bool, err error) {
	const call = "sql"
	request, err := appendOperation([]byte(requestStart), statement.sql, statement.args, "")
	if err != nil {
		return nil, false, c.Fail(invalid(call, err))
	}
	response, err := c.send(append(request, "],"...))
	if err == nil && response.Error != "" {
		err = response.asError(call)
		if response.Transaction != nil {
			return nil, response.IsBusy, err
		}
	} else if err == nil && len(response.Results) != 1 {
		err = &Error{Call: call, Code: "INTERNAL", Message: "invalid platform response: not one result"}
	} else if err == nil && c.InTransaction() {
		rows, err = response.Results[0].cursor(call, "the statement's rows do not fit into memory")
	} else if err == nil {
		rows, err = response.Results[0].cursor(call, committedButCut)
	}
	return rows, false, c.Fail(err)
}

// Fail counts a non-nil error as a failed statement of the open transaction, and returns it.
func (c *Connection) Fail(err error) error {
	if err == nil || !c.InTransaction() {
		return err
	}
	message := strings.ToValidUTF8(err.Error(), "?")
	response, sendErr := c.send(append(appendQuoted([]byte(`{"failure":`), message), ','))
	if sendErr != nil || response.Transaction == nil {
		// The node does not know of the failure. Under this id, nothing can commit.
		c.transaction = unknownTransaction
	}
	return err
}

// ForgetAbandoned leaves a transaction that an earlier invocation or event has left open.
func (c *Connection) ForgetAbandoned() error {
	if !c.InTransaction() {
		return nil
	}
	_, err := c.send([]byte("{"))
	return err
}

// send completes a request that ends with an opening brace or a comma.
func (c *Connection) send(request []byte) (*reply, error) {
	const call = "sql"
	request = append(request, `"arrays":true,"strict":true`...)
	if c.InTransaction() {
		request = strconv.AppendInt(append(request, `,"transaction":`...), c.transaction, 10)
		request = strconv.AppendBool(append(request, `,"keep_open":`...), c.KeepOpen)
	} else if c.ReadOnly {
		request = append(request, `,"read_only":true`...)
	}
	data, err := requiredBytes(call, lockHost(), dbInteractive(text(view(append(request, '}')))))
	if err != nil {
		return nil, err
	}
	response, err := parseReply(call, data)
	if err == nil && response.Transaction != nil {
		c.transaction = *response.Transaction
	}
	return response, err
}
