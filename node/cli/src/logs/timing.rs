//! The line that says where an invocation spent its time.

use orama_proto::timing::Timing;

/// The total and its parts, without the parts that have neither time nor calls.
pub(super) fn line(timing: &Timing) -> Option<String> {
    let parts: Vec<String> = [
        part("queue", timing.queue_us, 0),
        part("cpu", timing.cpu_us, 0),
        part("sql", timing.sql_us, timing.sql_calls),
        part("fetch", timing.fetch_us, timing.fetch_calls),
        part("other", timing.other_us, timing.other_calls),
    ]
    .into_iter()
    .flatten()
    .collect();
    if parts.is_empty() {
        return None;
    }
    let total = duration(timing.total_us());
    Some(format!("time: {total} = {}", parts.join(" + ")))
}

fn part(name: &str, micros: u64, calls: u32) -> Option<String> {
    let time = duration(micros);
    match calls {
        0 if micros == 0 => None,
        0 => Some(format!("{name} {time}")),
        1 => Some(format!("{name} {time} (1 call)")),
        _ => Some(format!("{name} {time} ({calls} calls)")),
    }
}

/// Rounds down, so that `--slower-than` with a printed total finds its invocation.
fn duration(micros: u64) -> String {
    match micros {
        0..1_000 => format!("0.{micros:03}ms"),
        1_000..10_000 => format!("{}.{}ms", micros / 1_000, micros / 100 % 10),
        10_000..1_000_000 => format!("{}ms", micros / 1_000),
        _ => format!("{}.{:02}s", micros / 1_000_000, micros / 10_000 % 100),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_without_time_and_calls_are_left_out() {
        let timing = Timing {
            cpu_us: 12_400,
            sql_calls: 2,
            fetch_us: 9_000_000,
            fetch_calls: 1,
            ..Timing::default()
        };
        assert_eq!(
            line(&timing).unwrap(),
            "time: 9.01s = cpu 12ms + sql 0.000ms (2 calls) + fetch 9.00s (1 call)"
        );
        assert_eq!(line(&Timing::default()), None);
    }

    #[test]
    fn durations_are_rounded_down_in_a_readable_unit() {
        for (micros, text) in [
            (45, "0.045ms"),
            (1_000, "1.0ms"),
            (9_999, "9.9ms"),
            (10_000, "10ms"),
            (999_999, "999ms"),
            (1_000_000, "1.00s"),
            (61_059_999, "61.05s"),
        ] {
            assert_eq!(duration(micros), text);
        }
    }
}
