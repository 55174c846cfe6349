-- +goose Up
CREATE TABLE events (
    id TEXT PRIMARY KEY,
    body BLOB NOT NULL,
    received_at DATETIME NOT NULL DEFAULT CURRENT_TIMESTAMP,
    delivered_at DATETIME
);

-- +goose Down
DROP TABLE events;
