//! The `_headers` and `_redirects` files of static assets, in the syntax that Netlify and Cloudflare share.
//!
//! Rules and file lookups both use the decoded path, so percent-encoding a URL cannot bypass a file's header rules.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::Range;

use percent_encoding::{
    AsciiSet, CONTROLS, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode,
};

use crate::asset_archive::{self, AssetArchiveError};
use crate::limits::{ASSET_RULES_MAX, ASSET_RULES_MAX_BYTES};

const HEADERS: &str = "_headers";
const REDIRECTS: &str = "_redirects";
/// The paths of the rule files in an archive.
pub const FILES: [&str; 2] = [HEADERS, REDIRECTS];

/// The name under which a target refers to the text that `*` matched.
const SPLAT: &str = "splat";
/// Most placeholders in a target. Each one can add the whole request path to the response.
const PLACEHOLDERS_MAX: usize = 16;
/// Roughly the memory of a parsed rule, without its texts.
const RULE_BYTES: usize = 256;
/// The characters of a matched text that are escaped in a target.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~')
    .remove(b'@')
    .remove(b'/');
/// Headers that rules may not change: they describe the connection or the body's bytes, or carry the request id.
const RESERVED: &[&str] = &[
    "connection",
    "content-encoding",
    "content-length",
    "content-range",
    "etag",
    "keep-alive",
    "trailer",
    "transfer-encoding",
    "upgrade",
    "x-request-id",
];

type Files = BTreeMap<String, Range<usize>>;
/// The texts that the placeholders of a pattern matched, by name.
type Captures<'a> = Vec<(&'a str, &'a str)>;
/// Why a line is rejected.
type Problem = &'static str;

/// The rules of one archive.
#[derive(Debug, Default)]
pub struct AssetRules {
    headers: Vec<HeaderRule>,
    redirects: Vec<RedirectRule>,
    memory: usize,
    /// The unsupported lines, which have no effect.
    pub skipped: Vec<AssetArchiveError>,
}

/// The effect of a line of `_redirects` on a request.
#[derive(Debug, PartialEq, Eq)]
pub enum Action {
    /// Send the client to a URL, or to a path of the site, which starts with a slash.
    Redirect { status: u16, location: String },
    /// Serve the file of another decoded path, with status 200 or 404.
    Rewrite { status: u16, path: String },
}

#[derive(Debug)]
struct HeaderRule {
    /// `None` if it is unsupported, so that its headers do not join the rule before it.
    pattern: Option<Pattern>,
    /// Lower-case names. A header without a value is removed.
    headers: Vec<(String, Option<String>)>,
}

#[derive(Debug)]
struct RedirectRule {
    pattern: Pattern,
    /// The scheme and host of the target, or empty. Placeholders are never replaced in it.
    origin: String,
    target: String,
    status: u16,
    /// Whether the rule also applies where a file exists.
    forced: bool,
    /// Whether Cloudflare ignores the rule. Many projects have `/* /index.html 200`, which would hide all their files.
    is_netlify_only: bool,
}

#[derive(Debug, Clone)]
struct Pattern {
    /// The whole segments before a `*`, each after a slash. A placeholder starts with a colon.
    segments: String,
    /// If the pattern has a `*`: the literal text before it in its segment, and all text after it.
    splat: Option<(String, String)>,
    slashes: usize,
}

/// Checks an archive and its rule files.
pub fn check(archive: &[u8]) -> Result<(), AssetArchiveError> {
    AssetRules::read(archive, &asset_archive::index(archive)?)?
        .strict()
        .map(drop)
}

impl AssetRules {
    /// Parses the rule files of an archive, whose index is `files`.
    pub fn read(archive: &[u8], files: &Files) -> Result<Self, AssetArchiveError> {
        let mut rules = Self::default();
        for file in FILES {
            let Some(bytes) = files.get(file).and_then(|at| archive.get(at.clone())) else {
                continue;
            };
            let text = std::str::from_utf8(bytes).map_err(|_| AssetArchiveError::Entry {
                path: file.into(),
                problem: "is not UTF-8",
            })?;
            if text.len() > ASSET_RULES_MAX_BYTES {
                return Err(AssetArchiveError::TooManyRules(file));
            }
            let text = text.trim_start_matches('\u{feff}').replace("\r\n", "\n");
            let lines = (1..).zip(text.split(['\n', '\r']).map(str::trim));
            let lines = lines.filter(|(_, text)| !text.is_empty() && !text.starts_with('#'));
            for (count, (line, text)) in lines.enumerate() {
                if count == ASSET_RULES_MAX {
                    return Err(AssetArchiveError::TooManyRules(file));
                }
                let result = match file {
                    _ if text.contains(|c: char| c.is_control() && c != '\t') => {
                        Err("the line has a control character")
                    }
                    HEADERS => rules.add_header_line(text),
                    _ => RedirectRule::parse(text, files).map(|rule| rules.redirects.push(rule)),
                };
                let error = |problem| AssetArchiveError::Rule {
                    file,
                    line,
                    problem,
                };
                rules.skipped.extend(result.err().map(error));
                rules.memory += RULE_BYTES + text.len();
            }
        }
        Ok(rules)
    }

    fn strict(mut self) -> Result<Self, AssetArchiveError> {
        let first = self.skipped.drain(..).next();
        first.map_or(Ok(self), Err)
    }

    /// Roughly the bytes of memory that the rules take.
    pub fn memory(&self) -> usize {
        self.memory
    }

    /// The headers of all rules that match a decoded path, in order. A header without a value is to be removed.
    /// With `is_exact`, a trailing slash matters.
    pub fn headers<'a>(
        &'a self,
        path: &'a str,
        is_exact: bool,
    ) -> impl Iterator<Item = &'a (String, Option<String>)> {
        let rules = self.headers.iter();
        let matches = move |pattern: &Pattern| pattern.matches(path, is_exact);
        let matching = rules.filter(move |rule| rule.pattern.as_ref().is_some_and(matches));
        matching.flat_map(|rule| &rule.headers)
    }

    /// The effect of the first redirect rule that applies to a decoded path.
    pub fn action(&self, path: &str, query: &str, has_file: bool) -> Option<Action> {
        let rules = self.redirects.iter();
        let mut rules = rules.filter(|rule| rule.forced || !has_file);
        rules.find_map(|rule| rule.action(path, query))
    }

    /// Like [`Self::action`], by Cloudflare's rules: a file does not take precedence, and a trailing slash matters.
    pub fn cloudflare_action(&self, path: &str, query: &str) -> Option<Action> {
        let rules = self.redirects.iter();
        let mut rules =
            rules.filter(|rule| !rule.is_netlify_only && rule.pattern.matches(path, true));
        rules.find_map(|rule| rule.action(path, query))
    }

    fn add_header_line(&mut self, line: &str) -> Result<(), Problem> {
        if line.starts_with('/') || is_url(line) {
            let pattern = Pattern::parse(line);
            self.headers.push(HeaderRule {
                pattern: pattern.clone().ok(),
                headers: Vec::new(),
            });
            return pattern.map(drop);
        }
        let (name, value) = match (line.strip_prefix('!'), line.split_once(':')) {
            (Some(name), _) => (name, None),
            (None, Some((name, value))) => (name, Some(value.trim())),
            (None, None) => return Err("expected a path, `Name: value` or `! Name`"),
        };
        let name = name.trim().to_ascii_lowercase();
        let is_name_byte = |b: u8| b.is_ascii_alphanumeric() || b"-_.".contains(&b);
        if name.is_empty() || !name.bytes().all(is_name_byte) {
            return Err("the header's name is not valid");
        }
        if RESERVED.contains(&name.as_str()) {
            return Err("this header is set by the platform");
        }
        // On Netlify, `Basic-Auth` sets up password protection. It is rejected here, because sending it as a header
        // would reveal the passwords to every visitor.
        if name == "basic-auth" {
            return Err("password protection with Basic-Auth is not supported");
        }
        let rule = self.headers.last_mut();
        let rule = rule.ok_or("a path must come before the first header")?;
        if let Some(pattern) = &rule.pattern
            && placeholders(value.unwrap_or_default()).any(|name| pattern.defines(name))
        {
            return Err("placeholders in header values are not supported");
        }
        rule.headers.push((name, value.map(str::to_owned)));
        Ok(())
    }
}

impl RedirectRule {
    fn parse(line: &str, files: &Files) -> Result<Self, Problem> {
        let words = line.split_whitespace();
        let words: Vec<&str> = words.take_while(|word| !word.starts_with('#')).collect();
        let (source, target, status) = match words[..] {
            [source, target] => (source, target, "302"),
            [source, target, status] => (source, target, status),
            _ => {
                return Err("expected `SOURCE TARGET [STATUS]`; conditions are not supported");
            }
        };
        let pattern = Pattern::parse(source)?;
        let (origin, target) = split_origin(target)?;
        let forced = status.ends_with('!');
        let status = match status.trim_end_matches('!').parse::<u16>() {
            Ok(status @ (200 | 301..=303 | 307 | 308 | 404)) => status,
            _ => return Err("the status must be 200, 301, 302, 303, 307, 308 or 404"),
        };
        let used = placeholders(target).filter(|name| pattern.defines(name));
        if used.count() > PLACEHOLDERS_MAX {
            return Err("the target has too many placeholders");
        }
        if matches!(status, 200 | 404) {
            let literal_prefix = decoded(target.split([':', '?', '#']).next().unwrap_or_default());
            let literal_prefix = literal_prefix.trim_matches('/');
            let next = files.range(literal_prefix.to_owned()..).next();
            if !origin.is_empty() || !next.is_some_and(|(path, _)| path.starts_with(literal_prefix))
            {
                return Err(
                    "with status 200 or 404 the target must be a static asset; proxying is not supported",
                );
            }
        }
        let is_index = origin.is_empty() && target.trim_end_matches(".html").ends_with("/index");
        Ok(Self {
            pattern,
            origin: origin.to_owned(),
            target: utf8_percent_encode(target, CONTROLS).to_string(),
            status,
            forced,
            is_netlify_only: forced || status == 404 || is_index && source.ends_with("/*"),
        })
    }

    fn action(&self, path: &str, query: &str) -> Option<Action> {
        let target = fill(&self.target, &self.pattern.captures(path)?);
        let (origin, status) = (&self.origin, self.status);
        // Collapses leading slashes, because browsers treat `//name` as another host.
        let target = format!("/{}", target.trim_start_matches('/'));
        let (target, fragment) = target.split_at(target.find('#').unwrap_or(target.len()));
        let new_path = decoded(target.split('?').next().unwrap_or_default());
        if matches!(status, 200 | 404) {
            let path = new_path.into_owned();
            return Some(Action::Rewrite { status, path });
        }
        // Avoids a redirect loop: a rule such as `/help /help/` also matches its own target.
        if origin.is_empty() && new_path == path {
            return None;
        }
        let location = match query.is_empty() || target.contains('?') {
            true => format!("{origin}{target}{fragment}"),
            false => format!("{origin}{target}?{query}{fragment}"),
        };
        Some(Action::Redirect { status, location })
    }
}

impl Pattern {
    fn parse(text: &str) -> Result<Self, Problem> {
        if !text.starts_with('/') || text.contains([' ', '\t', '?', '#']) {
            return Err(
                "expected a path such as /blog/*; hosts and query parameters cannot be matched",
            );
        }
        let (segments, splat) = match text.split_once('*') {
            None => (text.trim_end_matches('/'), None),
            Some((start, after)) => {
                let (segments, before) = start.rsplit_once('/').unwrap_or_default();
                if after.contains('*') || after.contains("/:") || before.starts_with(':') {
                    return Err("a path may have one `*`, after all its placeholders");
                }
                let around = (decoded(before).into_owned(), decoded(after).into_owned());
                (segments, Some(around))
            }
        };
        let mut names = segments
            .split('/')
            .filter_map(|segment| segment.strip_prefix(':'));
        if names.any(|name| name.is_empty() || leading_name(name) != name) {
            return Err("a placeholder must be a whole segment, such as /:name");
        }
        let segments = decoded(segments).into_owned();
        Ok(Self {
            segments,
            splat,
            slashes: text.matches('/').count(),
        })
    }

    fn matches(&self, path: &str, is_exact: bool) -> bool {
        let has_slashes =
            |count| count == self.slashes || count > self.slashes && self.splat.is_some();
        self.captures(path).is_some()
            && (!is_exact || has_slashes(path.matches('/').take(self.slashes + 1).count()))
    }

    fn defines(&self, name: &str) -> bool {
        let mut segments = self.segments.split('/');
        (name == SPLAT && self.splat.is_some())
            || segments.any(|segment| segment.strip_prefix(':') == Some(name))
    }

    /// Matches a path, with or without a trailing slash.
    fn captures<'a>(&'a self, mut path: &'a str) -> Option<Captures<'a>> {
        let mut captures = Vec::new();
        for segment in self.segments.split('/').skip(1) {
            path = path.strip_prefix('/')?;
            path = match segment.strip_prefix(':') {
                None => path.strip_prefix(segment)?,
                Some(name) => {
                    let (value, rest) = path.split_at(path.find('/').unwrap_or(path.len()));
                    captures.push((name, (!value.is_empty()).then_some(value)?));
                    rest
                }
            };
        }
        if !path.is_empty() {
            path = path.strip_prefix('/')?;
        }
        let Some((before, after)) = &self.splat else {
            return path.is_empty().then_some(captures);
        };
        let splat = path.strip_prefix(before.as_str())?;
        captures.push((SPLAT, splat.strip_suffix(after.as_str())?));
        Some(captures)
    }
}

fn is_url(text: &str) -> bool {
    text.starts_with("https://") || text.starts_with("http://")
}

/// Splits a target into its scheme and host, if it has them, and the rest.
fn split_origin(target: &str) -> Result<(&str, &str), Problem> {
    if target.starts_with('/') && !target.starts_with("//") && !target.contains('\\') {
        return Ok(("", target));
    }
    let url = target.split_once("://").filter(|_| is_url(target));
    let (_, rest) = url.ok_or("the target must be a path or an http(s) URL")?;
    let host = rest.split(['/', '?', '#']).next().unwrap_or_default();
    if host.is_empty() || !host.is_ascii() || placeholders(host).next().is_some() {
        return Err("the target's host must be an ASCII name without placeholders");
    }
    Ok(target.split_at(target.len() - rest.len() + host.len()))
}

/// The placeholder name at the start of a text, or empty.
fn leading_name(text: &str) -> &str {
    let mut words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    let first = words.next();
    let name = first.filter(|word| word.starts_with(|c: char| c.is_ascii_alphabetic()));
    name.unwrap_or_default()
}

/// The names that follow a colon.
fn placeholders(text: &str) -> impl Iterator<Item = &str> {
    let names = text.split(':').skip(1).map(leading_name);
    names.filter(|name| !name.is_empty())
}

/// Replaces the placeholders of a target. Other colons stay.
fn fill(target: &str, captures: &[(&str, &str)]) -> String {
    let mut parts = target.split(':');
    let mut filled = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (name, rest) = part.split_at(leading_name(part).len());
        match captures.iter().find(|(known, _)| *known == name) {
            Some((_, value)) => filled.extend(utf8_percent_encode(value, ESCAPED)),
            None => filled.extend([":", name]),
        }
        filled.push_str(rest);
    }
    filled
}

fn decoded(text: &str) -> Cow<'_, str> {
    percent_decode_str(text).decode_utf8_lossy()
}

#[cfg(test)]
mod tests;
