//! `orama function triggers run`: runs a cron schedule now, and shows its outcome and log.

use orama_proto::FunctionName;
use orama_proto::api::events::{TriggerInfo, TriggerList, TriggerRun};
use orama_proto::invocation::InvocationStatus;
use orama_proto::trigger::ZONE_PREFIXES;

use super::super::App;
use super::super::error::{CliError, Result};
use super::super::logs::print;
use super::super::output::printable;
use super::invoke::INVOKE_TIMEOUT;
use super::triggers::first_line;
use super::wrangler::cron::translate;

/// A cron trigger.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Schedule<'a> {
    id: &'a str,
    cron: &'a str,
}

impl<'a> Schedule<'a> {
    fn of(trigger: &'a TriggerInfo) -> Option<Self> {
        let cron = trigger.cron_expression.as_deref()?;
        let id = trigger.id.as_str();
        Some(Self { id, cron })
    }
}

pub async fn run(app: &mut App, function: &FunctionName, wanted: Option<&str>) -> Result<()> {
    let client = app.client()?;
    let name = function.as_str();
    let response = client.get(&["functions", name, "triggers"], &[]).await?;
    let list: TriggerList = response.parse()?;
    let schedules = Vec::from_iter(list.triggers.iter().filter_map(Schedule::of));
    let schedule = choose(name, &schedules, wanted)?;
    let cron = printable(schedule.cron);
    app.out
        .progress(format_args!("Running \"{name}\" for cron({cron})..."));
    let path = ["functions", name, "triggers", schedule.id, "run"];
    let response = client.bytes(&path, &[], Vec::new(), INVOKE_TIMEOUT).await?;
    let run: TriggerRun = response.parse()?;
    let status = run.status.as_str();
    app.out
        .json_or(&response.body, |out| match &run.invocation {
            Some(record) => print(out, record, false),
            None => {
                out.warn("the log is not available; reading it needs a key with the scope `read`");
                out.line(format!("{status}  request={}", printable(&run.request_id)))
            }
        })?;
    if run.status == InvocationStatus::Success {
        return Ok(());
    }
    let reason = printable(&first_line(run.error.as_deref().unwrap_or(status)));
    Err(CliError::Failed(format!("the run failed: {reason}")))
}

/// The schedule that `wanted` names, or else the only one.
fn choose<'a>(name: &str, all: &[Schedule<'a>], wanted: Option<&str>) -> Result<Schedule<'a>> {
    if all.is_empty() {
        return Err(CliError::NotFound(format!(
            "function \"{name}\" has no cron schedule"
        )));
    }
    let found = wanted.map_or_else(|| all.to_vec(), |wanted| matching(all, wanted));
    let choices = |schedules: &[Schedule<'_>]| {
        let lines = schedules.iter().map(|it| format!("\"{}\"", it.cron));
        printable(&Vec::from_iter(lines).join("\n  "))
    };
    match found.as_slice() {
        [schedule] => Ok(*schedule),
        [] => Err(CliError::NotFound(format!(
            "function \"{name}\" has no such schedule; it has:\n  {}",
            choices(all)
        ))),
        several => Err(CliError::Usage(format!(
            "function \"{name}\" has several schedules; name one of them:\n  {}",
            choices(several)
        ))),
    }
}

/// Reads `wanted` as an id or a listed expression, then as in `function.yaml`, and then as in Wrangler's configuration.
fn matching<'a>(all: &[Schedule<'a>], wanted: &str) -> Vec<Schedule<'a>> {
    let is_wanted = |cron: &str| cron.split_whitespace().eq(wanted.split_whitespace());
    if let Some(exact) = all.iter().find(|it| it.id == wanted || is_wanted(it.cron)) {
        return vec![*exact];
    }
    let mut found = all.to_vec();
    found.retain(|it| without_zone(it.cron).is_some_and(is_wanted));
    if found.is_empty() {
        // One expression may have become two triggers, which give the handler the same `controller.cron`.
        let translated = translate(wanted).unwrap_or_default();
        let is_translation = |it: &&Schedule<'_>| translated.iter().any(|cron| cron == it.cron);
        found.extend(all.iter().find(is_translation).copied());
    }
    found
}

/// The rest of an expression that starts with a time zone.
fn without_zone(cron: &str) -> Option<&str> {
    let (first, rest) = cron.split_once(' ')?;
    let is_zone = ZONE_PREFIXES.iter().any(|prefix| first.starts_with(prefix));
    is_zone.then_some(rest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_schedule_is_found_in_every_spelling() {
        let all = [
            ("a", "0 3 * * SUN"),
            ("b", "CRON_TZ=Europe/Berlin 0 7 * * *"),
            ("c", "CRON_TZ=Asia/Tokyo 0 9 * * *"),
            ("d", "CRON_TZ=Europe/Berlin 0 9 * * *"),
        ]
        .map(|(id, cron)| Schedule { id, cron });
        let chosen = |wanted| choose("f", &all, wanted).map(|it| it.id);
        for (wanted, id) in [
            ("0  3 * * SUN", "a"),
            ("0 3 * * 1", "a"),
            ("0 7 * * *", "b"),
            ("c", "c"),
        ] {
            assert_eq!(chosen(Some(wanted)).unwrap(), id, "{wanted}");
        }
        for wanted in [None, Some("0 9 * * *"), Some("@daily")] {
            let message = chosen(wanted).unwrap_err().to_string();
            assert!(message.contains("Asia/Tokyo 0 9"), "{message}");
        }
        assert_eq!(choose("f", &all[..1], None).unwrap(), all[0]);
        assert!(choose("f", &[], None).is_err());
    }
}
