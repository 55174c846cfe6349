//! Tests of `_headers` and `_redirects`.

use proptest::prelude::*;

use super::*;

fn read(file: &str, text: &str) -> Result<AssetRules, AssetArchiveError> {
    let files =
        [(file, 0..text.len()), ("app/index.html", 0..0)].map(|(path, at)| (path.to_owned(), at));
    AssetRules::read(text.as_bytes(), &Files::from(files))?.strict()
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
        /@:user /users/:user_\n\
        /Help:Index /help\n\
        /app/* /app/ 200\n";
    let rules = read(REDIRECTS, text).unwrap();
    for (url, expected) in [
        ("/home", "301 /"),
        ("/home/?a=1", "301 /?a=1"),
        ("/homes", ""),
        ("/home/x", ""),
        ("/help?a=1", "302 /help/?a=1#top"),
        ("/help/", ""),
        ("/blog/1&2/a b?x=1", "302 /posts/a%20b?year=1&2"),
        ("/blog/1/a%2Fb%2b", "302 /posts/a%2Fb%2b?year=1"),
        ("/%68ome", "301 /"),
        ("/@ada/", "302 /users/ada_"),
        ("/Help:Index", "302 /help"),
        ("/Help:Other", ""),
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
    assert_eq!(effect(&rules, "/old%2Fa", true), "301 /a");
}

#[test]
fn unsupported_lines_are_rejected_with_their_number() {
    let many = format!("/* /{}", ":splat".repeat(PLACEHOLDERS_MAX + 1));
    let many_in_header = format!("X-A: {}", ":splat".repeat(PLACEHOLDERS_MAX + 1));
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
        (REDIRECTS, many.as_str(), "too many"),
        (HEADERS, "X-A", "Name: value"),
        (HEADERS, "X A: b", "name"),
        (HEADERS, "X-A: \0", "control"),
        (HEADERS, many_in_header.as_str(), "too many"),
        (HEADERS, "Content-Length: 1", "platform"),
        (HEADERS, "Basic-Auth: ada:secret", "password"),
        (HEADERS, "https://a.example/*", "hosts"),
    ] {
        let first = if file == HEADERS { "/*" } else { "/x /y" };
        let error = read(file, &format!("{first}\r\n\r\n{line}"))
            .unwrap_err()
            .to_string();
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

#[test]
fn header_rules_match_every_encoding_and_fill_their_values() {
    let rules = read(HEADERS, "/a/:name.txt\n X-A: <:name> :other").unwrap();
    for (path, value) in [
        ("/a/b%2Fc.txt", "<b%2Fc> :other"),
        ("/%61%2fb.txt", "<b> :other"),
    ] {
        let expected = [("x-a", Some(Cow::Borrowed(value)))];
        assert_eq!(rules.headers(path, Dialect::Wrangler), expected);
    }
    let rules = read(HEADERS, &format!("/*{}", "\n X-A: :splat".repeat(100))).unwrap();
    let path = format!("/{}", "a".repeat(FILLED_MAX_BYTES));
    assert_eq!(rules.headers(&path, Dialect::Native).len(), 2);
}

/// The texts that a greedy regular expression would capture, each followed by a comma.
fn backtrack(tokens: &[&str], path: &str) -> Option<String> {
    let Some((&token, tokens)) = tokens.split_first() else {
        return path.is_empty().then(String::new);
    };
    let lengths = match token {
        "*" => 0..=path.len(),
        ":" => 1..=path.find('/').unwrap_or(path.len()),
        literal => return backtrack(tokens, path.strip_prefix(literal)?),
    };
    lengths.rev().find_map(|length| {
        let (value, rest) = path.split_at(length);
        Some(format!("{value},{}", backtrack(tokens, rest)?))
    })
}

proptest! {
    #[test]
    fn wildcards_capture_like_a_regular_expression(
        tokens in prop::collection::vec(prop::sample::select(vec!["/", "-", ".", ":", ":", "*"]), 0..6),
        paths in prop::collection::vec("[/.a-]{0,7}", 50),
    ) {
        let mut source = "/".to_owned();
        let mut target = String::new();
        for (index, token) in tokens.iter().enumerate() {
            source.push_str(token);
            match *token {
                ":" => {
                    source.push_str(&format!("p{index}"));
                    target.push_str(&format!(":p{index},"));
                }
                "*" => target.push_str(":splat,"),
                _ => {}
            }
        }
        if let Ok(pattern) = Pattern::parse(&source) {
            for path in paths {
                let whole = format!("/{path}");
                let captures = pattern.captures(&RequestPath::new(&whole), Dialect::Wrangler);
                let filled = captures.map(|captures| captures.fill(&target));
                prop_assert_eq!(filled, backtrack(&tokens, &path), "{} {}", &source, &whole);
            }
        }
    }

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
    fn arbitrary_rules_do_not_panic(text in "(/|/|:a|[*é%!#: \n]|https://| 200){0,12}", path in "/([/aé%]|%2F|%C3){0,4}") {
        for file in FILES {
            let rules = read(file, &text).unwrap_or_default();
            rules.action(&path, "", false);
            rules.cloudflare_action(&path, "");
            prop_assert!(rules.headers(&path, Dialect::Native).iter().all(|(name, _)| !name.is_empty()));
        }
    }
}
