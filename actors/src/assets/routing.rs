//! Cloudflare's routing of static assets, for versions with `asset_routing`. The gateway and `env.ASSETS` share it.

use orama_proto::asset_routing::{AssetRouting, HtmlHandling, NotFoundHandling, WORKER};
use orama_proto::asset_rules::{self, Action};
use orama_proto::limits::ASSET_PATH_MAX_BYTES;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

use super::{Asset, Assets};

/// The characters that `encodeURIComponent` escapes, without the slash.
#[rustfmt::skip]
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'/').remove(b'-').remove(b'_').remove(b'.').remove(b'!')
    .remove(b'~').remove(b'*').remove(b'\'').remove(b'(').remove(b')');

/// A file with its name in the archive.
type File<'a> = (&'a String, &'a Asset);

/// A response of the static assets, without its headers.
pub enum AssetResponse<'a> {
    /// A file, with status 200 or 404.
    File(u16, File<'a>),
    /// A status, and a URL or a path of the site.
    Redirect(u16, String),
    /// A status without a body.
    Empty(u16),
}

/// A request for a version's static assets.
pub struct AssetRequest<'a> {
    pub assets: &'a Assets,
    pub routing: &'a AssetRouting,
    pub method: &'a str,
    /// Still percent-encoded.
    pub path: &'a str,
    pub query: &'a str,
}

/// Whether a path may name OpenNext's cache of prerendered pages, which can include pages behind a login. It is below
/// `/cdn-cgi/`, which no client can request from Cloudflare.
pub fn is_only_for_worker(path: &str) -> bool {
    let path = percent_decode_str(path).decode_utf8_lossy();
    path.contains("cdn-cgi") && path.contains("_next_cache")
}

/// Whether a path goes to the function without a look at the assets.
pub fn runs_worker_first(routing: &AssetRouting, path: &str) -> bool {
    // The decoded path counts too, so that another spelling of a file's URL cannot bypass the function.
    !has_pattern(routing, "!", path)
        && (has_pattern(routing, "", path) || has_pattern(routing, "", &decode(path)))
}

/// Whether a pattern of `run_worker_first` that starts with `sign` matches. Pages ignores a trailing slash.
fn has_pattern(routing: &AssetRouting, sign: &str, path: &str) -> bool {
    let toggled = path
        .strip_suffix('/')
        .map_or_else(|| format!("{path}/"), str::to_owned);
    let mut patterns = routing
        .run_worker_first
        .iter()
        .filter_map(|pattern| pattern.strip_prefix(sign));
    patterns.any(|pattern| {
        matches(pattern, path) || routing.pages_project && matches(pattern, &toggled)
    })
}

/// Matches a pattern in which `*` stands for any text, without backtracking.
fn matches(pattern: &str, path: &str) -> bool {
    let mut parts = pattern.split('*');
    let (Some(first), Some(last)) = (parts.next(), parts.next_back()) else {
        return pattern == path;
    };
    path.strip_prefix(first)
        .and_then(|rest| parts.try_fold(rest, |rest, part| Some(rest.split_once(part)?.1)))
        .is_some_and(|rest| rest.ends_with(last))
}

pub(super) fn decode(path: &str) -> String {
    percent_decode_str(path).decode_utf8_lossy().into_owned()
}

impl<'a> AssetRequest<'a> {
    /// The gateway's response to a request that does not [run the Worker first](runs_worker_first). `None` leaves the
    /// request to the function.
    pub fn before_function(&self, is_navigation: bool) -> Option<AssetResponse<'a>> {
        let routing = self.routing;
        if routing.pages_project || has_pattern(routing, "!", self.path) {
            return Some(self.fetch());
        }
        self.find(
            !routing.run_worker_first.is_empty()
                || routing.navigation_prefers_assets && is_navigation,
        )
    }

    /// The response of `env.ASSETS.fetch`.
    pub(super) fn fetch(&self) -> AssetResponse<'a> {
        self.find(true).unwrap_or(AssetResponse::Empty(404))
    }

    fn find(&self, with_fallback: bool) -> Option<AssetResponse<'a>> {
        let is_pages = self.routing.pages_project;
        let requested = decode(self.path);
        let action_at = |path: &str| self.assets.rules.cloudflare_action(path, self.query);
        let mut action = action_at(self.path);
        // Only Pages serves a file under a URL with `%2F`, which must not bypass the file's rule.
        if is_pages && action.is_none() {
            action = asset_rules::with_plain_slashes(self.path).and_then(|path| action_at(&path));
        }
        let (mut path, is_rewritten) = match action {
            Some(Action::Redirect { status, location }) => {
                return Some(AssetResponse::Redirect(status, location));
            }
            Some(Action::Rewrite { path, .. }) => (path, true),
            None => (requested.clone(), false),
        };
        // This also keeps redirects on the site, because browsers treat `//name` as another host.
        while !is_pages && path.contains("//") {
            path = path.replace("//", "/");
        }
        // Without the filter, `/ /index.html 200` would redirect to itself.
        let moved = self.canonical(&path).filter(|url| *url != requested);
        let path = moved.as_ref().unwrap_or(&path);
        let found = self.served_at(path).map(|file| (200, file));
        let Some((status, file)) = found.or_else(|| self.fallback(path).filter(|_| with_fallback))
        else {
            return is_rewritten.then_some(AssetResponse::Empty(404));
        };
        if !matches!(self.method, "GET" | "HEAD") {
            return Some(AssetResponse::Empty(405));
        }
        let encoded = utf8_percent_encode(path, ESCAPED).to_string();
        if moved.is_none() && (is_pages || is_rewritten || encoded == self.path) {
            return Some(AssetResponse::File(status, file));
        }
        let location = match self.query {
            "" => encoded,
            query => format!("{encoded}?{query}"),
        };
        Some(AssetResponse::Redirect(
            if is_pages { 308 } else { 307 },
            location,
        ))
    }

    fn file(&self, path: &str) -> Option<File<'a>> {
        let name = path.strip_prefix('/')?;
        let is_hidden =
            asset_rules::FILES.contains(&name) || name.split('/').next() == Some(WORKER);
        self.assets.file(name).filter(|_| !is_hidden)
    }

    /// The file that `html_handling` serves at a path.
    fn served_at(&self, path: &str) -> Option<File<'a>> {
        let endings: &[&str] = match (self.routing.html_handling, path.ends_with('/')) {
            (HtmlHandling::AutoTrailingSlash, false) => &["", ".html"],
            (HtmlHandling::DropTrailingSlash, false) => &["", ".html", "/index.html"],
            (_, false) => &[""],
            (HtmlHandling::AutoTrailingSlash, true) => &["/index.html"],
            (HtmlHandling::ForceTrailingSlash, true) => &["/index.html", ".html"],
            (HtmlHandling::DropTrailingSlash, true) if path == "/" => &["/index.html"],
            (_, true) => &[],
        };
        let stem = path.strip_suffix('/').unwrap_or(path);
        endings
            .iter()
            .find_map(|ending| self.file(&format!("{stem}{ending}")))
    }

    /// The URL of an HTML page, if `path` is another name for it, as `/help/index.html` is for `/help/`.
    fn canonical(&self, path: &str) -> Option<String> {
        let mut endings = ["/index.html", "/index", ".html", "/", ""].iter();
        let stem = endings
            .find_map(|ending| path.strip_suffix(ending))
            .filter(|stem| !stem.ends_with('/'))?;
        let mut urls = [stem.to_owned(), format!("{stem}/")];
        if urls.iter().any(|url| url == path) && self.served_at(path).is_some() {
            return None;
        }
        if path.starts_with(&urls[1]) {
            urls.reverse();
        }
        // A file keeps its full name if the short URL belongs to another file.
        let is_same = |(name, _): File<'_>| self.file(path).is_none_or(|(own, _)| own == name);
        urls.into_iter().find(|url| {
            !url.is_empty() && self.file(url).is_none() && self.served_at(url).is_some_and(is_same)
        })
    }

    fn fallback(&self, path: &str) -> Option<(u16, File<'a>)> {
        let app = || Some((200, self.file("/index.html")?));
        let mut slashes = path
            .rmatch_indices('/')
            .filter(|(at, _)| *at <= ASSET_PATH_MAX_BYTES);
        let mut page = || {
            slashes
                .find_map(|(at, _)| Some((404, self.file(&format!("{}/404.html", &path[..at]))?)))
        };
        match self.routing.not_found_handling {
            _ if self.routing.pages_project => page().or_else(app),
            NotFoundHandling::Page => page(),
            NotFoundHandling::SinglePageApplication => app(),
            NotFoundHandling::None => None,
        }
    }
}
