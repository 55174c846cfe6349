//! Parses the numbers, sizes and durations of flags, settings and requests.

use std::time::Duration;

const NANOS_PER_SEC: u64 = 1_000_000_000;

/// Parses digits, which YAML files may separate by `_`, as in `10_000`.
pub fn whole_number(text: &str) -> Option<u64> {
    text.replace('_', "").parse().ok()
}

/// Splits `1h30m` into `1`, `h` and `30m`.
fn split_term(text: &str) -> (&str, &str, &str) {
    let is_numeric = |c: char| c.is_ascii_digit() || c == '_' || c == '.';
    let (number, rest) = text.split_at(text.find(|c| !is_numeric(c)).unwrap_or(text.len()));
    let (unit, rest) = rest.split_at(rest.find(is_numeric).unwrap_or(rest.len()));
    (number, unit, rest)
}

/// Parses `4096`, `64KiB`, `512MiB` or `2GiB`.
pub fn parse_size(text: &str) -> Option<u64> {
    let (number, unit, "") = split_term(text.trim()) else {
        return None;
    };
    let power = ["", "KiB", "MiB", "GiB"]
        .iter()
        .position(|known| *known == unit)?;
    whole_number(number)?.checked_mul(1 << (10 * power))
}

/// Like [`parse_duration_with_unit`], but a bare number is seconds.
pub fn parse_duration(text: &str) -> Option<Duration> {
    let seconds = whole_number(text.trim()).map(Duration::from_secs);
    seconds.or_else(|| parse_duration_with_unit(text))
}

/// Parses Go's durations, such as `500ms`, `1.5s` or `1h30m`, and days, such as `7d`. Only `0` needs no unit.
pub fn parse_duration_with_unit(text: &str) -> Option<Duration> {
    let text = text.trim();
    let mut rest = text.strip_prefix('+').unwrap_or(text);
    let mut total = Duration::ZERO;
    if rest == "0" {
        return Some(total);
    }
    loop {
        let (number, unit, tail) = split_term(rest);
        let unit_nanos = match unit {
            "ns" => 1,
            "us" | "µs" | "μs" => 1_000,
            "ms" => 1_000_000,
            "s" => NANOS_PER_SEC,
            "m" => 60 * NANOS_PER_SEC,
            "h" => 3_600 * NANOS_PER_SEC,
            "d" => 86_400 * NANOS_PER_SEC,
            _ => return None,
        };
        let nanos = match whole_number(number) {
            Some(count) => u128::from(count) * u128::from(unit_nanos),
            None => (number.parse::<f64>().ok()? * unit_nanos as f64).round() as u128,
        };
        let term = (nanos <= Duration::MAX.as_nanos()).then(|| Duration::from_nanos_u128(nanos));
        total = total.checked_add(term?)?;
        if tail.is_empty() {
            return Some(total);
        }
        rest = tail;
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn durations_accept_go_syntax_and_days() {
        for (text, millis) in [
            ("500ms", 500),
            ("1h30m", 5_400_000),
            ("1.5h", 5_400_000),
            ("+.5s", 500),
            (" 7d ", 604_800_000),
            ("10_000ms", 10_000),
            ("0", 0),
            ("2000us", 2),
            ("2000µs", 2),
            ("3000000ns", 3),
        ] {
            let expected = Some(Duration::from_millis(millis));
            assert_eq!(parse_duration_with_unit(text), expected, "{text}");
        }
    }

    #[test]
    fn bare_numbers_are_seconds_unless_a_unit_is_required() {
        assert_eq!(parse_duration("90"), Some(Duration::from_secs(90)));
        assert_eq!(parse_duration_with_unit("90"), None);
    }

    #[test]
    fn malformed_durations_are_rejected() {
        for text in [
            "", "s", "-1s", ".s", "1.2.3s", "2 s", "1e3s", "+", "2S", "1h30", "1.5",
        ] {
            assert_eq!(parse_duration(text), None, "{text:?}");
        }
    }

    proptest! {
        #[test]
        fn duration_terms_add_up(days in 0..1u64 << 40, minutes in 0..999u64, millis in 0..9_999u64) {
            let expected = Duration::from_secs(days * 86_400 + minutes * 60) + Duration::from_millis(millis);
            prop_assert_eq!(parse_duration(&format!("{days}d{minutes}m{millis}ms")), Some(expected));
        }

        #[test]
        fn overflowing_durations_are_rejected(text in "[1-9][0-9]{20,400}(\\.5)?[smhd]") {
            prop_assert_eq!(parse_duration(&text), None);
        }

        #[test]
        fn sizes_are_exact_or_rejected(count: u64, shift in 0..64u32) {
            let count = count >> shift;
            prop_assert_eq!(parse_size(&format!("{count}MiB")), count.checked_mul(1 << 20));
            prop_assert_eq!(parse_size(&format!("{count}MiB1")), None);
        }
    }
}
