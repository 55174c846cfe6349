CREATE TABLE members (
  conversation TEXT NOT NULL,
  user TEXT NOT NULL,
  PRIMARY KEY (conversation, user)
);
CREATE INDEX members_by_user ON members (user);

CREATE TABLE messages (
  conversation TEXT NOT NULL,
  -- Counts from 1 without gaps, so that a client can tell what it has missed.
  number INTEGER NOT NULL,
  sender TEXT NOT NULL,
  -- Chosen by the sender, so that a message that is sent twice is stored once.
  id TEXT NOT NULL,
  text TEXT NOT NULL,
  PRIMARY KEY (conversation, number),
  UNIQUE (sender, id)
);
