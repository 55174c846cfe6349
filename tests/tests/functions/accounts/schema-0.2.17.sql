-- Users. AUTOINCREMENT prevents the reuse of a deleted user's ID, which other tables and tokens may still hold.
CREATE TABLE people(
    id INTEGER PRIMARY KEY AUTOINCREMENT,
    email TEXT NOT NULL UNIQUE,
    -- A hash, or '' for a user who signs in only with Google or GitHub.
    password TEXT NOT NULL,
    confirmed INTEGER NOT NULL DEFAULT 0,
    joined TEXT NOT NULL DEFAULT CURRENT_TIMESTAMP
);

-- Linked accounts at Google and GitHub.
CREATE TABLE identities(
    provider TEXT NOT NULL,
    subject TEXT NOT NULL,
    person INTEGER NOT NULL REFERENCES people ON DELETE CASCADE,
    -- Whether the account was confirmed when this was linked. If not, a password reset removes the link.
    after_confirmation INTEGER NOT NULL DEFAULT 0,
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

-- Emails. `job` is set until the email is sent, and `hash` is the hash of its one-time code.
CREATE TABLE letters(
    job TEXT UNIQUE,
    hash TEXT UNIQUE,
    person INTEGER NOT NULL REFERENCES people ON DELETE CASCADE,
    purpose TEXT NOT NULL,
    ends INTEGER NOT NULL
);
CREATE INDEX letters_by_person ON letters(person);
CREATE INDEX letters_by_expiry ON letters(ends);
CREATE TRIGGER prune_letters AFTER INSERT ON letters BEGIN
    DELETE FROM letters WHERE rowid IN (SELECT rowid FROM letters WHERE ends < unixepoch() LIMIT 100);
END;

-- A new password or address revokes the user's refresh tokens and reset codes.
CREATE TRIGGER revoke_credentials AFTER UPDATE OF email, password ON people
WHEN new.email != old.email OR new.password != old.password BEGIN
    DELETE FROM sessions WHERE person = new.id;
    DELETE FROM letters WHERE person = new.id AND (purpose = 'reset' OR new.email != old.email);
END;
