//! Translates Cloudflare's cron expressions. There, weekday 1 is Sunday, a range may wrap around, and a day needs to
//! match only one of the two day fields.

use std::collections::BTreeMap;

use super::Config;
use crate::error::Result;

const WEEKDAYS: [&str; 7] = ["SUN", "MON", "TUE", "WED", "THU", "FRI", "SAT"];

/// The schedules to deploy, each with the expression that it was translated from.
pub fn schedules(config: &Config) -> Result<BTreeMap<String, String>> {
    let mut schedules = BTreeMap::new();
    for cron in config.get::<Vec<String>>("triggers.crons")? {
        let problem = format!(
            "{cron:?} must have five fields and weekdays from 1 (Sunday) to 7, and cannot combine a day of the \
             month with L or # in the weekday"
        );
        for schedule in translate(&cron).ok_or_else(|| config.invalid("triggers.crons", problem))? {
            schedules.insert(schedule, cron.clone());
        }
    }
    Ok(schedules)
}

/// Schedules that together have the expression's ticks, each tick once.
pub(super) fn translate(cron: &str) -> Option<Vec<String>> {
    let cron = cron.to_uppercase().replace('?', "*");
    let [minute, hour, day, month, weekday] = *Vec::from_iter(cron.split_whitespace()) else {
        return None;
    };
    let (minute, hour) = (portable(minute, 0, 59), portable(hour, 0, 23));
    let (day, month) = (portable(day, 1, 31), portable(month, 1, 12));
    let on = |day: &str, weekday: &str| format!("{minute} {hour} {day} {month} {weekday}");
    let mut weekday = match weekday {
        "*" => return Some(vec![on(&day, "*")]),
        "L" => "SAT".to_owned(),
        other => other.to_owned(),
    };
    for (index, name) in WEEKDAYS.iter().enumerate() {
        weekday = weekday.replace(name, &(index + 1).to_string());
    }
    if let Some(at) = weekday.find(['L', '#']) {
        let number: u8 = weekday[..at].parse().ok().filter(|n| (1..=7).contains(n))?;
        return (day == "*").then(|| vec![on("*", &format!("{}{}", number - 1, &weekday[at..]))]);
    }
    let chosen = values(&weekday, 1, 7)?;
    let names = |is_chosen: bool| {
        let days = (1..=7).filter(|day| chosen.contains(day) == is_chosen);
        Vec::from_iter(days.map(|day| WEEKDAYS[day - 1])).join(",")
    };
    let mut schedules = vec![on("*", &names(true))];
    if day != "*" && !names(false).is_empty() {
        schedules.push(on(&day, &names(false)));
    }
    Some(schedules)
}

/// Writes a field as a list if it has a form such as `22-2` or `5/15`. The node validates all other fields.
fn portable(field: &str, min: usize, max: usize) -> String {
    let has_start = field.contains('/') && !field.starts_with('*');
    match values(field, min, max).filter(|values| has_start || !values.is_sorted()) {
        Some(values) => Vec::from_iter(values.iter().map(usize::to_string)).join(","),
        None => field.to_owned(),
    }
}

/// The numbers that a field matches.
fn values(field: &str, min: usize, max: usize) -> Option<Vec<usize>> {
    let number = |text: &str| {
        text.parse::<usize>()
            .ok()
            .filter(|n| (min..=max).contains(n))
    };
    let (mut values, count) = (Vec::new(), max - min + 1);
    for part in field.split(',') {
        let (range, step) = part.split_once('/').unwrap_or((part, "1"));
        let (first, last) = match range.split_once('-') {
            Some((first, last)) => (number(first)?, number(last)?),
            None if range == "*" => (min, max),
            None if range == part => (number(range)?, number(range)?),
            None => (number(range)?, max),
        };
        let step = step.parse::<usize>().ok().filter(|step| *step > 0)?;
        let offsets = (0..=(last + count - first) % count).step_by(step);
        values.extend(offsets.map(|offset| min + (first - min + offset) % count));
    }
    Some(values)
}
