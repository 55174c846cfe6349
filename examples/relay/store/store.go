// Package store has the relay's queries, in the form that sqlc generates.
package store

import (
	"context"
	"database/sql"
	"time"

	_ "orama/fn/fnsql"
)

type Event struct {
	ID          string
	Body        []byte
	ReceivedAt  time.Time
	DeliveredAt sql.NullTime
}

type Queries struct{ db *sql.DB }

func Open() (*Queries, error) {
	db, err := sql.Open("orama", "")
	return &Queries{db}, err
}

const createEvent = `INSERT INTO events (id, body) VALUES (?, ?) ON CONFLICT DO NOTHING`

func (q *Queries) CreateEvent(ctx context.Context, id string, body []byte) error {
	_, err := q.db.ExecContext(ctx, createEvent, id, body)
	return err
}

const getEvent = `SELECT id, body, received_at, delivered_at FROM events WHERE id = ?`

func (q *Queries) GetEvent(ctx context.Context, id string) (Event, error) {
	var e Event
	err := q.db.QueryRowContext(ctx, getEvent, id).Scan(&e.ID, &e.Body, &e.ReceivedAt, &e.DeliveredAt)
	return e, err
}

const markDelivered = `UPDATE events SET delivered_at = ? WHERE id = ?`

func (q *Queries) MarkDelivered(ctx context.Context, id string, at time.Time) error {
	_, err := q.db.ExecContext(ctx, markDelivered, at, id)
	return err
}
