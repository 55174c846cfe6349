//! Parses human-readable numbers, sizes and durations in CLI flags and node settings.

use orama_proto::time::number_and_unit;
pub use orama_proto::time::parse_duration;

/// Parses digits, which YAML files may separate by `_`, as in `10_000`.
pub fn whole_number(text: &str) -> Option<u64> {
    text.replace('_', "").parse().ok()
}

/// Parses `4096`, `64KiB`, `512MiB` or `2GiB`.
pub fn parse_size(text: &str) -> Option<u64> {
    let (number, unit) = number_and_unit(text)?;
    let scale = match unit {
        "" => 0,
        "KiB" => 10,
        "MiB" => 20,
        "GiB" => 30,
        _ => return None,
    };
    number.checked_mul(1 << scale)
}
