//! Translates Cloudflare's cron expressions. There, weekday 1 is Sunday, a range may wrap around, and a day needs to
//! match only one of the two day fields.

use std::collections::BTreeMap;

use super::Config;
use crate::error::Result;

const WEEKDAYS: [&str; 7] = ["SUN", "MON", "TUE", "WED", "THU", "FRI", "SAT"];
const MONTHS: [&str; 12] = [
    "JAN", "FEB", "MAR", "APR", "MAY", "JUN", "JUL", "AUG", "SEP", "OCT", "NOV", "DEC",
];

/// The schedules to deploy, each with the expression that it was translated from.
pub fn schedules(config: &Config) -> Result<BTreeMap<String, String>> {
    let mut schedules = BTreeMap::new();
    for cron in config.settings.triggers.crons.iter().flatten() {
        let problem = format!(
            "{cron:?} must have five fields and weekdays from 1 (Sunday) to 7, and cannot combine a day of the \
             month with L or # in the weekday"
        );
        for schedule in translate(cron).ok_or_else(|| config.invalid("triggers.crons", problem))? {
            schedules.insert(schedule, cron.clone());
        }
    }
    Ok(schedules)
}

/// Schedules that together have the expression's ticks, each tick once.
pub fn translate(cron: &str) -> Option<Vec<String>> {
    let cron = cron.to_uppercase().replace('?', "*");
    let [minute, hour, day, month, weekday] = *Vec::from_iter(cron.split_whitespace()) else {
        return None;
    };
    let minute = portable(minute, 0, 59);
    let hour = portable(hour, 0, 23);
    let day = portable(day, 1, 31);
    let month = as_list(&numbered(month, &MONTHS), 1, 12).unwrap_or_else(|| month.to_owned());
    let on = |day: &str, weekday: &str| format!("{minute} {hour} {day} {month} {weekday}");
    let weekday = match weekday {
        "*" => return Some(vec![on(&day, "*")]),
        "L" => "7".to_owned(),
        other => numbered(other, &WEEKDAYS),
    };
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

/// Replaces names with their numbers, which start at 1.
fn numbered(field: &str, names: &[&str]) -> String {
    let mut field = field.to_owned();
    for (index, name) in names.iter().enumerate() {
        field = field.replace(name, &(index + 1).to_string());
    }
    field
}

fn portable(field: &str, min: usize, max: usize) -> String {
    as_list(field, min, max).unwrap_or_else(|| field.to_owned())
}

/// Writes a field as a list if it has a form such as `22-2` or `5/15`. The node validates all other fields.
fn as_list(field: &str, min: usize, max: usize) -> Option<String> {
    let has_start = field.contains('/') && !field.starts_with('*');
    let values = values(field, min, max).filter(|values| has_start || !values.is_sorted())?;
    Some(Vec::from_iter(values.iter().map(usize::to_string)).join(","))
}

/// The numbers that a field matches.
fn values(field: &str, min: usize, max: usize) -> Option<Vec<usize>> {
    let number = |text: &str| {
        text.parse::<usize>()
            .ok()
            .filter(|n| (min..=max).contains(n))
    };
    let mut values = Vec::new();
    let count = max - min + 1;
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
