//! Recognizes numbers with thousands separators. `1,200` is ambiguous, so the format is inferred from the whole column.

const MARKS: [char; 2] = ['.', ','];
const SEPARATORS: [char; 7] = ['.', ',', ' ', '\u{a0}', '\u{202f}', '\'', '\u{2019}'];
/// A REAL holds this many digits exactly.
const DIGITS_MAX: usize = 15;

/// Normalizes a number whose decimal mark is `mark`: removes its separators and uses a decimal point.
pub(super) fn plain(text: &str, mark: char) -> Option<String> {
    let is_digits = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
    let (sign, text) = text.split_at(usize::from(text.starts_with('-')));
    let (integer_part, decimals) = text.split_once(mark).unzip();
    let mut groups = integer_part.unwrap_or(text).split(SEPARATORS);
    let first = groups.next().filter(|first| is_digits(first))?;
    let mut digits = first.to_owned();
    for group in groups {
        (first.len() <= 3 && group.len() == 3 && is_digits(group))
            .then(|| digits.push_str(group))?;
    }
    let is_padded = digits.len() > 1 && digits.starts_with('0');
    let is_valid = !is_padded && digits.len() <= DIGITS_MAX && decimals.is_none_or(is_digits);
    is_valid.then(|| match decimals {
        Some(decimals) => format!("{sign}{digits}.{decimals}"),
        None => format!("{sign}{digits}"),
    })
}

/// The result of parsing a column's cells with one decimal mark.
#[derive(Debug, Clone, Default)]
struct Interpretation {
    failures: usize,
    /// Whether a cell has both a separator and the mark.
    is_certain: bool,
    /// Whether a cell has several separators. It then cannot be a decimal, but may be a phone number or a list.
    has_several_separators: bool,
    /// The line and text of the first cell with a separator, and of the first non-numeric cell.
    first_grouped: Option<(usize, String)>,
    first_failure: Option<(usize, String)>,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Thousands {
    interpretations: [Interpretation; 2],
    /// The decimal mark that the user has named.
    given_mark: Option<char>,
    /// Whether a cell has only digits, and whether one ends in a zero after a mark.
    has_bare_integer: bool,
    has_trailing_zero: bool,
}

impl Thousands {
    pub(super) fn new(given_mark: Option<char>) -> Self {
        Self {
            given_mark,
            ..Self::default()
        }
    }

    pub(super) fn cell(&mut self, line: usize, text: &str, excerpt: impl Fn() -> String) {
        match text.rsplit_once(MARKS) {
            Some((_, decimals)) => self.has_trailing_zero |= decimals.ends_with('0'),
            None => self.has_bare_integer = true,
        }
        for (interpretation, mark) in self.interpretations.iter_mut().zip(MARKS) {
            match plain(text, mark) {
                Some(number) if number.len() == text.len() => {}
                Some(_) => {
                    interpretation.is_certain |= text.contains(mark);
                    let integer_part = text.split(mark).next().unwrap_or(text);
                    interpretation.has_several_separators |=
                        integer_part.matches(SEPARATORS).count() > 1;
                    interpretation
                        .first_grouped
                        .get_or_insert_with(|| (line, excerpt()));
                }
                None => {
                    interpretation.failures += 1;
                    interpretation
                        .first_failure
                        .get_or_insert_with(|| (line, excerpt()));
                }
            }
        }
    }

    /// The decimal mark, if the column clearly uses thousands separators. `is_numeric` means that the column is
    /// declared with a numeric type.
    pub(super) fn mark(&self, is_numeric: bool) -> Option<char> {
        let is_grouped = |candidate: &Interpretation, mark| match self.given_mark {
            Some(given) => given == mark && candidate.first_grouped.is_some(),
            None => candidate.is_certain || is_numeric && candidate.has_several_separators,
        };
        let mut interpretations = self.interpretations.iter().zip(MARKS);
        let found = interpretations.find(|(it, mark)| it.failures == 0 && is_grouped(it, *mark));
        found.map(|(_, mark)| mark)
    }

    /// The first cell that does not fit the decimal mark that the user has named.
    pub(super) fn contradicting_cell(&self) -> Option<&(usize, String)> {
        let mut interpretations = self.interpretations.iter().zip(MARKS);
        let (given, _) = interpretations.find(|(_, mark)| self.given_mark == Some(*mark))?;
        given.first_failure.as_ref()
    }

    /// The first cell with a separator and the decimal mark, if all cells can be read in that way.
    fn grouped(&self) -> Option<(&(usize, String), char)> {
        let interpretations = self.interpretations.iter().zip(MARKS);
        let mut fitting = interpretations.filter(|(candidate, _)| candidate.failures == 0);
        fitting.find_map(|(candidate, mark)| Some((candidate.first_grouped.as_ref()?, mark)))
    }

    /// A cell such as `1.200`, if no other cell shows what its mark is. With `prefers_decimals`, it must also look unlike a
    /// program's decimals, which have either a fixed length or no trailing zeros.
    pub(super) fn ambiguous_cell(&self, prefers_decimals: bool) -> Option<&(usize, String)> {
        let is_open = !prefers_decimals || self.has_bare_integer && self.has_trailing_zero;
        let (cell, _) = self.grouped()?;
        (is_open && self.given_mark.is_none()).then_some(cell)
    }

    /// The cell that prevents parsing the column as grouped numbers, and whether it is merely ambiguous.
    pub(super) fn obstacle(&self, failures_max: usize) -> Option<(&(usize, String), bool)> {
        let interpretations = self.interpretations.iter().filter(|candidate| {
            candidate.first_grouped.is_some() && candidate.failures <= failures_max
        });
        let best = interpretations.min_by_key(|candidate| candidate.failures)?;
        let cell = best.first_failure.as_ref().or(best.first_grouped.as_ref());
        Some((cell?, best.failures == 0))
    }
}

#[cfg(test)]
mod tests {
    proptest::proptest! {
        #[test]
        fn only_separators_are_removed(text in "-?[0-9.,' \u{a0}é]{0,12}") {
            let digits = |text: &str| String::from_iter(text.chars().filter(char::is_ascii_digit));
            for number in super::MARKS.into_iter().filter_map(|mark| super::plain(&text, mark)) {
                assert!(number.parse::<f64>().is_ok() && digits(&number) == digits(&text), "{text} {number}");
            }
        }
    }
}
