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
    pattern: Pattern,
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
}

#[derive(Debug)]
struct Pattern {
    /// The whole segments before a `*`, each after a slash. A placeholder starts with a colon.
    segments: String,
    /// If the pattern has a `*`: the literal text before it in its segment, and all text after it.
    splat: Option<(String, String)>,
}

/// Checks an archive and its rule files.
pub fn check(archive: &[u8]) -> Result<(), AssetArchiveError> {
    AssetRules::read(archive, &asset_archive::index(archive)?).map(drop)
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
                result.map_err(|problem| AssetArchiveError::Rule {
                    file,
                    line,
                    problem,
                })?;
                rules.memory += RULE_BYTES + text.len();
            }
        }
        Ok(rules)
    }

    /// Roughly the bytes of memory that the rules take.
    pub fn memory(&self) -> usize {
        self.memory
    }

    /// The headers of all rules that match a decoded path, in order. A header without a value is to be removed.
    pub fn headers<'a>(
        &'a self,
        path: &'a str,
    ) -> impl Iterator<Item = &'a (String, Option<String>)> {
        let rules = self.headers.iter();
        let matching = rules.filter(move |rule| rule.pattern.captures(path).is_some());
        matching.flat_map(|rule| &rule.headers)
    }

    /// The effect of the first redirect rule that applies to a decoded path.
    pub fn action(&self, path: &str, query: &str, has_file: bool) -> Option<Action> {
        let rules = self.redirects.iter();
        let mut rules = rules.filter(|rule| rule.forced || !has_file);
        rules.find_map(|rule| rule.action(path, query))
    }

    fn add_header_line(&mut self, line: &str) -> Result<(), Problem> {
        if line.starts_with('/') || is_url(line) {
            self.headers.push(HeaderRule {
                pattern: Pattern::parse(line)?,
                headers: Vec::new(),
            });
            return Ok(());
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
        if placeholders(value.unwrap_or_default()).any(|name| rule.pattern.defines(name)) {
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
        Ok(Self {
            pattern,
            origin: origin.to_owned(),
            target: utf8_percent_encode(target, CONTROLS).to_string(),
            status,
            forced,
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
        Ok(Self { segments, splat })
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
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn read(file: &str, text: &str) -> Result<AssetRules, AssetArchiveError> {
        let files = [(file, 0..text.len()), ("app/index.html", 0..0)];
        let files = files.map(|(path, at)| (path.to_owned(), at));
        AssetRules::read(text.as_bytes(), &Files::from(files))
    }

    fn effect(rules: &AssetRules, url: &str, has_file: bool) -> String {
        let (path, query) = url.split_once('?').unwrap_or((url, ""));
        match rules.action(path, query, has_file) {
            Some(Action::Redirect { status, location }) => format!("{status} {location}"),
            Some(Action::Rewrite { status, path }) => format!("{status} {path}"),
            None => String::new(),
        }
    }

    #[test]
    fn the_first_matching_redirect_applies() {
        let text = "\u{feff}# Moved\r/home / 301 # comment\r\n\n\
            /help /help/#top\n\
            /blog/:year/:slug /posts/:slug?year=:year\n\
            /blog/* https://blog.example:8443/:splat 308\n\
            /f%C3%BCr /über/Help:Index\n\
            /old/* /:splat 301!\n\
            /*.php https://example.com\n\
            /app/* /app/ 200\n";
        let rules = read(REDIRECTS, text).unwrap();
        for (url, expected) in [
            ("/home", "301 /"),
            ("/home/?a=1", "301 /?a=1"),
            ("/homes", ""),
            ("/home/x", ""),
            ("/help?a=1", "302 /help/?a=1#top"),
            ("/help/", ""),
            ("/blog/1&2/a b?x=1", "302 /posts/a%20b?year=1%262"),
            ("/blog/a/b/c", "308 https://blog.example:8443/a/b/c"),
            ("/blog", "308 https://blog.example:8443/"),
            ("/blogs", ""),
            ("/für", "302 /%C3%BCber/Help:Index"),
            ("/old//other.example", "301 /other.example"),
            ("/a/b.php", "302 https://example.com/"),
            ("/app/orders/7", "200 /app/"),
        ] {
            assert_eq!(effect(&rules, url, false), expected, "{url}");
        }
        assert_eq!(effect(&rules, "/home", true), "");
        assert_eq!(effect(&rules, "/old/a", true), "301 /a");
    }

    #[test]
    fn unsupported_lines_are_rejected_with_their_number() {
        let many = format!("/* /{}", ":splat".repeat(PLACEHOLDERS_MAX + 1));
        for (file, line, words) in [
            (REDIRECTS, "/a", "SOURCE TARGET"),
            (REDIRECTS, "/a /b 302 Country=us", "conditions"),
            (REDIRECTS, "/a id=:id /b/:id", "target must be"),
            (REDIRECTS, "/a /b 410", "status"),
            (REDIRECTS, "https://a.example/* /b", "hosts"),
            (REDIRECTS, "/a/* https://b.example/:splat 200", "proxying"),
            (REDIRECTS, "/a/* /functions/:splat 200", "static asset"),
            (REDIRECTS, "/a/* https://b.example:splat", "host"),
            (REDIRECTS, "/*/* /b", "one `*`"),
            (REDIRECTS, "/:name.html /b", "whole segment"),
            (REDIRECTS, many.as_str(), "too many"),
            (HEADERS, "X-A", "Name: value"),
            (HEADERS, "X A: b", "name"),
            (HEADERS, "X-A: \0", "control"),
            (HEADERS, "X-A: :splat", "placeholders"),
            (HEADERS, "Content-Length: 1", "platform"),
            (HEADERS, "Basic-Auth: ada:secret", "password"),
            (HEADERS, "https://a.example/*", "hosts"),
        ] {
            let first = if file == HEADERS { "/*" } else { "/x /y" };
            let error = read(file, &format!("{first}\r\n\r\n{line}")).unwrap_err();
            let error = error.to_string();
            let has_location = error.starts_with(&format!("{file}, line 3: "));
            assert!(has_location && error.contains(words), "{line}: {error}");
        }
        assert!(read(HEADERS, "X-A: b").is_err());
    }

    #[test]
    fn rule_files_have_limits() {
        assert!(read(REDIRECTS, &"/a /b\n".repeat(ASSET_RULES_MAX)).is_ok());
        for text in [
            "/a /b\n".repeat(ASSET_RULES_MAX + 1),
            "#".repeat(ASSET_RULES_MAX_BYTES + 1),
        ] {
            let read = read(REDIRECTS, &text);
            assert!(matches!(read, Err(AssetArchiveError::TooManyRules(_))));
        }
    }

    proptest! {
        #[test]
        fn a_redirect_to_a_path_stays_on_the_site(
            target in "/(:splat|[/a:é?#%]){0,4}",
            rest in r"[/\\a.é%?# \r\n]{0,6}",
        ) {
            let rules = read(REDIRECTS, &format!("/x/* {target}")).unwrap_or_default();
            if let Some(Action::Redirect { location, .. }) = rules.action(&format!("/x/{rest}"), "", false) {
                let is_plain = location.bytes().all(|b| b.is_ascii_graphic() && b != b'\\');
                prop_assert!(is_plain && location.starts_with('/') && !location.starts_with("//"), "{}", location);
            }
        }

        #[test]
        fn arbitrary_rules_do_not_panic(text in "(/|/|:a|[*é%!#: \n]|https://| 200){0,12}", path in "/[/aé%]{0,4}") {
            for file in FILES {
                let rules = read(file, &text).unwrap_or_default();
                rules.action(&path, "", false);
                prop_assert!(rules.headers(&path).all(|(name, _)| !name.is_empty()));
            }
        }
    }
}
