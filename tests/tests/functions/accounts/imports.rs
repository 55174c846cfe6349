//! Changes that an operator makes to the table `people`: imports, replacements and rebuilds.

use serde_json::json;

use super::app::{App, BCRYPT_HASH, BCRYPT_PASSWORD, PASSWORD, credentials, text};
use super::oauth::{employee, sign_in, verified};

const FROM_SUPABASE: &str = include_str!("../../../../docs/guides/accounts-from-supabase.sql");
/// The output of that file's query in PostgreSQL, for invented users.
const SUPABASE_USERS: &str = include_str!("supabase-users.csv");

pub async fn export(app: &App) {
    let file = app.orama.home().join("before.db");
    if file.exists() {
        std::fs::remove_file(file).unwrap();
    }
    app.orama.ok(&["db", "export", "before.db"]).await;
}

/// Replaces `people` with its copy in the last export, and lowers its counter as another tool might.
pub async fn replace_people(app: &App) {
    let import = [
        "db",
        "import",
        "before.db",
        "--table",
        "people",
        "--replace",
    ];
    app.orama.ok(&import).await;
    lower_counter(app).await;
}

/// Rebuilds `people` as Drizzle does to change a default. Drizzle does not know the index without case.
pub async fn rebuild_people(app: &App) {
    let migrations = app.dir.join("migrations");
    let number = std::fs::read_dir(&migrations).unwrap().count() + 1;
    let migration = format!(
        "PRAGMA foreign_keys=OFF;
         CREATE TABLE `__new_people` (
             `id` integer PRIMARY KEY AUTOINCREMENT NOT NULL,
             `email` text NOT NULL,
             `password` text NOT NULL,
             `confirmed` integer DEFAULT 0 NOT NULL,
             `joined` text DEFAULT 'version {number}' NOT NULL
         );
         INSERT INTO `__new_people` SELECT id, email, password, confirmed, joined FROM `people`;
         DROP TABLE `people`;
         ALTER TABLE `__new_people` RENAME TO `people`;
         PRAGMA foreign_keys=ON;
         CREATE UNIQUE INDEX `people_email_unique` ON `people` (`email`);"
    );
    let file = migrations.join(format!("{number:03}_rebuild.sql"));
    std::fs::write(file, migration).unwrap();
    app.orama.ok_in(&app.dir, &["db", "migrate"]).await;
    lower_counter(app).await;
}

/// The platform keeps the counter, but the template must be safe without that.
async fn lower_counter(app: &App) {
    app.exec("UPDATE sqlite_sequence SET seq = (SELECT max(id) FROM people) WHERE name = 'people'")
        .await;
}

/// Inserts a confirmed user with a bcrypt hash and an unused ID.
pub async fn import_user(app: &App, email: &str) {
    app.exec(&format!(
        "INSERT INTO people(id, email, password, confirmed)
         SELECT id + 1, '{email}', '{BCRYPT_HASH}', 1 FROM last_user_id"
    ))
    .await;
}

pub async fn addresses_compare_without_case(app: &App) {
    import_user(app, "Wes@Example.COM").await;
    let email = "wes@example.com";
    app.post("/signup", credentials(email)).await.expect(409);
    // Both logins succeed, although only one of them can replace the bcrypt hash.
    let old_password = json!({"email": email, "password": BCRYPT_PASSWORD});
    let log_in = || app.post("/login", old_password.clone());
    let (first, second) = tokio::join!(log_in(), log_in());
    for login in [first, second] {
        app.renew(&login.expect(200).json()).await.expect(200);
    }
    let stored = "SELECT password FROM people WHERE email = 'Wes@Example.COM'";
    let stored = app.query(stored).await;
    assert!(text(&stored[0], "password").starts_with("$argon2id$"));
    let reset = app.reset_request(email, PASSWORD).await;
    app.post("/reset", reset).await.expect(200);
    app.log_in("WES@example.com").await;

    let duplicate = "INSERT INTO people(email, password) VALUES ('WES@EXAMPLE.COM', '')";
    let rejected = app.orama.run(&["db", "exec", duplicate]).await;
    assert!(rejected.stderr.contains("UNIQUE"), "{rejected:?}");
}

pub async fn supabase_users_log_in(app: &App) {
    std::fs::write(app.orama.home().join("users.csv"), SUPABASE_USERS).unwrap();
    std::fs::write(app.orama.home().join("import.sql"), FROM_SUPABASE).unwrap();
    let load = ["db", "import", "users.csv", "--table", "supabase_users"];
    app.orama.ok(&load).await;
    // Yan was renamed, and the colleague with Yan's address was linked to the same user.
    app.exec(
        "UPDATE supabase_users SET identities = json_insert(json_set(identities, '$[0].email', 'y@corp.example'),
             '$[#]', json_object('provider', 'google', 'subject', '2')) WHERE email = 'yan@corp.example'",
    )
    .await;
    // Ada already has an account, and a hash from Firebase cannot be verified.
    for (check, fix) in [
        (
            "addresses_with_two_accounts",
            "DELETE FROM supabase_users WHERE email = 'ada@example.com'",
        ),
        (
            "passwords_in_other_formats",
            "UPDATE supabase_users SET password = NULL WHERE password LIKE '$fbscrypt$%'",
        ),
        (
            "providers_linked_twice",
            "UPDATE supabase_users SET identities = json_remove(identities, '$[1]') WHERE email = 'yan@corp.example'",
        ),
    ] {
        let failed = app.orama.run(&["db", "import", "import.sql"]).await;
        assert!(failed.stderr.contains(check), "{failed:?}");
        app.exec(fix).await;
    }
    app.orama.ok(&["db", "import", "import.sql"]).await;

    let password = json!({"email": "xena@supabase.example", "password": BCRYPT_PASSWORD});
    let xena = app.post("/login", password).await.expect(200).json();
    let profile = json!({"email": "xena@supabase.example", "confirmed": true});
    assert_eq!(app.me(&xena).await.json(), profile);
    let github = sign_in(app, "github", verified(70, "other@example.org")).await;
    let subject = app.subject(&github.expect(200).json()).await;
    assert_eq!(subject, app.subject(&xena).await);
    let mapped =
        "SELECT 'user_' || person AS subject FROM supabase_ids WHERE supabase_id LIKE '%1'";
    assert_eq!(app.query(mapped).await[0]["subject"], subject);

    // The account of a Workspace user follows a rename.
    let mut yan = employee(0, "yan.new@corp.example");
    yan["sub"] = json!("108234567890123456789");
    let yan = sign_in(app, "google", yan).await.expect(200).json();
    assert_eq!(app.me(&yan).await.json()["email"], "yan.new@corp.example");
    let old_address = "SELECT id FROM people WHERE email = 'yan@corp.example'";
    assert_eq!(app.query(old_address).await, json!([]));

    let reset = app.reset_request("zed@supabase.example", PASSWORD).await;
    app.post("/reset", reset).await.expect(200);
}

pub async fn replacing_people_gives_away_no_account(app: &App) {
    let google = async || {
        let reply = sign_in(app, "google", verified(80, "bob@gmail.com")).await;
        reply.expect(200).json()
    };
    export(app).await;
    let bob = google().await;
    replace_people(app).await;
    let carol = app.sign_up("carol@example.com").await;
    assert_ne!(app.subject(&carol).await, app.subject(&bob).await);
    app.renew(&bob).await.expect(401);
    app.me(&bob).await.expect(401);
    // Bob starts again with a new account, to which his identity is now linked.
    let subject = app.subject(&google().await).await;
    assert_ne!(subject, app.subject(&carol).await);
    assert_eq!(subject, app.subject(&google().await).await);
}

pub async fn rebuilding_people_keeps_revocation(app: &App) {
    let email = "dan@example.com";
    let dan = app.sign_up(email).await;
    let deleted = app.sign_up("eve@example.com").await;
    app.post_as(&deleted, "/delete", json!({"password": PASSWORD}))
        .await
        .expect(200);
    rebuild_people(app).await;

    let reset = app.reset_request(email, "battery staple").await;
    app.post("/reset", reset.clone()).await.expect(200);
    app.post("/reset", reset).await.expect(400);
    app.renew(&dan).await.expect(401);
    let newcomer = app.sign_up("fay@example.com").await;
    assert_ne!(app.subject(&newcomer).await, app.subject(&deleted).await);
    app.post("/signup", credentials("wes@example.com"))
        .await
        .expect(409);
}
