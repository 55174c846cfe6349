//! `orama function triggers …`: manages pub/sub and cron triggers.

use orama_proto::FunctionName;
use orama_proto::api::events::{AddTriggerRequest, AddTriggerResponse, TriggerInfo, TriggerList};
use orama_proto::trigger::TriggerSource;

use super::super::App;
use super::super::admin::print_confirmation;
use super::super::args::TriggersCommand;
use super::super::error::{CliError, Result};
use super::super::output::short_time;
use super::super::table::Table;
use super::{parse_name, run_schedule};

pub async fn run(app: &mut App, command: TriggersCommand) -> Result<()> {
    match command {
        TriggersCommand::Add {
            function,
            topic,
            schedule,
            timezone,
        } => {
            let function = parse_name(&function)?;
            let schedule = match (schedule, timezone) {
                (Some(cron), Some(zone)) => {
                    Some(TriggerSource::schedule_in(&zone, &cron).map_err(CliError::Usage)?)
                }
                (cron, _) => cron.map(TriggerSource::Schedule),
            };
            let schedule = schedule.map(|source| source.as_str().to_owned());
            let body = AddTriggerRequest {
                topic,
                cron_expression: schedule,
            };
            let path = ["functions", function.as_str(), "triggers"];
            let response = app.client()?.post(&path, &body).await?;
            let out = &mut app.out;
            out.response(&response, |out, added: AddTriggerResponse| {
                added.warnings.iter().for_each(|text| out.warn(text));
                let id = &added.trigger_id;
                let description = source(added.topic.as_deref(), added.cron_expression.as_deref());
                out.line(format!(
                    "Trigger added: {description} → {function} (id: {id})"
                ))
            })
        }
        TriggersCommand::List { function } => {
            let function = parse_name(&function)?;
            let path = ["functions", function.as_str(), "triggers"];
            let response = app.client()?.get(&path, &[]).await?;
            app.out.response(&response, |out, list: TriggerList| {
                let empty_message = format!("No triggers for function \"{function}\".");
                out.table(&table(&list.triggers), &empty_message)
            })
        }
        TriggersCommand::Run { function, schedule } => {
            run_schedule::run(app, &parse_name(&function)?, schedule.as_deref()).await
        }
        TriggersCommand::Delete { function, id } => {
            let function = parse_name(&function)?;
            let client = app.client()?;
            let path = ["functions", function.as_str(), "triggers"];
            let id = match id {
                Some(id) => id,
                None => {
                    let list: TriggerList = client.get(&path, &[]).await?.parse()?;
                    sole_trigger(app, &function, &list.triggers)?
                }
            };
            let [functions, name, triggers] = path;
            let response = client.delete(&[functions, name, triggers, &id]).await?;
            print_confirmation(app, &response, "Trigger deleted.".into())
        }
    }
}

/// The trigger to delete when none is named.
fn sole_trigger(
    app: &mut App,
    function: &FunctionName,
    triggers: &[TriggerInfo],
) -> Result<String> {
    match triggers {
        [trigger] => Ok(trigger.id.clone()),
        [] => Err(CliError::NotFound(format!(
            "function {function:?} has no triggers"
        ))),
        several => {
            app.out.table(&table(several), "")?;
            Err(CliError::Usage(format!(
                "function {function:?} has {} triggers: name one by its id",
                several.len()
            )))
        }
    }
}

fn table(triggers: &[TriggerInfo]) -> Table {
    let mut table = Table::new(&["ID", "TOPIC", "ENABLED", "LAST RUN", "STATUS"]);
    for trigger in triggers {
        let status = match (&trigger.last_status, &trigger.last_error) {
            (Some(status), Some(error)) => format!("{status}: {}", first_line(error)),
            (Some(status), None) => status.clone(),
            (None, _) => String::new(),
        };
        table.row([
            trigger.id.clone(),
            source(trigger.topic.as_deref(), trigger.cron_expression.as_deref()),
            if trigger.enabled { "yes" } else { "no" }.to_owned(),
            trigger.last_run_at.map_or(String::new(), short_time),
            status,
        ]);
    }
    table
}

fn source(topic: Option<&str>, cron: Option<&str>) -> String {
    match (topic, cron) {
        (Some(topic), _) => topic.to_owned(),
        (None, Some(cron)) => format!("cron({cron})"),
        (None, None) => String::new(),
    }
}

/// The first line of an error, for lists. The log has all of it.
pub(crate) fn first_line(error: &str) -> String {
    const MAX_CHARS: usize = 80;
    let line = error.lines().next().unwrap_or_default();
    // Drop the prefix that names the function, which is redundant in a list.
    let line = match line.split_once("): ") {
        Some((prefix, cause)) if prefix.starts_with("execution error for function") => cause,
        _ => line,
    };
    match line.char_indices().nth(MAX_CHARS) {
        Some((at, _)) => format!("{}…", &line[..at]),
        None => line.to_owned(),
    }
}
