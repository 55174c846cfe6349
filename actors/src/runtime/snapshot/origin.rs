//! Detects which compiler built a module, and lists the host calls that belong to its start-up.

use serde::{Deserialize, Serialize};
use wasmparser::{Parser, Payload};

use crate::runtime::headroom::GO_SECTION;

/// A known compiler.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Origin {
    StandardGo,
    TinyGo,
    Other,
}

/// Calls to the host that belong to the start-up, although their results differ from call to call.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StartUp {
    /// Requests for random bytes. They are allowed only if the generators that they seed can be reseeded.
    pub(super) draws: u32,
    /// Reads of the time of day.
    pub(super) clock_reads: u32,
}

impl StartUp {
    /// No such calls.
    pub(crate) const PLAIN: Self = Self {
        draws: 0,
        clock_reads: 0,
    };
}

pub(crate) fn is_standard_go(wasm: &[u8]) -> bool {
    Origin::detect(wasm) == Origin::StandardGo
}

impl Origin {
    pub(super) fn detect(wasm: &[u8]) -> Self {
        for payload in Parser::new(0).parse_all(wasm).map_while(Result::ok) {
            let Payload::CustomSection(section) = payload else {
                continue;
            };
            let data = section.data();
            let mentions = |producer: &[u8]| data.windows(producer.len()).any(|w| w == producer);
            match section.name() {
                GO_SECTION => return Self::StandardGo,
                "producers" if mentions(b"TinyGo") => return Self::TinyGo,
                _ => {}
            }
        }
        Self::Other
    }

    /// The candidate ends of the start-up, latest first.
    pub(super) fn start_ups(self) -> &'static [StartUp] {
        match self {
            // Go seeds its random numbers.
            Self::StandardGo => &[StartUp {
                draws: 1,
                clock_reads: 0,
            }],
            // TinyGo seeds its random numbers, and its `time` package reads the clock once as a baseline.
            Self::TinyGo => &[
                StartUp {
                    draws: 1,
                    clock_reads: 1,
                },
                StartUp::PLAIN,
            ],
            Self::Other => &[StartUp::PLAIN],
        }
    }
}
