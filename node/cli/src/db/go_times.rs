//! Finds and converts the times that go-sqlite3 and modernc.org/sqlite write. SQLite compares them as text, so with
//! their zone they are later than the same time from our SDKs.

use orama_proto::sql::{SqlOp, SqlValue};
use orama_sql::tokens_and_comments;
use time::format_description::well_known::Rfc3339;
use time::{OffsetDateTime, UtcOffset};

/// Why a file with this time needs `--times`.
pub(super) fn objection(time: &str) -> String {
    format!(
        "{time:?} is a time with a zone, as Go's SQLite drivers write it. SQLite would compare that wrongly with the times \
         of functions, which are in UTC. Add `--times convert` to convert all such texts, in columns of any type, or \
         `--times keep` to import them as they are"
    )
}

/// The time in UTC as the SDKs write it, if the text is `2006-01-02 15:04:05.999-07:00` or Go's `Time.String()`.
pub(super) fn converted(text: &str) -> Option<String> {
    // Most texts end here, before anything is allocated.
    if !matches!(text.as_bytes().get(10..14)?, [b' ', _, _, b':']) {
        return None;
    }
    let rfc3339 = match Vec::from_iter(text.splitn(6, ' '))[..] {
        [date, time] if time.contains(['+', '-']) => format!("{date}T{time}"),
        [date, time, offset, _, ref clock @ ..]
            if offset.len() == 5 && clock.iter().all(|it| it.starts_with("m=")) =>
        {
            let (hours, minutes) = offset.split_at_checked(3)?;
            format!("{date}T{time}{hours}:{minutes}")
        }
        _ => return None,
    };
    let time = OffsetDateTime::parse(&rfc3339, &Rfc3339).ok()?;
    let utc = time
        .checked_to_offset(UtcOffset::UTC)?
        .format(&Rfc3339)
        .ok()?;
    Some(utc.replace('T', " ").replace('Z', ""))
}

pub(super) fn first_in(op: &SqlOp) -> Option<&str> {
    let texts = op.args.iter().filter_map(|arg| match arg {
        SqlValue::Text(text) => Some(text.as_str()),
        _ => None,
    });
    let mut texts = texts.chain(op.sql.split('\''));
    texts.find(|text| converted(text).is_some())
}

pub(super) fn convert(op: &mut SqlOp) {
    for arg in &mut op.args {
        if let SqlValue::Text(text) = arg
            && let Some(time) = converted(text)
        {
            *text = time;
        }
    }
    let mut sql = String::with_capacity(op.sql.len());
    let mut copied = 0;
    for (at, token) in tokens_and_comments(&op.sql) {
        let text = token
            .strip_prefix('\'')
            .and_then(|it| it.strip_suffix('\''));
        if let Some(time) = text.and_then(converted) {
            sql += &format!("{}'{time}'", &op.sql[copied..at]);
            copied = at + token.len();
        }
    }
    op.sql = sql + &op.sql[copied..];
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_drivers_formats_are_converted() {
        for (text, expected) in [
            ("2026-01-02 03:04:05+00:00", Some("2026-01-02 03:04:05")),
            (
                "2026-01-01 00:04:05.120+01:00",
                Some("2025-12-31 23:04:05.12"),
            ),
            (
                "2026-01-02 03:04:05.000000001 -0330 NST m=+0.5",
                Some("2026-01-02 06:34:05.000000001"),
            ),
            ("0001-01-01 00:00:00 +0000 UTC", Some("0001-01-01 00:00:00")),
            ("2026-01-02 03:04:05", None),
            ("2026-01-02T03:04:05+01:00", None),
            ("2026-01-02 03:04:05 +0100 CET started", None),
            ("2026-01-02 03:04:05 ééé é", None),
        ] {
            assert_eq!(converted(text).as_deref(), expected, "{text}");
        }
    }

    proptest::proptest! {
        #[test]
        fn any_text_is_read(rest in "[0-9é:+ .m=-]{0,20}") {
            let time = converted(&format!("2026-01-02 03:04:{rest}"));
            proptest::prop_assert!(time.is_none_or(|time| converted(&time).is_none()));
        }
    }
}
