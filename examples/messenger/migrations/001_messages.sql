CREATE TABLE messages (
  sender TEXT NOT NULL,
  -- Chosen by the sender, so that a message that is sent twice is stored once.
  id TEXT NOT NULL,
  recipient TEXT NOT NULL,
  text TEXT NOT NULL,
  UNIQUE (sender, id)
);
CREATE INDEX messages_by_recipient ON messages (recipient);
