//! `orama function dead-letters …`: lists, retries and discards events that a function failed to process.

use std::time::Duration;

use orama_proto::api::events::{
    DeadLetter, DeadLetterChoice, DeadLetterList, DeadLettersMoved, MatchingDeadLetters,
};

use super::super::App;
use super::super::args::{DeadLetterFilterArgs, DeadLettersCommand};
use super::super::client::{Client, Response};
use super::super::error::{CliError, Result};
use super::super::output::{printable, short_time};
use super::super::prompt::confirm;
use super::super::table::Table;
use super::parse_name;
use super::triggers::first_line;

/// The timeout of moving many dead letters.
const MOVE_TIMEOUT: Duration = Duration::from_secs(300);

pub async fn run(app: &mut App, command: DeadLettersCommand) -> Result<()> {
    match command {
        DeadLettersCommand::List {
            function,
            chosen,
            all,
            input,
        } => list(app, &function, chosen.into(), all, input).await,
        DeadLettersCommand::Show { function, event } => {
            let function = parse_name(&function)?;
            let path = ["functions", function.as_str(), "dead-letters", &event];
            let response = app.client()?.get(&path, &[]).await?;
            app.out.response(&response, |out, letter: DeadLetter| {
                let attempts = letter.attempts;
                out.line(format!("Event:     {}", letter.event_id))?;
                if let Some(key) = &letter.key {
                    out.line(format!("Key:       {}", printable(key)))?;
                }
                out.line(format!("Came:      {}", letter.created_at))?;
                out.line(format!(
                    "Failed:    {} (attempt {attempts})",
                    letter.failed_at
                ))?;
                out.line(format!("Error:     {}", letter.error))?;
                out.line("Input:")?;
                let input = letter.input.or(letter.input_base64).unwrap_or_default();
                out.raw(input.as_bytes())
            })
        }
        DeadLettersCommand::Retry {
            function,
            event,
            chosen,
            ..
        } => {
            let function = parse_name(&function)?;
            let client = app.client()?;
            let choice = DeadLetterChoice::from(chosen);
            let mut path = vec!["functions", function.as_str(), "dead-letters"];
            let response = if choice == DeadLetterChoice::default() {
                path.extend(event.as_deref());
                path.push("retry");
                client.post_within(&path, &(), MOVE_TIMEOUT).await?
            } else {
                path.push("retry-chosen");
                client.post_within(&path, &choice, MOVE_TIMEOUT).await?
            };
            print_moved(app, &response)
        }
        DeadLettersCommand::Discard {
            function,
            event,
            chosen,
            force,
            ..
        } => {
            let function = parse_name(&function)?;
            let client = app.client()?;
            let mut choice = DeadLetterChoice::from(chosen);
            let mut path = vec!["functions", function.as_str(), "dead-letters"];
            if let Some(event) = &event {
                confirm(app, force, &format!("Discard event {event}?")).await?;
            } else if !force {
                let MatchingDeadLetters { count, until } = count(&client, &path, &choice).await?;
                let question = format!("Discard {count} dead letter(s) of function {function}?");
                confirm(app, force, &question).await?;
                choice.until = Some(until);
                choice.if_count = Some(count);
            }
            let response = if choice != DeadLetterChoice::default() {
                path.push("discard-chosen");
                client.post_within(&path, &choice, MOVE_TIMEOUT).await?
            } else {
                path.extend(event.as_deref());
                client.delete(&path).await?
            };
            print_moved(app, &response)
        }
    }
}

impl From<DeadLetterFilterArgs> for DeadLetterChoice {
    fn from(chosen: DeadLetterFilterArgs) -> Self {
        Self {
            since: chosen.since,
            until: chosen.until,
            error: chosen.error,
            ..Self::default()
        }
    }
}

fn filter_query(choice: &DeadLetterChoice) -> Vec<(&'static str, String)> {
    let mut query = Vec::new();
    query.extend(choice.since.map(|at| ("since", at.to_string())));
    query.extend(choice.until.map(|at| ("until", at.to_string())));
    query.extend(choice.error.clone().map(|text| ("error", text)));
    query
}

async fn count(
    client: &Client,
    path: &[&str],
    choice: &DeadLetterChoice,
) -> Result<MatchingDeadLetters> {
    let filter = filter_query(choice);
    let mut query = vec![("count", "1"), ("limit", "1")];
    query.extend(filter.iter().map(|(name, value)| (*name, value.as_str())));
    let list: DeadLetterList = client.get(path, &query).await?.parse()?;
    list.matching
        .ok_or_else(|| CliError::Failed("the node did not count the dead letters".into()))
}

/// Prints the newest page, or all pages in turn. Only one page is in memory at a time.
async fn list(
    app: &mut App,
    function: &str,
    choice: DeadLetterChoice,
    all: bool,
    input: bool,
) -> Result<()> {
    let function = parse_name(function)?;
    let client = app.client()?;
    let path = ["functions", function.as_str(), "dead-letters"];
    let mut query = filter_query(&choice);
    query.extend(input.then(|| ("input", "1".to_owned())));
    let mut after = None;
    loop {
        let next = after.map(|after: u64| ("after", after.to_string()));
        let page: Vec<(&str, &str)> = query
            .iter()
            .chain(&next)
            .map(|(k, v)| (*k, &v[..]))
            .collect();
        let response = client.get(&path, &page).await?;
        let list: DeadLetterList = response.parse()?;
        if input {
            for letter in &list.dead_letters {
                app.out.line(serde_json::json!(letter).to_string())?;
            }
        } else if app.out.json() {
            app.out.raw(&response.body)?;
        } else {
            show(app, function.as_str(), &list, after.is_none())?;
        }
        after = list.next.filter(|_| all);
        if after.is_some() {
            continue;
        }
        if !app.out.json() && !input {
            if list.next.is_some() {
                app.out.line("There are more: --all shows them.")?;
            }
            if list.dropped > 0 {
                app.out.line(format!(
                    "{} older dead letters were deleted because the function reached its dead-letter size limit.",
                    list.dropped
                ))?;
            }
        }
        return Ok(());
    }
}

fn show(app: &mut App, function: &str, list: &DeadLetterList, is_first: bool) -> Result<()> {
    if list.dead_letters.is_empty() && !is_first {
        return Ok(());
    }
    let mut table = Table::new(&["EVENT", "TOPIC", "FAILED", "ATTEMPTS", "ERROR"]);
    for letter in &list.dead_letters {
        let key = letter.key.as_ref().map(|key| format!("key {key}"));
        table.row([
            letter.event_id.clone(),
            key.or_else(|| letter.topic.clone())
                .unwrap_or_else(|| letter.kind.clone()),
            short_time(letter.failed_at),
            letter.attempts.to_string(),
            first_line(&letter.error),
        ]);
    }
    let empty_message = format!("No dead letters for function \"{function}\".");
    app.out.table(&table, &empty_message)
}

fn print_moved(app: &mut App, response: &Response) -> Result<()> {
    app.out.response(response, |out, moved: DeadLettersMoved| {
        out.line(moved.message)
    })
}
