//! Matches paths against a `migrations_pattern`. Wrangler uses npm's minimatch, whose groups such as `!(reset).sql`
//! Rust's glob crates do not have.

/// Whether the pattern is free of the syntax that [`matches`] lacks: `[[:digit:]]` and `{1..9}`.
pub(super) fn is_supported(pattern: &str) -> bool {
    let mut braces = pattern.split('{').skip(1);
    let has_range = braces.any(|it| it.split('}').next().is_some_and(|it| it.contains("..")));
    !has_range && !pattern.contains("[:")
}

/// Whether a relative path matches. Wildcards never match a leading dot.
pub(super) fn matches(pattern: &str, path: &str) -> bool {
    if let Some((before, after)) = pattern.split_once('{')
        && let Some((choices, rest)) = group(after, '{', ',', '}')
        && choices.len() > 1
    {
        let mut patterns = choices.iter().map(|it| format!("{before}{it}{rest}"));
        return patterns.any(|pattern| matches(&pattern, path));
    }
    let patterns: Vec<&str> = pattern.split('/').collect();
    let names: Vec<&str> = path.split('/').collect();
    matches_segments(&patterns, &names)
}

fn matches_segments(patterns: &[&str], names: &[&str]) -> bool {
    match (patterns, names) {
        ([], []) => true,
        ([], _) | (_, []) => false,
        (["**", rest @ ..], [name, below @ ..]) => {
            let is_last = rest.is_empty() && below.is_empty();
            matches_segments(rest, names)
                || (!name.starts_with('.') && (is_last || matches_segments(patterns, below)))
        }
        ([pattern, rest @ ..], [name, below @ ..]) => {
            (pattern.starts_with('.') || !name.starts_with('.'))
                && matches_name(pattern, name)
                && matches_segments(rest, below)
        }
    }
}

fn matches_name(pattern: &str, name: &str) -> bool {
    let Some((first, rest)) = split_first(pattern) else {
        return name.is_empty();
    };
    if "!@?+*".contains(first)
        && let Some(inner) = rest.strip_prefix('(')
        && let Some((choices, after)) = group(inner, '(', '|', ')')
    {
        let starts_with_choice = |then: &str| {
            let mut choices = choices.iter();
            choices.any(|choice| matches_name(&format!("{choice}{then}"), name))
        };
        let repeats = || {
            splits(name).skip(1).any(|(head, tail)| {
                choices.iter().any(|choice| matches_name(choice, head))
                    && matches_name(&format!("*{rest}"), tail)
            })
        };
        return match first {
            '!' => {
                !starts_with_choice(after) && splits(name).any(|(_, it)| matches_name(after, it))
            }
            '@' => starts_with_choice(after),
            '?' => starts_with_choice(after) || matches_name(after, name),
            '+' => repeats(),
            _ => repeats() || matches_name(after, name),
        };
    }
    if first == '*' {
        return splits(name).any(|(_, tail)| matches_name(rest, tail));
    }
    let Some((character, tail)) = split_first(name) else {
        return false;
    };
    if first == '['
        && let Some((class, after)) = rest.split_once(']')
    {
        return is_in_class(class, character) && matches_name(after, tail);
    }
    (first == '?' || first == character) && matches_name(rest, tail)
}

fn is_in_class(class: &str, character: char) -> bool {
    let negated = class.strip_prefix(['!', '^']);
    let members: Vec<char> = negated.unwrap_or(class).chars().collect();
    let mut rest = members.as_slice();
    while let [low, after @ ..] = rest {
        let (high, after) = match after {
            ['-', high, after @ ..] => (high, after),
            _ => (low, after),
        };
        if (*low..=*high).contains(&character) {
            return negated.is_none();
        }
        rest = after;
    }
    negated.is_some()
}

/// Splits the text after an opening bracket into the group's choices and the text after the group.
fn group(text: &str, open: char, separator: char, close: char) -> Option<(Vec<&str>, &str)> {
    let mut choices = Vec::new();
    let mut start = 0;
    let mut depth = 0;
    for (at, character) in text.char_indices() {
        if depth == 0 && (character == separator || character == close) {
            choices.push(&text[start..at]);
            start = at + 1;
            if character == close {
                return Some((choices, &text[start..]));
            }
        } else if character == open {
            depth += 1;
        } else if character == close {
            depth -= 1;
        }
    }
    None
}

fn split_first(text: &str) -> Option<(char, &str)> {
    let mut characters = text.chars();
    Some((characters.next()?, characters.as_str()))
}

/// Every way to cut a text in two, from an empty head to an empty tail.
fn splits(text: &str) -> impl Iterator<Item = (&str, &str)> {
    (0..=text.len()).filter_map(move |at| text.split_at_checked(at))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn patterns_match_as_in_minimatch() {
        for (pattern, matching, others) in [
            ("*.sql", "1.sql é.sql", "1.SQL .1.sql a/1.sql"),
            ("[0-9]*.sql", "0_a.sql 9.sql", "reset_dev.sql"),
            ("[!rs]?.sql", "ab.sql", "rb.sql a.sql"),
            ("*/migration.sql", "a/migration.sql", "a/b/migration.sql"),
            ("**/*.sql", "1.sql a/b/1.sql", ".a/1.sql a/1.txt"),
            ("a/**", "a/1 a/b/1", "a b/1 a/.1"),
            ("{a,b/{c,d}}{,.up}.sql", "a.sql b/d.up.sql", "b.sql"),
            (
                "!(reset*|seed).sql",
                "1.sql seed2.sql",
                "reset_dev.sql seed.sql",
            ),
            (
                "+([0-9])_@(a|b)?(.up).sql",
                "12_a.sql 1_b.up.sql",
                "_a.sql 1_c.sql",
            ),
        ] {
            for path in matching.split(' ') {
                assert!(matches(pattern, path), "{pattern} {path}");
            }
            for path in others.split(' ') {
                assert!(!matches(pattern, path), "{pattern} {path}");
            }
        }
        assert!(!is_supported("{1..3}.sql") && !is_supported("[[:digit:]]*"));
    }

    proptest! {
        #[test]
        fn a_name_matches_either_a_group_or_its_negation(
            choice in "[aé?*]{1,4}",
            name in "[abé]{1,5}",
            noise in "[aé*?!+(|){,}/\\[\\]-]{0,10}",
        ) {
            let is_match = matches(&format!("@({choice})"), &name);
            let is_excluded = matches(&format!("!({choice})"), &name);
            prop_assert_ne!(is_match, is_excluded);
            matches(&noise, &name);
        }
    }
}
