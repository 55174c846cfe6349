//! Converts the dates that spreadsheets write to SQLite's format, which sorts and compares.

use time::{Date, Month, Time};

use crate::args::DateOrder;

const EXPECTED: &str =
    "a date such as 2026-11-25, 25.11.2026 or 11/25/2026, with or without a time";
const AMBIGUOUS: &str =
    "clearly day first or month first (name it with --date-order dmy or --date-order mdy)";

/// What the cells of a column show about the order of day and month.
#[derive(Debug, Clone, Default)]
pub(super) struct Dates {
    given: Option<DateOrder>,
    shown: Option<DateOrder>,
}

impl Dates {
    pub(super) fn new(given: Option<DateOrder>) -> Self {
        Self { given, shown: None }
    }

    pub(super) fn cell(&mut self, text: &str) {
        let Some(date) = split(text) else { return };
        self.shown = match date.numbers {
            // Points always follow the day.
            [_, _, 1000..=9999] if date.separator == '.' => Some(DateOrder::Dmy),
            [13..=31, _, 1000..=9999] => self.shown.or(Some(DateOrder::Dmy)),
            [_, 13..=31, 1000..=9999] => self.shown.or(Some(DateOrder::Mdy)),
            _ => self.shown,
        };
    }

    pub(super) fn order(&self) -> Option<DateOrder> {
        self.given.or(self.shown)
    }
}

struct Written<'a> {
    numbers: [u16; 3],
    separator: char,
    time: &'a str,
}

fn split(text: &str) -> Option<Written<'_>> {
    let separator = text
        .trim_start_matches(|c: char| c.is_ascii_digit())
        .chars()
        .next();
    let separator = separator.filter(|separator| ['.', '/', '-'].contains(separator))?;
    let (date, time) = text.split_once([' ', 'T']).unwrap_or((text, ""));
    let mut numbers = date
        .trim_end_matches(',')
        .split(separator)
        .map(|it| it.parse().ok());
    let written = Written {
        numbers: [numbers.next()??, numbers.next()??, numbers.next()??],
        separator,
        time: time.trim(),
    };
    numbers.next().is_none().then_some(written)
}

/// The text to store. ISO 8601 stays as it is.
///
/// # Errors
/// What the cell is not.
pub(super) fn converted(text: &str, order: Option<DateOrder>) -> Result<String, &'static str> {
    let written = split(text).ok_or(EXPECTED)?;
    let bytes = text.as_bytes();
    if matches!(bytes.get(4..10), Some([b'-', _, _, b'-', _, _]))
        && matches!(bytes.get(10..), Some([] | [b' ' | b'T', _, _, b':', ..]))
    {
        let [year, month, day] = written.numbers;
        let date = calendar_date(year, month, day).ok_or("a valid date");
        return date.map(|_| text.to_owned());
    }
    let (year, month, day) = match (written.numbers, order) {
        ([year @ 1000..=9999, month, day], _)
        | ([day, month, year @ 1000..=9999], Some(DateOrder::Dmy))
        | ([month, day, year @ 1000..=9999], Some(DateOrder::Mdy)) => (year, month, day),
        ([day, month, year @ 1000..=9999], None) if day == month => (year, month, day),
        ([_, _, 1000..=9999], None) => return Err(AMBIGUOUS),
        _ => return Err("a date whose year has four digits"),
    };
    let date = calendar_date(year, month, day)
        .ok_or("a valid date in the column's order of day and month")?;
    if written.time.is_empty() {
        return Ok(date.to_string());
    }
    let (hour, minute, second) = time_of_day(written.time).ok_or(EXPECTED)?.as_hms();
    Ok(format!("{date} {hour:02}:{minute:02}:{second:02}"))
}

fn calendar_date(year: u16, month: u16, day: u16) -> Option<Date> {
    let month = Month::try_from(u8::try_from(month).ok()?).ok()?;
    Date::from_calendar_date(year.into(), month, day.try_into().ok()?).ok()
}

/// Reads `9:05`, `21:05:30` or `9:05 PM`.
fn time_of_day(text: &str) -> Option<Time> {
    let clock = text.trim_end_matches(|c: char| c.is_ascii_alphabetic());
    let numbers: Result<Vec<u8>, _> = clock.trim_end().split(':').map(str::parse).collect();
    let (hour, minute, second) = match numbers.ok()?[..] {
        [hour, minute] => (hour, minute, 0),
        [hour, minute, second] => (hour, minute, second),
        _ => return None,
    };
    let hour = match (&*text[clock.len()..].to_ascii_uppercase(), hour) {
        ("", _) => hour,
        ("AM", 1..=12) => hour % 12,
        ("PM", 1..=12) => hour % 12 + 12,
        _ => return None,
    };
    Time::from_hms(hour, minute, second).ok()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_date_has_one_reading_or_is_rejected() {
        for (text, expected) in [
            ("2026-11-25T10:00:00.5Z", Some("2026-11-25T10:00:00.5Z")),
            ("2026-11-25 9:05", Some("2026-11-25 09:05:00")),
            ("3.4.2026", Some("2026-04-03")),
            ("2026/3/4 12:05 am", Some("2026-03-04 00:05:00")),
            ("04/04/2026, 9:05:01 PM", Some("2026-04-04 21:05:01")),
            ("03/04/2026", None),
            ("25.11.26", None),
            ("31.11.2026", None),
            ("25.11.2026 10:00 CET", None),
            ("Nov 25", None),
        ] {
            let mut dates = Dates::default();
            dates.cell(text);
            let date = converted(text, dates.order());
            assert_eq!(date.ok().as_deref(), expected, "{text}");
        }
    }

    proptest! {
        #[test]
        fn a_column_shows_its_order(month in 1..=12u8, day in 1..=28u8, noise in "[0-9é./:T -]{0,16}") {
            let day_first = [format!("{day}/{month}/2026"), "25/11/2026".into()];
            let month_first = [format!("{month:02}/{day:02}/2026"), "11/25/2026".into()];
            for cells in [day_first, month_first] {
                let mut dates = Dates::default();
                cells.iter().for_each(|cell| dates.cell(cell));
                prop_assert_eq!(converted(&cells[0], dates.order()), Ok(format!("2026-{month:02}-{day:02}")));
            }
            let _ = converted(&noise, None);
        }
    }
}
