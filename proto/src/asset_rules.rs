//! The `_headers` and `_redirects` files of static assets, in the syntax that Netlify and Cloudflare share.
//!
//! Rules and file lookups both decode the path, so percent-encoding a URL cannot bypass a file's rules.

mod pattern;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::Range;

use percent_encoding::{CONTROLS, percent_decode_str, utf8_percent_encode};

use crate::asset_archive::{self, AssetArchiveError};
use crate::limits::{ASSET_RULES_MAX, ASSET_RULES_MAX_BYTES, KIB};
use pattern::{Pattern, RequestPath, leading_name};

pub use pattern::Dialect;

const HEADERS: &str = "_headers";
const REDIRECTS: &str = "_redirects";
/// The paths of the rule files in an archive.
pub const FILES: [&str; 2] = [HEADERS, REDIRECTS];

/// Most placeholders in a target or a header value. Each one can add the whole request path to the response.
const PLACEHOLDERS_MAX: usize = 16;
/// Once a response has this many bytes of header values with placeholders, further ones are left out.
const FILLED_MAX_BYTES: usize = 64 * KIB;
/// Roughly the memory of a parsed rule or of one of its placeholders, without the texts.
const RULE_BYTES: usize = 256;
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
    /// The names are in lower case.
    headers: Vec<(String, HeaderValue)>,
}

#[derive(Debug)]
enum HeaderValue {
    Removed,
    Literal(String),
    WithPlaceholders(String),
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
            let lines = (1..)
                .zip(text.split(['\n', '\r']).map(str::trim))
                .filter(|(_, text)| !text.is_empty() && !text.starts_with('#'));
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
                rules.memory += RULE_BYTES * (1 + text.matches(':').count()) + 2 * text.len();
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

    /// The headers of all rules that match a percent-encoded path, in order. A header without a value is to be removed.
    pub fn headers(&self, path: &str, dialect: Dialect) -> Vec<(&str, Option<Cow<'_, str>>)> {
        let mut headers = Vec::new();
        if self.headers.is_empty() {
            return headers;
        }
        let plain = with_plain_slashes(path);
        let plain = plain.as_deref().map(RequestPath::new);
        let path = RequestPath::new(path);
        let mut filled_bytes = 0;
        for rule in &self.headers {
            let Some(pattern) = &rule.pattern else {
                continue;
            };
            let captures = pattern.captures(&path, dialect);
            let Some(captures) = captures.or_else(|| pattern.captures(plain.as_ref()?, dialect))
            else {
                continue;
            };
            for (name, value) in &rule.headers {
                let value = match value {
                    HeaderValue::Removed => None,
                    HeaderValue::Literal(text) => Some(Cow::Borrowed(text.as_str())),
                    HeaderValue::WithPlaceholders(_) if filled_bytes > FILLED_MAX_BYTES => continue,
                    HeaderValue::WithPlaceholders(text) => {
                        let filled = captures.fill(text);
                        filled_bytes += filled.len();
                        Some(Cow::Owned(filled))
                    }
                };
                headers.push((name.as_str(), value));
            }
        }
        headers
    }

    /// The effect of the first redirect rule that applies to a percent-encoded path.
    pub fn action(&self, path: &str, query: &str, has_file: bool) -> Option<Action> {
        let find = |path: &str| {
            self.first_action(path, query, Dialect::Native, |rule| {
                rule.forced || !has_file
            })
        };
        find(path).or_else(|| find(&with_plain_slashes(path)?))
    }

    /// Like [`Self::action`], by Cloudflare's rules: a file does not take precedence, and `%2F` is never a separator.
    pub fn cloudflare_action(&self, path: &str, query: &str) -> Option<Action> {
        self.first_action(path, query, Dialect::Wrangler, |rule| !rule.is_netlify_only)
    }

    fn first_action(
        &self,
        path: &str,
        query: &str,
        dialect: Dialect,
        applies: impl Fn(&RedirectRule) -> bool,
    ) -> Option<Action> {
        if self.redirects.is_empty() {
            return None;
        }
        let path = RequestPath::new(path);
        let mut rules = self.redirects.iter().filter(|rule| applies(rule));
        rules.find_map(|rule| rule.action(&path, query, dialect))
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
        let rule = self
            .headers
            .last_mut()
            .ok_or("a path must come before the first header")?;
        let uses = |text| rule.pattern.as_ref().map_or(0, |it| it.uses_in(text));
        let value = match value.map(|text| (text.to_owned(), uses(text))) {
            None => HeaderValue::Removed,
            Some((text, 0)) => HeaderValue::Literal(text),
            Some((text, 1..=PLACEHOLDERS_MAX)) => HeaderValue::WithPlaceholders(text),
            Some(_) => return Err("the value has too many placeholders"),
        };
        rule.headers.push((name, value));
        Ok(())
    }
}

impl RedirectRule {
    fn parse(line: &str, files: &Files) -> Result<Self, Problem> {
        let words: Vec<&str> = line
            .split_whitespace()
            .take_while(|word| !word.starts_with('#'))
            .collect();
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
        if pattern.uses_in(target) > PLACEHOLDERS_MAX {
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

    fn action(&self, path: &RequestPath<'_>, query: &str, dialect: Dialect) -> Option<Action> {
        let filled = self.pattern.captures(path, dialect)?.fill(&self.target);
        let origin = &self.origin;
        let status = self.status;
        let (new_path, rest) = filled.split_at(filled.find(['?', '#']).unwrap_or(filled.len()));
        // Collapses leading slashes, because browsers treat `//name` as another host.
        let mut new_path = format!("/{}", new_path.trim_start_matches('/'));
        while dialect == Dialect::Wrangler && origin.is_empty() && new_path.contains("//") {
            new_path = new_path.replace("//", "/");
        }
        let target = format!("{new_path}{rest}");
        let (target, fragment) = target.split_at(target.find('#').unwrap_or(target.len()));
        let new_path = decoded(&new_path);
        if matches!(status, 200 | 404) {
            let path = new_path.into_owned();
            return Some(Action::Rewrite { status, path });
        }
        // Avoids a redirect loop: a rule such as `/help /help/` also matches its own target.
        if origin.is_empty() && new_path == decoded(path.encoded) {
            return None;
        }
        let location = if query.is_empty() || target.contains('?') {
            format!("{origin}{target}{fragment}")
        } else {
            format!("{origin}{target}?{query}{fragment}")
        };
        Some(Action::Redirect { status, location })
    }
}

/// The path with `%2F` as a separator, if it has one. A file lookup reads it that way.
pub fn with_plain_slashes(path: &str) -> Option<String> {
    let has_encoded_slash = path.contains("%2F") || path.contains("%2f");
    has_encoded_slash.then(|| path.replace("%2F", "/").replace("%2f", "/"))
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
    let mut names = host.split(':').skip(1).map(leading_name);
    if host.is_empty() || !host.is_ascii() || names.any(|name| !name.is_empty()) {
        return Err("the target's host must be an ASCII name without placeholders");
    }
    Ok(target.split_at(target.len() - rest.len() + host.len()))
}

fn decoded(text: &str) -> Cow<'_, str> {
    percent_decode_str(text).decode_utf8_lossy()
}

#[cfg(test)]
mod tests;
