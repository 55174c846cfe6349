-- Users. If you change an address or a password with SQL, also delete the user's rows in `sessions` and `letters`.
CREATE TABLE people(
    id INTEGER PRIMARY KEY AUTOINCREMENT,
    email TEXT NOT NULL UNIQUE,
    -- A hash, or '' for a user who signs in only with Google or GitHub.
    password TEXT NOT NULL,
    confirmed INTEGER NOT NULL DEFAULT 0,
    joined TEXT NOT NULL DEFAULT CURRENT_TIMESTAMP
);
-- Addresses compare without case. To use this index, write `WHERE email = ? COLLATE NOCASE`.
CREATE UNIQUE INDEX people_by_email ON people(email COLLATE NOCASE);

-- The highest ID that a user has had. Tokens and other tables may still hold a deleted user's ID, so it must never be
-- reused. Unlike the AUTOINCREMENT counter, this row is safe from whatever rebuilds or replaces `people`.
CREATE TABLE last_user_id(id INTEGER NOT NULL);
INSERT INTO last_user_id VALUES (0);

-- Linked accounts at Google and GitHub.
CREATE TABLE identities(
    provider TEXT NOT NULL,
    subject TEXT NOT NULL,
    person INTEGER NOT NULL REFERENCES people ON DELETE CASCADE,
    -- Whether the account was confirmed when this was linked. If not, a password reset removes the link.
    after_confirmation INTEGER NOT NULL DEFAULT 0,
    -- The address at the last sign-in, if an administrator can give it to someone else, as in Google Workspace.
    managed_email TEXT,
    -- Whether the account uses that address, and so follows when it changes.
    sets_address INTEGER NOT NULL DEFAULT 0,
    PRIMARY KEY (provider, subject)
);
CREATE INDEX identities_by_person ON identities(person);

-- Refresh tokens. All tokens that descend from one sign-in have the same `login` and `began`. Times are Unix seconds.
CREATE TABLE sessions(
    hash TEXT PRIMARY KEY,
    person INTEGER NOT NULL REFERENCES people ON DELETE CASCADE,
    login TEXT NOT NULL,
    used INTEGER NOT NULL DEFAULT 0,
    began INTEGER NOT NULL DEFAULT (unixepoch()),
    ends INTEGER NOT NULL
);
CREATE INDEX sessions_by_login ON sessions(login);
CREATE INDEX sessions_by_person ON sessions(person, ends);
CREATE INDEX sessions_by_expiry ON sessions(ends);
-- Deletes expired tokens, and keeps at most 100 per user.
CREATE TRIGGER prune_sessions AFTER INSERT ON sessions BEGIN
    DELETE FROM sessions WHERE rowid IN (SELECT rowid FROM sessions WHERE ends < unixepoch() LIMIT 100);
    DELETE FROM sessions WHERE rowid IN (
        SELECT rowid FROM sessions WHERE person = new.person ORDER BY ends DESC, rowid DESC LIMIT -1 OFFSET 100
    );
END;

-- Emails. A row with `job` waits for delivery. Each attempt adds a row with `hash`, the hash of its one-time code.
CREATE TABLE letters(
    job TEXT UNIQUE,
    hash TEXT UNIQUE,
    person INTEGER NOT NULL REFERENCES people ON DELETE CASCADE,
    email TEXT NOT NULL,
    purpose TEXT NOT NULL,
    failures INTEGER NOT NULL DEFAULT 0,
    ends INTEGER NOT NULL
);
CREATE INDEX letters_by_person ON letters(person);
CREATE INDEX letters_by_expiry ON letters(ends);
CREATE TRIGGER prune_letters AFTER INSERT ON letters BEGIN
    DELETE FROM letters WHERE rowid IN (SELECT rowid FROM letters WHERE ends < unixepoch() LIMIT 100);
END;
