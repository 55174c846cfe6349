-- Imports the users of Supabase Auth into the tables of the `accounts` template, with their passwords and their links
-- to Google and GitHub. accounts.md has the steps.
--
-- First export them. Save this query as export.sql, and run `psql --csv -f export.sql -o users.csv DATABASE_URL`. It
-- leaves out users who are deleted or banned, who use SAML, or who have no address. Second factors are not imported.
--
--     SELECT u.id, u.email, u.encrypted_password AS password, (u.email_confirmed_at IS NOT NULL)::int AS confirmed,
--         to_char(u.created_at AT TIME ZONE 'UTC', 'YYYY-MM-DD HH24:MI:SS') AS joined,
--         (SELECT json_agg(json_build_object('provider', i.provider, 'subject', i.provider_id,
--              'email', i.identity_data->>'email', 'workspace', i.identity_data->'custom_claims'->>'hd'))
--          FROM auth.identities i WHERE i.user_id = u.id AND i.provider IN ('google', 'github')) AS identities
--     FROM auth.users u
--     WHERE u.email <> '' AND u.deleted_at IS NULL AND NOT u.is_sso_user
--         AND (u.banned_until IS NULL OR u.banned_until < now());
--
-- If your project did not require users to confirm their address, Supabase has marked all as confirmed. Export
-- `0 AS confirmed` in that case.

-- If a check fails, nothing is imported. Fix or delete the rows in `supabase_users`, and run this file again.
-- This query lists the addresses with two accounts:
--     SELECT email FROM (SELECT email FROM people UNION ALL SELECT email FROM supabase_users)
--     GROUP BY lower(email) HAVING count(*) > 1
CREATE TABLE supabase_checks(
    addresses_with_two_accounts INTEGER CHECK (addresses_with_two_accounts = 0),
    -- Set such a password to NULL. Its user can then reset it.
    passwords_in_other_formats INTEGER CHECK (passwords_in_other_formats = 0),
    -- Supabase links by address, so two accounts of one provider may belong to two people. Keep one, for example with
    --     UPDATE supabase_users SET identities = json_remove(identities, '$[1]') WHERE id = '…'
    providers_linked_twice INTEGER CHECK (providers_linked_twice = 0)
);
INSERT INTO supabase_checks VALUES (
    (SELECT count(*) - count(DISTINCT lower(email))
     FROM (SELECT email FROM people UNION ALL SELECT email FROM supabase_users)),
    (SELECT count(*) FROM supabase_users
     WHERE password != '' AND password NOT GLOB '$2[aby]$*' AND password NOT GLOB '$argon2*'),
    (SELECT count(*) - count(DISTINCT users.id || (value ->> 'provider'))
     FROM supabase_users AS users, json_each(users.identities))
);
DROP TABLE supabase_checks;

-- Maps Supabase's IDs to the new ones, for the import of your own tables. Drop it afterwards.
CREATE TABLE supabase_ids(supabase_id TEXT PRIMARY KEY, person INTEGER NOT NULL);
INSERT INTO supabase_ids
SELECT id, row_number() OVER (ORDER BY joined, id) + max(
    (SELECT id FROM last_user_id),
    (SELECT coalesce(max(id), 0) FROM people),
    (SELECT coalesce(max(seq), 0) FROM sqlite_sequence WHERE name = 'people')
) FROM supabase_users;

INSERT INTO people(id, email, password, confirmed, joined)
SELECT person, lower(email), coalesce(password, ''), confirmed, joined
FROM supabase_users JOIN supabase_ids ON supabase_id = id;
UPDATE last_user_id SET id = (SELECT max(id) FROM people) WHERE id < (SELECT max(id) FROM people);

-- A Workspace user may have been renamed, so any address of that domain follows the user.
INSERT INTO identities(provider, subject, person, after_confirmation, managed_email, sets_address)
SELECT provider, subject, person, confirmed, managed_email, managed_email IS lower(email) OR is_in_workspace FROM (
    SELECT value ->> 'provider' AS provider, value ->> 'subject' AS subject, person, confirmed, email,
        coalesce(email LIKE '%@' || (value ->> 'workspace'), 0) AS is_in_workspace,
        iif(value ->> 'workspace' != '', lower(value ->> 'email'), NULL) AS managed_email
    FROM supabase_users AS users JOIN supabase_ids ON supabase_id = users.id, json_each(users.identities)
);

DROP TABLE supabase_users;
