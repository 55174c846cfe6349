//! Uses the Rust SDK's database, secrets and caller functions.

use std::io::{BufRead, BufReader, Read};
use std::time::Duration;

use orama_fn::{
    args, cache_increment, cache_set_if_absent, caller, db, env, fetch_stream, log_error, object,
    request_id, secret, Json, Request,
};

fn main() {
    orama_fn::handle(used)
}

fn used(input: Json) -> Result<Json, Box<dyn std::error::Error>> {
    db::exec(
        "CREATE TABLE people (id INTEGER PRIMARY KEY, name UNIQUE, photo, boss_id)",
        args![],
    )?;
    let insert = "INSERT INTO people (name, photo, boss_id) VALUES (?, ?, ?)";
    let first = db::exec(insert, args!["Ada", &[0u8, 255][..], None::<i64>])?;
    let both = db::transaction(&[
        (
            insert,
            args!["Bob \"č\"", None::<&str>, first.last_insert_id],
        ),
        ("SELECT count(*) AS n FROM people", args![]),
    ])?;
    let mut people = Vec::new();
    for row in db::query("SELECT * FROM people ORDER BY id", args![])? {
        let photo: Option<Vec<u8>> = row.get("photo")?;
        people.push(object! {
            "name": row.get::<String>("name")?,
            "photo": photo.map(|bytes| bytes.len()),
            "boss": row.get::<Option<i64>>("boss_id")?,
        });
    }
    let taken = db::exec(insert, args!["Ada", None::<i64>, None::<i64>]).unwrap_err();
    let undone =
        db::transaction(&[("DELETE FROM people", args![]), ("nonsense", args![])]).unwrap_err();
    let unknown = secret("NOT_THERE").unwrap_err();
    let hour = Duration::from_secs(3600);
    let counted = [
        cache_increment("calls", 5, Some(hour))?,
        cache_increment("calls", 1, Some(hour))?,
    ];
    let mut set = Vec::new();
    for _ in 0..2 {
        set.push(cache_set_if_absent("once", "x", Some(hour))?);
    }
    print!("printed");
    log_error(&format!("seen {} people", people.len()));
    Ok(object! {
        "first": first.last_insert_id,
        "count": both[1].rows[0].get::<i64>("n")?,
        "people": people,
        "taken": taken.code,
        "undone": undone.to_string(),
        "secret": secret(input["secret"].as_str().ok_or("which secret?")?)?,
        "unknown": unknown.to_string(),
        "caller": caller(),
        "env": env("PLACE"),
        "counted": counted.to_vec(),
        "set": set,
        "streamed": streamed(input["upstream"].as_str().ok_or("which upstream?")?)?,
        "request": request_id(),
    })
}

/// Uses `tests/tests/functions/streaming_server.rs`, which sends a token only after a request for it.
fn streamed(upstream: &str) -> Result<Json, Box<dyn std::error::Error>> {
    let get = |path: &str| {
        fetch_stream(Request {
            url: &format!("{upstream}{path}"),
            ..Default::default()
        })
    };
    let mut response = BufReader::new(get("/tokens")?);
    let mut tokens = String::new();
    while response.read_line(&mut tokens)? > 0 {
        if tokens.ends_with("\n\n") {
            get("/next")?;
        }
    }
    drop(get("/stalled?dropped")?);
    get("/closed/dropped")?;
    let cut = get("/cut")?.read_to_end(&mut Vec::new()).unwrap_err();
    Ok(object! {
        "type": response.get_ref().header("content-type"),
        "tokens": tokens,
        "cut": cut.to_string().contains("was cut off"),
    })
}
