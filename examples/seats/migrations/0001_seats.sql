CREATE TABLE shows (
  id TEXT PRIMARY KEY,
  title TEXT NOT NULL
);

INSERT INTO shows (id, title) VALUES
  ('hamlet', 'Hamlet'),
  ('carmen', 'Carmen'),
  ('swan-lake', 'Swan Lake');

-- The bookings of all shows, for queries that no single object can serve. Only the objects write to it.
CREATE TABLE bookings (
  show TEXT NOT NULL,
  id TEXT NOT NULL,
  seat TEXT NOT NULL,
  name TEXT NOT NULL,
  PRIMARY KEY (show, id)
);

-- One row for each queue message.
CREATE TABLE confirmations (
  message_id TEXT PRIMARY KEY,
  show TEXT NOT NULL,
  booking_id TEXT NOT NULL,
  text TEXT NOT NULL
);
