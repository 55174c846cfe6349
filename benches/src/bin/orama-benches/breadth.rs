//! Each feature through each interface, with a small and a large input, beside a floor.
//!
//! `ORAMA_TEST_SEED` repeats the inputs of a run. `BREADTH_ONLY` names features, such as `rows,import`.
//! `BREADTH_ROUNDS` (5), `BREADTH_MILLIS` (100) and `BREADTH_ROWS` (200,000 in an import) set the length.

mod calls;
mod commands;
mod cpu;
mod inputs;
mod subject;
mod upstream;

use std::fmt::Write as _;
use std::time::Duration;

use orama_benches::statistics::{format_duration, median};
use orama_tests::setting;

use self::inputs::Inputs;
use self::subject::Subject;

/// The CPU seconds of one way to do the work, in each round.
struct Samples {
    interface: &'static str,
    seconds: Vec<f64>,
}

/// One piece of work. Its first interface is the floor.
struct Row {
    work: String,
    samples: Vec<Samples>,
}

impl Row {
    fn new(work: String, interfaces: impl IntoIterator<Item = &'static str>) -> Self {
        let samples = interfaces.into_iter().map(|interface| Samples {
            interface,
            seconds: Vec::new(),
        });
        let samples = samples.collect();
        Self { work, samples }
    }

    /// The median of each round's ratio to the floor, for the other interfaces, the worst first.
    fn ratios(&self) -> Vec<(&'static str, f64)> {
        let floor = &self.samples[0].seconds;
        let ratio = |it: &Samples| {
            let ratios = it.seconds.iter().zip(floor).map(|(own, floor)| own / floor);
            (it.interface, median(ratios.collect()))
        };
        let mut ratios = Vec::from_iter(self.samples[1..].iter().map(ratio));
        ratios.sort_by(|a, b| b.1.total_cmp(&a.1));
        ratios
    }

    fn line(&self) -> String {
        let floor = &self.samples[0];
        let time = format_duration(Duration::from_secs_f64(median(floor.seconds.clone())));
        let describe = |(interface, ratio)| format!("{interface} {ratio:.2}");
        let ratios = Vec::from_iter(self.ratios().into_iter().map(describe)).join(", ");
        format!("| {} | {}, {time} | {ratios} |", self.work, floor.interface)
    }
}

fn rounds() -> u64 {
    setting("BREADTH_ROUNDS", 5).max(1)
}

fn is_wanted(feature: &str) -> bool {
    std::env::var("BREADTH_ONLY").map_or(true, |only| only.split(',').any(|it| it == feature))
}

pub(crate) async fn section() -> anyhow::Result<String> {
    let seed = orama_tests::seed();
    let mut inputs = Inputs::new(seed);
    let subject = Subject::start(&mut inputs).await?;
    let mut rows = calls::measure(&subject, &mut inputs).await?;
    rows.extend(commands::measure(&subject, &mut inputs).await?);
    let worst = |row: &Row| row.ratios()[0].1;
    rows.sort_by(|a, b| worst(b).total_cmp(&worst(a)));
    let mut text = format!(
        "## Features and interfaces\n\n\
         The CPU time of one node for one call, and for a command that of the CLI too, as a multiple of a floor. Lower \
         is better, and the worst rows come first. The [functions](breadth) reuse their instances, except for \"fresh\" \
         Go. \"Standard Go\" has `database/sql`, `net` and `net/http`. Medians of {} interleaved rounds, with inputs \
         from the seed {seed}.\n\n\
         | Work | Floor | Multiples of the floor |\n|---|---|---|\n",
        rounds()
    );
    for row in rows {
        writeln!(text, "{}", row.line())?;
    }
    Ok(text)
}
