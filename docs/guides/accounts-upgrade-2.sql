-- Upgrades the tables of an `accounts` function that has no table `last_user_id`. accounts.md has the steps.
-- Users, their IDs, their sessions and their codes are kept. A copy from before 0.2.11 needs accounts-upgrade.sql first.

-- If this check fails, two accounts have the same address in different case. Delete one of each pair, or change its
-- address. This query lists them:
--     SELECT group_concat(id), email FROM people GROUP BY email COLLATE NOCASE HAVING count(*) > 1
CREATE TABLE accounts_upgrade(
    addresses_that_differ_only_in_case INTEGER CHECK (addresses_that_differ_only_in_case = 0)
);
INSERT INTO accounts_upgrade SELECT count(*) - count(DISTINCT email COLLATE NOCASE) FROM people;
DROP TABLE accounts_upgrade;
CREATE UNIQUE INDEX people_by_email ON people(email COLLATE NOCASE);

-- An import may have lowered the counter of `people`, and left rows of later users in the other tables.
CREATE TABLE last_user_id(id INTEGER NOT NULL);
INSERT INTO last_user_id SELECT max(
    (SELECT coalesce(max(seq), 0) FROM sqlite_sequence WHERE name = 'people'),
    (SELECT coalesce(max(id), 0) FROM people),
    (SELECT coalesce(max(person), 0) FROM identities),
    (SELECT coalesce(max(person), 0) FROM sessions),
    (SELECT coalesce(max(person), 0) FROM letters)
);

-- The function now revokes credentials itself. If an earlier migration has lost the trigger, sessions have survived
-- password resets, and used codes are still valid, so all users must log in again.
DELETE FROM sessions WHERE NOT EXISTS (SELECT 1 FROM sqlite_master WHERE name = 'revoke_credentials');
DELETE FROM letters
WHERE purpose = 'reset' AND NOT EXISTS (SELECT 1 FROM sqlite_master WHERE name = 'revoke_credentials');
DROP TRIGGER IF EXISTS revoke_credentials;

-- The old schema does not record which Google accounts belong to a Workspace. The link of a confirmed account outside
-- Gmail counts as one, until its next sign-in shows the truth.
ALTER TABLE identities ADD COLUMN managed_email TEXT;
ALTER TABLE identities ADD COLUMN sets_address INTEGER NOT NULL DEFAULT 0;
UPDATE identities SET sets_address = 1 FROM people
WHERE id = person AND provider = 'google' AND confirmed AND email NOT LIKE '%@gmail.com';

ALTER TABLE letters ADD COLUMN email TEXT NOT NULL DEFAULT '';
ALTER TABLE letters ADD COLUMN failures INTEGER NOT NULL DEFAULT 0;
UPDATE letters SET email = people.email FROM people WHERE id = person;
DELETE FROM letters WHERE email = '';
