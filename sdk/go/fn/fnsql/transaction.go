package fnsql

import (
	"context"
	"database/sql/driver"
	"sync/atomic"
	"time"

	"orama/fn"
)

// How long transactions wait for the end of another goroutine's.
const turnTimeout = 5 * time.Second

// turnEnded wakes one waiting goroutine. The node knows whether a transaction is open, so a spare signal is harmless.
var turnEnded = make(chan struct{}, 1)

// endedTurns tells the other waiting goroutines that their queue moves.
var endedTurns atomic.Int64

// runInTurn waits here if the statement begins a second transaction, because a host call blocks all goroutines.
func (c *connection) runInTurn(ctx context.Context, statement fn.Statement) (*fn.Cursor, error) {
	for hasTurn := c.host.InTransaction(); ; hasTurn = true {
		cursor, isBusy, err := c.host.Run(statement)
		if !isBusy {
			if hasTurn && (err != nil || !c.host.InTransaction()) {
				endedTurns.Add(1)
				select {
				case turnEnded <- struct{}{}:
				default:
				}
			}
			return cursor, err
		}
		before := endedTurns.Load()
		select {
		case <-turnEnded:
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-time.After(turnTimeout):
			if endedTurns.Load() == before {
				return nil, err
			}
		}
	}
}

func (c *connection) Begin() (driver.Tx, error) {
	return c.BeginTx(context.Background(), driver.TxOptions{})
}

// BeginTx accepts every isolation level, because transactions are serializable.
func (c *connection) BeginTx(ctx context.Context, options driver.TxOptions) (driver.Tx, error) {
	c.host.ReadOnly = options.ReadOnly
	_, err := c.run(ctx, "BEGIN", nil)
	c.host.ReadOnly = false
	if err != nil {
		return nil, err
	}
	c.host.KeepOpen = true
	return transaction{c, ctx}, nil
}

type transaction struct {
	connection *connection
	ctx        context.Context
}

func (t transaction) Commit() error {
	if err := contextError(t.ctx); err != nil {
		// If this fails, the transaction ends with the invocation.
		_ = t.Rollback()
		return err
	}
	return t.end("COMMIT")
}

func (t transaction) Rollback() error { return t.end("ROLLBACK") }

// No error here is driver.ErrBadConn, after which database/sql could repeat a commit.
func (t transaction) end(statement string) error {
	t.connection.host.KeepOpen = false
	_, err := t.connection.run(context.Background(), statement, nil)
	// The connection returns to the pool, even if the node could not be asked.
	t.connection.host = fn.Connection{}
	return err
}
