//! Keeps a response from setting or clearing the cookies of other sites, for `--isolate-cookies`.

use actix_web::http::header::{HeaderMap, HeaderName, HeaderValue, SET_COOKIE};

const CLEAR_SITE_DATA: HeaderName = HeaderName::from_static("clear-site-data");

/// Removes each `Domain` attribute that `is_own_domain` rejects, so that the cookie applies to its own host only.
/// `is_own_domain` gets the domain in lower case, without dots around it.
pub(super) fn isolate(headers: &mut HeaderMap, is_own_domain: impl Fn(&str) -> bool) {
    rewrite(headers, SET_COOKIE, |cookie| {
        let is_foreign = |attribute: &str| {
            attribute.split_once('=').is_some_and(|(name, domain)| {
                name.trim().eq_ignore_ascii_case("domain")
                    && !is_own_domain(&domain.trim().trim_matches('.').to_ascii_lowercase())
            })
        };
        // The first part is the cookie's own name and value.
        let mut parts = cookie.split(';');
        let name_and_value = parts.next().into_iter();
        let remaining = name_and_value.chain(parts.filter(|attribute| !is_foreign(attribute)));
        remaining.collect::<Vec<_>>().join(";")
    });
    // Removes `cookies` from `Clear-Site-Data`, because browsers would clear them for the whole registered domain,
    // including all its subdomains.
    rewrite(headers, CLEAR_SITE_DATA, |directives| {
        let directives = directives.replace("\"*\"", "\"cache\", \"storage\"");
        let directives = directives.split(',').map(str::trim);
        let remaining =
            directives.filter(|directive| !directive.to_ascii_lowercase().contains("cookies"));
        remaining.collect::<Vec<_>>().join(", ")
    });
}

/// Changes every value of a header, and drops those that become empty.
fn rewrite(headers: &mut HeaderMap, name: HeaderName, change: impl Fn(&str) -> String) {
    for value in headers.remove(&name) {
        let changed = change(&String::from_utf8_lossy(value.as_bytes()));
        if let Ok(value) = HeaderValue::try_from(changed)
            && !value.is_empty()
        {
            headers.append(name.clone(), value);
        }
    }
}
