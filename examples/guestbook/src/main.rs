//! A guestbook. A request with a name and a text adds an entry, and every request returns the latest entries.

use std::error::Error;
use std::time::Duration;

use orama_fn::{args, cache_increment, db, typed};
use serde::{Deserialize, Serialize};

/// The rate limit, shared by all guests.
const ENTRIES_PER_MINUTE: i64 = 100;

/// The request. Without a name it only reads.
#[derive(Deserialize)]
struct Visit {
    #[serde(default)]
    name: String,
    #[serde(default)]
    text: String,
    #[serde(default)]
    member: bool,
}

#[derive(Serialize, Deserialize)]
struct Entry {
    name: String,
    text: String,
    member: bool,
}

fn main() {
    typed::handle_json(visit)
}

fn visit(visit: Visit) -> Result<Vec<Entry>, Box<dyn Error>> {
    db::exec(
        "CREATE TABLE IF NOT EXISTS guests (id INTEGER PRIMARY KEY, name TEXT, text TEXT, member BOOLEAN)",
        args![],
    )?;
    if !visit.name.is_empty() {
        sign(Entry {
            name: visit.name,
            text: visit.text,
            member: visit.member,
        })?;
    }
    let last = "SELECT name, text, member FROM guests ORDER BY id DESC LIMIT 10";
    Ok(typed::query(last, args![])?)
}

fn sign(entry: Entry) -> Result<(), Box<dyn Error>> {
    let minute = Some(Duration::from_secs(60));
    if cache_increment("guestbook:entries", 1, minute)? > ENTRIES_PER_MINUTE {
        return Err("too many guests sign just now: try again in a minute".into());
    }
    db::exec(
        "INSERT INTO guests (name, text, member) VALUES (?, ?, ?)",
        args![&entry.name, &entry.text, entry.member],
    )?;
    // Subscribers see the new entry immediately.
    Ok(typed::publish("guestbook", &entry)?)
}
