//! Keeps the figures of `docs/reference/limits.md` equal to the code.
//!
//! A generated figure follows a comment with its source, as in `<!--FILE_MAX_BYTES-->1 GiB`. The source is a constant
//! in [`constant`], or a node setting with a default. Figures without such a comment are written by hand.

use std::path::Path;

use orama_proto::limits;
use orama_proto::node_settings::{Mode, Setting};

const PAGE: &str = "docs/reference/limits.md";

/// Pairs each name with its value. The constants have different integer types.
macro_rules! named_values {
    ($($name:ident),* $(,)?) => {
        [$((stringify!($name), limits::$name as u64)),*]
    };
}

fn constant(name: &str) -> Option<u64> {
    let constants = named_values![
        ANONYMOUS_CALLS_SHARE,
        ASSETS_MAX_BYTES,
        ASSET_FILES_MAX,
        ASSET_RULES_MAX,
        ASSET_RULES_MAX_BYTES,
        ASYNC_CALL_MAX_BYTES,
        CACHE_KEYS_MAX,
        CACHE_KEY_MAX_BYTES,
        CACHE_MAP_MAX_BYTES,
        CACHE_SCAN_MAX,
        CACHE_VALUE_MAX_BYTES,
        CALL_DEPTH_MAX,
        CREDENTIAL_MAX_BYTES,
        DATA_GROUPS_MAX,
        DELAY_MAX_DAYS,
        DOMAINS_PER_NAMESPACE,
        DURABLE_ATTACHED_MAX_BYTES,
        DURABLE_ATTACHED_OPS_MAX,
        DURABLE_ATTACHMENT_MAX_BYTES,
        DURABLE_AUTO_RESPONSE_MAX_BYTES,
        DURABLE_CLASSES_MAX,
        DURABLE_KEY_MAX_BYTES,
        DURABLE_MAILBOX_CALLS_MAX,
        DURABLE_MAILBOX_MAX_BYTES,
        DURABLE_MESSAGE_MAX_BYTES,
        DURABLE_MIGRATIONS_MAX,
        DURABLE_NAME_MAX_BYTES,
        DURABLE_RUNNING_EVENTS_MAX,
        DURABLE_SHARE,
        DURABLE_SHARE_PERCENT,
        DURABLE_SOCKETS_MAX,
        DURABLE_SOCKET_TAGS_MAX,
        DURABLE_SOCKET_TAG_MAX_BYTES,
        DURABLE_STREAMS_MAX,
        DURABLE_TURN_MAX_BYTES,
        DURABLE_VALUE_MAX_BYTES,
        ENV_TOTAL_MAX_BYTES,
        ARGS_MAX_BYTES,
        ENV_VARS_MAX,
        EPHEMERAL_KEYS_MAX,
        EPHEMERAL_PAYLOAD_MAX_BYTES,
        EPHEMERAL_TTL_MAX_SECS,
        EPHEMERAL_TTL_SECS,
        EVENTS_SHARE,
        EVENTS_SHARE_MIN_BYTES,
        EVENTS_WAITING_MAX,
        FETCHES_MAX,
        FETCHES_PER_NAMESPACE,
        FETCH_BODY_MAX_BYTES,
        FETCH_MAX_SECS,
        FETCH_REDIRECTS_MAX,
        FILE_CALL_MAX_BYTES,
        FILE_MAX_BYTES,
        FILE_NAME_MAX_BYTES,
        FUNCTIONS_PER_NAMESPACE,
        INVOKE_BODY_LARGEST_BYTES,
        INVOKE_BODY_MAX_BYTES,
        ISSUERS_PER_NAMESPACE,
        KEYS_PER_NAMESPACE,
        KEY_LINEAGE_MAX,
        LISTED_MAX,
        LOG_LINES_MAX,
        LOG_LINE_MAX_BYTES,
        LOG_TOTAL_MAX_BYTES,
        MEMBERS_MAX,
        MEMORY_DEFAULT_MB,
        MEMORY_MAX_MB,
        MESSAGES_PER_INVOCATION,
        MESSAGE_MAX_BYTES,
        NAMESPACES_MAX,
        OBJECTS_LISTED,
        OBJECT_KEY_MAX_BYTES,
        OBJECT_UPLOAD_DAYS,
        OPERATORS_MAX,
        OUTPUT_MAX_BYTES,
        PATTERN_MAX_CHARS,
        PINS_PER_NAMESPACE,
        PUSH_DEVICES_PER_USER,
        QUEUE_BATCH_MAX,
        QUEUE_CONSUMERS_MAX,
        RUN_RESULTS_MAX_BYTES,
        RUN_SIGNALS_MAX,
        RUN_STEPS_MAX,
        SECRETS_PER_NAMESPACE,
        SECRET_VALUE_MAX_BYTES,
        SQL_BODY_MAX_BYTES,
        SQL_INDEX_MAX_SECS,
        SQL_INDEX_STEPS_MAX,
        SQL_INTERACTIVE_MAX_BYTES,
        SQL_INTERACTIVE_MAX_SECS,
        SQL_LOCK_HOLD_MAX_MILLIS,
        SQL_LOCK_IDLE_MAX_MILLIS,
        SQL_PARAMETERS_MAX,
        SQL_READ_MAX_SECS,
        SQL_REQUEST_MAX_BYTES,
        SQL_RESULT_MAX_BYTES,
        SQL_ROWS_ALONE_MAX,
        SQL_ROWS_MAX,
        SQL_STATEMENT_MAX_BYTES,
        SQL_STEPS_MAX,
        SQL_TRANSACTION_OPS_MAX,
        SQL_TRANSACTION_RESULT_MAX_BYTES,
        SQL_VALUE_MAX_BYTES,
        SQL_WRITE_MAX_SECS,
        STEP_RESULT_MAX_BYTES,
        STREAMED_BODY_MAX_BYTES,
        TIMEOUT_DEFAULT_SECS,
        TIMEOUT_MAX_SECS,
        TOPIC_MAX_BYTES,
        TRIGGERS_PER_NAMESPACE,
        TRIGGER_DEPTH_MAX,
        VERSIONS_KEPT,
        WASM_MAX_BYTES,
        WORKERS_MAX,
        WORKFLOW_VALUE_MAX_BYTES,
    ];
    let (_, value) = constants.into_iter().find(|(known, _)| *known == name)?;
    Some(value)
}

struct Figure {
    number: u64,
    unit: Option<&'static str>,
}

impl Figure {
    fn of(name: &str) -> Self {
        match constant(name) {
            Some(bytes) if name.ends_with("_BYTES") => Self::size(bytes),
            Some(number) => Self { number, unit: None },
            None => Self::default_of_setting(name),
        }
    }

    /// Uses the largest unit that gives a whole number.
    fn size(bytes: u64) -> Self {
        let units = [(1 << 30, "GiB"), (1 << 20, "MiB"), (1 << 10, "KiB")];
        let (factor, unit) = units
            .into_iter()
            .find(|(factor, _)| bytes.is_multiple_of(*factor))
            .unwrap_or((1, "bytes"));
        Self {
            number: bytes / factor,
            unit: Some(unit),
        }
    }

    fn default_of_setting(name: &str) -> Self {
        let default = Setting::find(name)
            .and_then(|setting| setting.default_for(Mode::Node))
            .unwrap_or_else(|| panic!("{PAGE}: {name} is no listed constant or setting"));
        let digits = default.trim_end_matches(char::is_alphabetic);
        let unit = &default[digits.len()..];
        Self {
            number: digits.parse().expect(name),
            unit: (!unit.is_empty()).then_some(unit),
        }
    }

    /// Replaces the figure with which `text` starts.
    fn replace_in(&self, text: &str) -> String {
        let number = with_separators(self.number);
        let rest = after_number(text);
        let Some(unit) = self.unit else {
            return format!("{number}{rest}");
        };
        let rest = rest.trim_start().trim_start_matches(char::is_alphabetic);
        format!("{number} {unit}{rest}")
    }
}

fn with_separators(number: u64) -> String {
    if number < 1_000 {
        return number.to_string();
    }
    format!("{},{:03}", with_separators(number / 1_000), number % 1_000)
}

/// Skips a number with its separators, but not a comma that follows it.
fn after_number(text: &str) -> &str {
    let rest = text.trim_start_matches(|c: char| c.is_ascii_digit() || c == ',');
    let number = text[..text.len() - rest.len()].trim_end_matches(',');
    &text[number.len()..]
}

fn regenerate(page: &str) -> String {
    let mut parts = page.split("<!--");
    let mut current = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (name, text) = part.split_once("-->").expect("the end of a comment");
        let text = Figure::of(name).replace_in(text);
        current += &format!("<!--{name}-->{text}");
    }
    current
}

#[test]
fn a_stale_figure_is_replaced_and_its_sentence_is_kept() {
    let count = Figure {
        number: 20_000,
        unit: None,
    };
    assert_eq!(count.replace_in("1,000, or more"), "20,000, or more");
    let size = Figure::size(2 << 20);
    assert_eq!(size.replace_in("900 KiB each"), "2 MiB each");
}

#[test]
fn limits_page_is_current() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(PAGE);
    let stored = std::fs::read_to_string(&path).unwrap();
    assert!(stored.contains("<!--"), "{PAGE} has no generated figures");
    let current = regenerate(&stored);
    if stored != current {
        std::fs::write(&path, current).unwrap();
        panic!("{PAGE} was out of date. It has been regenerated: review and commit it.");
    }
}
