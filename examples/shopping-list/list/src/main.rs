//! Shopping lists: the API of the web app in `public/`, and the nightly cleanup. Every request is safe to retry.

use orama_fn::{args, db, fail, log, object, IncomingRequest, Json};

type ApiResult<T = Json> = Result<T, Box<dyn std::error::Error>>;

const PICTURE_TYPES: [&str; 3] = ["image/jpeg", "image/png", "image/webp"];
const DAY: i64 = 24 * 60 * 60;

fn main() {
    orama_fn::run(|body| -> ApiResult<Vec<u8>> {
        let response = match orama_fn::incoming() {
            Some(request) => route(&request, &body)?,
            None => clean_up()?,
        };
        Ok(response.encode()?.into_bytes())
    })
}

fn route(request: &IncomingRequest, body: &[u8]) -> ApiResult {
    let Some(path) = request.path.strip_prefix("/api/") else {
        return Err(fail(404, "no such page").into());
    };
    let me = orama_fn::subject();
    if me.is_empty() {
        return Err(fail(401, "log in first").into());
    }
    let json = || Json::parse(body).map_err(|_| fail(400, "the body must be JSON"));
    let path: Vec<&str> = path.split('/').collect();
    match (request.method.as_str(), path.as_slice()) {
        ("GET", ["lists"]) => lists(&me),
        ("POST", ["shares"]) => share(&me, &json()?),
        ("PUT", ["lists", owner, "items", id]) => {
            may_change(&me, owner)?;
            put_item(owner, id, &json()?)?;
            notify(owner)
        }
        ("PUT", ["lists", owner, "items", id, "picture"]) => {
            may_change(&me, owner)?;
            let kind = request.header("Content-Type").unwrap_or_default();
            set_picture(owner, id, kind, body)?;
            notify(owner)
        }
        _ => Err(fail(404, "no such request").into()),
    }
}

/// The caller's own list, and the lists that other users share with the caller.
fn lists(me: &str) -> ApiResult {
    let owners = db::query(
        "SELECT 'user_' || id AS owner, email FROM people
         WHERE id = substr(?1, 6) OR id IN (SELECT substr(owner, 6) FROM shares WHERE guest = ?1)
         ORDER BY owner != ?1, email",
        args![me],
    )?;
    let mut lists = Vec::new();
    for row in owners {
        let owner: String = row.get("owner")?;
        let items = db::query(
            "SELECT id, text, bought, picture_url FROM items WHERE owner = ? ORDER BY rowid",
            args![&owner],
        )?;
        let items: Vec<Json> = items.iter().map(|item| item.json().clone()).collect();
        lists
            .push(object! { "owner": owner, "email": row.get::<String>("email")?, "items": items });
    }
    Ok(object! { "me": me, "lists": lists })
}

fn may_change(me: &str, owner: &str) -> ApiResult<()> {
    let shared = "SELECT 1 FROM shares WHERE owner = ? AND guest = ?";
    if me != owner && db::query(shared, args![owner, me])?.is_empty() {
        return Err(fail(403, "this list is not shared with you").into());
    }
    Ok(())
}

/// Adds an item or ticks it off.
fn put_item(owner: &str, id: &str, item: &Json) -> ApiResult<()> {
    let text = item["text"].as_str().unwrap_or_default().trim();
    if text.is_empty() || text.len() > 200 || id.len() > 64 {
        return Err(fail(400, "an item has a text of 1 to 200 bytes").into());
    }
    db::exec(
        "INSERT INTO items(id, owner, text, bought) VALUES (?1, ?2, ?3, iif(?4, unixepoch(), NULL))
         ON CONFLICT (id) DO UPDATE SET text = excluded.text, bought = excluded.bought WHERE owner = ?2",
        args![id, owner, text, item["bought"].as_bool() == Some(true)],
    )?;
    Ok(())
}

fn set_picture(owner: &str, id: &str, kind: &str, picture: &[u8]) -> ApiResult<()> {
    // A type with scripts, such as SVG, would run them as a part of this site.
    if !PICTURE_TYPES.contains(&kind) {
        return Err(fail(415, "a picture is JPEG, PNG or WebP").into());
    }
    let found = db::query(
        "SELECT picture FROM items WHERE id = ? AND owner = ?",
        args![id, owner],
    )?;
    let before = found.first().ok_or_else(|| fail(404, "no such item"))?;
    let cid = orama_fn::storage_put("picture", picture)?;
    let url = orama_fn::storage_url(&cid, Some(kind), None)?;
    db::exec(
        "UPDATE items SET picture = ?, picture_url = ? WHERE id = ?",
        args![cid, url, id],
    )?;
    forget_picture(before.get("picture")?)
}

/// Deletes a picture unless another item uses it: identical uploads share one file.
fn forget_picture(cid: Option<String>) -> ApiResult<()> {
    let Some(cid) = cid else { return Ok(()) };
    if db::query("SELECT 1 FROM items WHERE picture = ?", args![&cid])?.is_empty() {
        orama_fn::storage_delete_shared(&cid)?;
    }
    Ok(())
}

fn share(me: &str, body: &Json) -> ApiResult {
    let email = body["email"]
        .as_str()
        .unwrap_or_default()
        .trim()
        .to_lowercase();
    let found = db::query(
        "SELECT 'user_' || id AS guest FROM people WHERE email = ? COLLATE NOCASE",
        args![email],
    )?;
    let found = found
        .first()
        .ok_or_else(|| fail(404, "nobody has signed up with this address"))?;
    let guest: String = found.get("guest")?;
    let added = db::exec(
        "INSERT OR IGNORE INTO shares VALUES (?, ?)",
        args![me, &guest],
    )?;
    if added.rows_affected > 0 {
        let note = object! { "title": "Shopping list", "body": "A list was shared with you" };
        // Sharing succeeds even if the push notification fails.
        if let Err(error) = orama_fn::push(&guest, &note) {
            log!("{guest} was not notified: {error}");
        }
    }
    notify(me)
}

/// Notifies the browsers of everyone who can see a list that it has changed.
fn notify(owner: &str) -> ApiResult {
    let viewers = "SELECT guest AS person FROM shares WHERE owner = ?1 UNION SELECT ?1";
    for row in db::query(viewers, args![owner])? {
        orama_fn::publish(&format!("list:{}", row.get::<String>("person")?), "changed")?;
    }
    Ok(object! { "ok": true })
}

/// Deletes items that were bought more than a day ago, and the items and shares of deleted users.
fn clean_up() -> ApiResult {
    let items = "DELETE FROM items WHERE bought < unixepoch() - ? OR owner NOT IN (SELECT 'user_' || id FROM people)
        RETURNING owner, picture";
    let shares = "WITH users AS (SELECT 'user_' || id FROM people)
        DELETE FROM shares WHERE owner NOT IN users OR guest NOT IN users RETURNING guest";
    let results = db::transaction(&[(items, args![DAY]), (shares, args![])])?;
    let deleted = &results[0].rows;
    let mut owners = std::collections::BTreeSet::<String>::new();
    for share in &results[1].rows {
        owners.insert(share.get("guest")?);
    }
    for item in deleted {
        forget_picture(item.get("picture")?)?;
        owners.insert(item.get("owner")?);
    }
    for owner in owners {
        notify(&owner)?;
    }
    Ok(object! { "removed": deleted.len() })
}
