//! The parsers that the settings table names.

use std::ops::RangeBounds;
use std::time::Duration;

use super::{LogFormat, Origin};
use crate::quantities::{parse_duration, parse_size, whole_number};

/// A day in seconds.
pub(super) const DAY: u64 = 86_400;
/// The longest name of a node in characters.
const NODE_NAME_MAX: usize = 64;
/// The longest name of a zone or a machine, which is the longest name in DNS.
const LOCATION_MAX_BYTES: usize = 253;

/// Parses a setting's text, which is `None` if it is unset and has no default. An error is the broken rule.
pub(super) trait Parser<T>: Fn(Option<&str>) -> Result<T, String> {}
impl<T, F: Fn(Option<&str>) -> Result<T, String>> Parser<T> for F {}

pub(super) fn optional<T>(parser: impl Parser<T>) -> impl Parser<Option<T>> {
    move |text: Option<&str>| text.map(|text| parser(Some(text))).transpose()
}

pub(super) fn unless_off<T>(parser: impl Parser<T>) -> impl Parser<Option<T>> {
    move |text: Option<&str>| (text != Some("off")).then(|| parser(text)).transpose()
}

/// Also accepts a size of 0.
pub(super) fn zero_or(parser: impl Parser<u64>) -> impl Parser<u64> {
    move |text: Option<&str>| match text.and_then(parse_size) {
        Some(0) => Ok(0),
        _ => parser(text),
    }
}

pub(super) fn number<T: TryFrom<u64>>(low: u64, high: u64) -> impl Parser<T> {
    move |text: Option<&str>| {
        text.and_then(whole_number)
            .filter(|n| (low..=high).contains(n))
            .and_then(|n| T::try_from(n).ok())
            .ok_or_else(|| format!("must be a whole number from {low} to {high}"))
    }
}

pub(super) fn size<T: TryFrom<u64>>(range: impl RangeBounds<u64>, rule: &str) -> impl Parser<T> {
    move |text: Option<&str>| {
        let bytes = text.and_then(parse_size).filter(|n| range.contains(n));
        require(bytes.and_then(|n| T::try_from(n).ok()), rule)
    }
}

pub(super) fn duration(range: impl RangeBounds<Duration>, rule: &str) -> impl Parser<Duration> {
    move |text: Option<&str>| {
        let time = text.and_then(parse_duration);
        require(time.filter(|time| range.contains(time)), rule)
    }
}

pub(super) fn up_to_a_day(text: Option<&str>) -> Result<Duration, String> {
    let rule = "must be a duration of at most 24h such as 500ms, 30s, 2m or 1h";
    duration(..=secs(DAY), rule)(text)
}

/// Accepts a duration from a second to a day. A shorter timeout would expire during a leader election.
pub(super) fn at_least_a_second(text: Option<&str>) -> Result<Duration, String> {
    up_to_a_day(text)?;
    duration(secs(1).., "must be at least 1s")(text)
}

pub(super) fn boolean(text: Option<&str>) -> Result<bool, String> {
    let value = text.and_then(|text| text.parse().ok());
    require(value, "must be true or false")
}

/// Accepts any text that is not blank.
pub fn non_empty<T: From<String>>(text: Option<&str>) -> Result<T, String> {
    let text = text.filter(|text| !text.trim().is_empty());
    require(text.map(|text| text.to_owned().into()), "must not be empty")
}

pub(super) fn log_format(text: Option<&str>) -> Result<LogFormat, String> {
    match text {
        Some("text") => Ok(LogFormat::Text),
        Some("json") => Ok(LogFormat::Json),
        _ => Err("must be text or json".into()),
    }
}

pub(super) fn domain(text: Option<&str>) -> Result<String, String> {
    let rule = "must be a domain name such as example.com";
    require(text.and_then(domain_name), rule)
}

pub(super) fn origin(text: Option<&str>) -> Result<Origin, String> {
    let rule = "must be a URL without a path, such as https://api.example.com";
    require(text.and_then(Origin::parse), rule)
}

/// The name in lower case, if it is valid.
pub fn domain_name(text: &str) -> Option<String> {
    let domain = text.trim().trim_matches('.').to_ascii_lowercase();
    let is_allowed = |b: u8| b.is_ascii_alphanumeric() || b == b'-' || b == b'.';
    ((1..=253).contains(&domain.len()) && domain.bytes().all(is_allowed)).then_some(domain)
}

pub(super) fn node_name(text: Option<&str>) -> Result<String, String> {
    let rule = "must have 1 to 64 letters, digits, dots, hyphens and underscores, and not look like a node's id";
    require(text.filter(|text| is_node_name(text)), rule).map(str::to_owned)
}

/// Whether a node name is valid. It must be safe in URLs, and must not look like a node id because commands accept
/// both.
pub fn is_node_name(name: &str) -> bool {
    let is_id = name.len() == 16 && name.bytes().all(|b| b.is_ascii_hexdigit());
    is_name(name, NODE_NAME_MAX) && !name.bytes().all(|b| b == b'.') && !is_id
}

/// The name of a zone or a machine.
pub(super) fn location(text: Option<&str>) -> Result<String, String> {
    let name = text.filter(|text| is_name(text, LOCATION_MAX_BYTES));
    name.map(str::to_owned).ok_or_else(|| {
        format!(
            "must have 1 to {LOCATION_MAX_BYTES} letters, digits, dots, hyphens and underscores"
        )
    })
}

fn is_name(text: &str, max_bytes: usize) -> bool {
    let is_allowed = |b: u8| b.is_ascii_alphanumeric() || b".-_".contains(&b);
    (1..=max_bytes).contains(&text.len()) && text.bytes().all(is_allowed)
}

fn require<T>(value: Option<T>, rule: &str) -> Result<T, String> {
    value.ok_or_else(|| rule.to_owned())
}

pub(super) fn secs(count: u64) -> Duration {
    Duration::from_secs(count)
}

pub(super) fn millis(count: u64) -> Duration {
    Duration::from_millis(count)
}
