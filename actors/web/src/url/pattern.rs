//! `URLPattern`: turns a pattern into regular expressions, which the script's engine compiles and runs.

use std::panic::{UnwindSafe, catch_unwind};

use serde::Deserialize;
use url::Url;
use urlpattern::quirks::{self, StringOrInit};
use urlpattern::regexp::RegExp;
use urlpattern::{RegexSyntax, UrlPatternInit, UrlPatternOptions};

use crate::call::json;
use crate::{Error, Request};

/// The size limit of a pattern as JSON. It is small, because parsing is quadratic in the number of groups.
const PATTERN_MAX_BYTES: usize = 4 * 1024;
/// The limit of the components that are matched, as JSON.
const INPUT_MAX_BYTES: usize = 64 * 1024;

/// A regular expression that the host never compiles, because that has no useful time bound.
///
/// The parser matches only once: to learn whether the protocol is a special scheme. The script supplies that result.
struct Source<const IS_SPECIAL: bool>(String);

impl<const IS_SPECIAL: bool> RegExp for Source<IS_SPECIAL> {
    fn syntax() -> RegexSyntax {
        RegexSyntax::EcmaScript
    }

    fn parse(pattern: &str, _flags: &str, _force_eval: bool) -> Result<Self, ()> {
        Ok(Self(pattern.to_owned()))
    }

    fn matches<'a>(&self, _text: &'a str) -> Option<Vec<Option<&'a str>>> {
        IS_SPECIAL.then(Vec::new)
    }

    fn pattern_string(&self) -> &str {
        &self.0
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Options {
    input: StringOrInit<'static>,
    base: Option<String>,
    is_special: bool,
}

/// Returns whether there are groups with regular expressions, and for each component in the URL's order its pattern,
/// its regular expression and the names of its groups.
pub(super) fn compile(request: &Request<'_>) -> Result<Vec<u8>, Error> {
    if request.options.len() > PATTERN_MAX_BYTES {
        let message = format!("a URL pattern can have at most {PATTERN_MAX_BYTES} bytes");
        return Err(Error::type_error(message));
    }
    let options: Options = request.options()?;
    let parsed = catch_panic(|| {
        if options.is_special {
            parse::<Source<true>>(options)
        } else {
            parse::<Source<false>>(options)
        }
    })?;
    let pattern =
        parsed.map_err(|error| Error::type_error(format!("Invalid URL pattern: {error}")))?;
    let components = [
        pattern.protocol,
        pattern.username,
        pattern.password,
        pattern.hostname,
        pattern.port,
        pattern.pathname,
        pattern.search,
        pattern.hash,
    ]
    .map(|component| {
        (
            component.pattern_string,
            component.regexp_string,
            component.group_name_list,
        )
    });
    json(&(pattern.has_regexp_groups, components))
}

fn parse<R: RegExp>(options: Options) -> Result<quirks::UrlPattern, urlpattern::Error> {
    let base = options.base.as_deref();
    let init = match options.input {
        // Parse strings here, because `process_construct_pattern_input` would compile the protocol's regular
        // expression.
        StringOrInit::String(pattern) => {
            let base = base
                .map(Url::parse)
                .transpose()
                .map_err(urlpattern::Error::Url)?;
            UrlPatternInit::parse_constructor_string::<R>(&pattern, base)?
        }
        init => quirks::process_construct_pattern_input(init, base)?,
    };
    let options = UrlPatternOptions {
        regex_syntax: RegexSyntax::EcmaScript,
        ignore_case: false,
    };
    quirks::parse_pattern::<R>(init, options)
}

/// Returns the canonical form of the components in the options, in the URL's order, or `null` if one is invalid.
pub(super) fn canonical_input(request: &Request<'_>) -> Result<Vec<u8>, Error> {
    let init = StringOrInit::Init(request.options()?);
    if request.options.len() > INPUT_MAX_BYTES {
        let message = format!("the components can have at most {INPUT_MAX_BYTES} bytes");
        return Err(Error::type_error(message));
    }
    let input = catch_panic(|| {
        let (input, _) = quirks::process_match_input(init, None).ok()??;
        quirks::parse_match_input(input)
    })?;
    json(&input.map(|url| {
        [
            url.protocol,
            url.username,
            url.password,
            url.hostname,
            url.port,
            url.pathname,
            url.search,
            url.hash,
        ]
    }))
}

/// Catches panics of `urlpattern`, whose assertions can fail on bad input. Unwinding is safe, because no state outlives
/// a call.
fn catch_panic<T>(work: impl FnOnce() -> T + UnwindSafe) -> Result<T, Error> {
    catch_unwind(work).map_err(|_| Error::type_error("the URL pattern cannot be processed"))
}
