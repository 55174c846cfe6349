//! What the name of a migration file says: its version, its place in the order, and whether it undoes another file.

use std::collections::BTreeSet;

/// Words that mark a file as the undo of the file with the same other words.
const UNDO_WORDS: [&str; 4] = ["down", "undo", "rollback", "revert"];
const FORWARD_WORDS: [&str; 2] = ["up", "do"];

/// The number that a name begins with.
pub(super) fn version(name: &str) -> Option<u128> {
    leading_digits(name).parse().ok()
}

fn leading_digits(name: &str) -> &str {
    name.split(|c: char| !c.is_ascii_digit())
        .next()
        .unwrap_or_default()
}

/// The name without the zeros that pad its number.
pub(super) fn unpadded(name: &str) -> &str {
    name.trim_start_matches('0')
}

/// The version of a Diesel migration, such as `20240131120000` for `2024-01-31-120000_users/up.sql`.
pub(super) fn diesel_version(name: &str) -> Option<String> {
    let (version, _) = name.strip_suffix("/up.sql")?.split_once('_')?;
    Some(version.replace('-', "")).filter(|it| !it.is_empty() && leading_digits(it) == it)
}

/// The letter and the numbers of a name as Flyway and refinery have them, such as `V1_2__users.sql`.
pub(super) fn lettered_version(name: &str) -> Option<(char, Vec<u128>)> {
    let mut version = name.split_once("__")?.0.chars();
    let letter = version.next().filter(char::is_ascii_uppercase)?;
    let numbers: Result<_, _> = version.as_str().split(['.', '_']).map(str::parse).collect();
    Some((letter, numbers.ok()?))
}

/// How a folder is sorted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Order {
    Text,
    Number,
    /// By number, but dates by text, so that dates with and without a time of day can be mixed.
    NumberOrDate,
}

impl Order {
    pub(super) fn key(self, name: &str) -> (String, bool, Vec<u128>, String) {
        // The zero stands for the number, so that a name with one keeps its place among other names.
        let numbered = |prefix: &str, is_date, numbers| {
            (format!("{prefix}0"), is_date, numbers, name.to_owned())
        };
        if let Some(('V' | 'U', numbers)) = lettered_version(name) {
            return numbered("V", false, numbers);
        }
        let start = name
            .find(|c: char| c.is_ascii_digit())
            .filter(|_| self != Self::Text);
        let Some((prefix, rest)) = start.map(|start| name.split_at(start)) else {
            let text = diesel_version(name).unwrap_or_else(|| name.to_owned());
            return (text, false, Vec::new(), name.to_owned());
        };
        match version(rest) {
            Some(number) if self == Self::Number || !is_date(leading_digits(rest)) => {
                numbered(prefix, false, vec![number])
            }
            _ => numbered(prefix, true, Vec::new()),
        }
    }
}

fn is_date(digits: &str) -> bool {
    let part = |range| {
        digits
            .get(range)
            .and_then(|it: &str| it.parse::<u32>().ok())
    };
    matches!(
        (part(0..4), part(4..6), part(6..8)),
        (Some(1990..=2099), Some(1..=12), Some(1..=31) | None)
    )
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Direction {
    Forward,
    Undo,
    /// It has the word of an undo file, and shares its number with another file.
    Unclear,
}

/// The paths of a folder's SQL files, to find the file that another undoes.
pub(super) struct Siblings {
    words: BTreeSet<Vec<String>>,
    repeated_versions: BTreeSet<String>,
    flyway_versions: BTreeSet<Vec<u128>>,
}

impl Siblings {
    pub(super) fn new<'a>(paths: impl Iterator<Item = &'a str>) -> Self {
        let mut siblings = Self {
            words: BTreeSet::new(),
            repeated_versions: BTreeSet::new(),
            flyway_versions: BTreeSet::new(),
        };
        let mut versions = BTreeSet::new();
        for path in paths.filter(|path| !has_down_extension(path)) {
            siblings.words.insert(words(path));
            siblings
                .repeated_versions
                .extend(first_number(path).filter(|it| !versions.insert(it.clone())));
            if let Some(('V', numbers)) = lettered_version(path) {
                siblings.flyway_versions.insert(numbers);
            }
        }
        siblings
    }

    /// A name such as `007_scale_down.sql` is an undo file only beside the file that it would undo.
    pub(super) fn direction(&self, path: &str) -> Direction {
        let words = words(path);
        let exists_with = |at: usize, replacement: Option<&str>| {
            let mut other = words.clone();
            other.splice(at..=at, replacement.map(str::to_owned));
            self.words.contains(&other)
        };
        // The word stands beside the number or at the end. Elsewhere it is a part of the description.
        let last = words.len().saturating_sub(1);
        let places = Vec::from_iter([0, 1, last].into_iter().filter(|at| {
            words
                .get(*at)
                .is_some_and(|word| UNDO_WORDS.contains(&word.as_str()))
        }));
        let has_counterpart = |at: &usize| {
            FORWARD_WORDS
                .iter()
                .any(|word| exists_with(*at, Some(word)))
                || *at == last && exists_with(*at, None)
        };
        // In refinery, which has no undo files, `U` marks a migration.
        let is_flyway_undo = matches!(lettered_version(path), Some(('U', numbers)) if self.flyway_versions.contains(&numbers));
        if has_down_extension(path) || is_flyway_undo || places.iter().any(has_counterpart) {
            Direction::Undo
        } else if !places.is_empty()
            && first_number(path).is_some_and(|it| self.repeated_versions.contains(&it))
            && !path.contains(".up.")
            && !self
                .words
                .contains(&[&words[..], &["down".to_owned()]].concat())
        {
            Direction::Unclear
        } else {
            Direction::Forward
        }
    }
}

/// The first number of a name, and the numbers that follow it directly, as in a date with dashes.
fn first_number(name: &str) -> Option<String> {
    let rest = &name[name.find(|c: char| c.is_ascii_digit())?..];
    let number = rest.split(char::is_alphabetic).next()?;
    Some(
        unpadded(number)
            .trim_end_matches(|c: char| !c.is_ascii_digit())
            .to_owned(),
    )
}

fn has_down_extension(path: &str) -> bool {
    let lower = path.to_ascii_lowercase();
    lower.ends_with(".down.sql") || lower.ends_with(".down..sql")
}

/// The words of a path in lower case, without its extension.
fn words(path: &str) -> Vec<String> {
    let stem = path.rsplit_once('.').map_or(path, |(stem, _)| stem);
    stem.split(|c: char| !c.is_alphanumeric())
        .filter(|word| !word.is_empty())
        .map(str::to_lowercase)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_sorted_as_their_tool_sorts_them() {
        for (order, expected) in [
            (
                Order::NumberOrDate,
                "1_a 02_b 9_c 10_d 100_e 20240101120000_f 20240102_g 20240103090000_h seed",
            ),
            (
                Order::NumberOrDate,
                "users.sql users2.sql users10.sql v9_a v10_b",
            ),
            (Order::NumberOrDate, "V1__a V1_2__b V1.10__c U2__d V10__e"),
            (Order::Number, "9_a 10_b 20240102_c 20240101120000_d"),
            (Order::NumberOrDate, "202401_a 20240215_b 202403_c"),
            (Order::Text, "10_a 1_b 2_c"),
            (
                Order::Text,
                "20170101120000_a/up.sql 2017-02-01-120000_b/up.sql",
            ),
        ] {
            let mut names = Vec::from_iter(expected.rsplit(' '));
            names.sort_by_key(|name| order.key(name));
            assert_eq!(names.join(" "), expected);
        }
    }

    #[test]
    fn an_undo_file_needs_the_file_that_it_undoes() {
        for (folder, expected) in [
            ("001_a_down.sql 001_a_up.sql", Direction::Undo),
            ("001_a_down.sql 001_a.sql", Direction::Undo),
            ("001-a-Rollback.sql 001-a.sql", Direction::Undo),
            ("1.undo.a.sql 1.do.a.sql", Direction::Undo),
            ("1_a/down.sql 1_a/up.sql", Direction::Undo),
            ("1_a.DOWN.SQL", Direction::Undo),
            ("U1__a.sql V1__a.sql", Direction::Undo),
            ("U2__a.sql V1__a.sql", Direction::Forward),
            ("007_scale_down.sql 006_scale.sql", Direction::Forward),
            (
                "007_scale_down.sql 007_scale_down_down.sql",
                Direction::Forward,
            ),
            (
                "007_scale_down.up.sql 007_scale_down.down.sql",
                Direction::Forward,
            ),
            (
                "1_add_down_votes.sql 1_add_up_votes.sql",
                Direction::Forward,
            ),
            (
                "001_rollback_users.sql 001_create_users.sql",
                Direction::Unclear,
            ),
            ("rollback_001.sql 001_create_users.sql", Direction::Unclear),
            (
                "20240305_revert_discount.sql 20240305_discount.sql",
                Direction::Unclear,
            ),
            (
                "2024-03-06_revert.sql 2024-03-05_discount.sql",
                Direction::Forward,
            ),
            ("001_down.sql 001_users.sql", Direction::Unclear),
        ] {
            let first = folder.split(' ').next().unwrap();
            assert_eq!(
                Siblings::new(folder.split(' ')).direction(first),
                expected,
                "{folder}"
            );
        }
    }

    proptest::proptest! {
        #[test]
        fn padding_keeps_the_order_of_numbers(a in 0u32..199_000, b in 0u32..199_000, width in 0usize..7, noise in "\\PC{0,12}") {
            // Larger numbers can be dates.
            let key = |name: String| Order::NumberOrDate.key(&name);
            if a < b {
                let is_before = key(format!("{a}_{noise}")) < key(format!("{b:0width$}_"));
                proptest::prop_assert!(is_before);
            }
            key(noise.clone());
            Siblings::new([noise.as_str()].into_iter()).direction(&noise);
        }
    }
}
