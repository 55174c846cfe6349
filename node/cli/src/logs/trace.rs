//! `orama trace`: prints the invocations that a request caused, as a tree.

use std::collections::HashMap;

use clap::Args;
use orama_proto::RequestId;
use orama_proto::invocation::{InvocationRecord, Trigger};

use super::show::{format_timestamp, http_fields, lines};
use super::{
    Parameters, Records, SearchArgs, collect, incomplete_search_warning, warn_of_silent_nodes,
};
use crate::App;
use crate::client::Client;
use crate::error::Result;
use crate::output::printable;

/// The limit on the invocations printed per trace.
const INVOCATIONS_PER_TRACE_MAX: usize = 5_000;
/// The limit on the traces printed per search.
const TRACES_MAX: usize = 10;

/// `orama trace`
#[derive(Debug, Args)]
pub struct TraceArgs {
    /// A request id, an event id or a `traceparent` value
    #[arg(required_unless_present_any = ["text", "request_id", "status", "function", "slower_than", "node", "user"])]
    id: Option<String>,
    /// Without an id: show the 10 most recent traces with an invocation that matches these filters
    #[command(flatten)]
    search: SearchArgs,
}

pub async fn run(app: &mut App, args: TraceArgs) -> Result<()> {
    let client = app.client()?;
    let ids = match args.id {
        Some(id) => vec![id],
        None => newest(app, &client, args.search.parameters()).await?,
    };
    for id in &ids {
        let parameters = vec![("trace", id.clone())];
        let page = collect(&client, parameters, INVOCATIONS_PER_TRACE_MAX).await?;
        if app.out.json() {
            app.out.value(&serde_json::json!(page))?;
            continue;
        }
        warn_of_silent_nodes(&mut app.out, &page.silent);
        if let Some(text) = incomplete_search_warning(&page) {
            app.out.warn(text);
        }
        if page.invocations.is_empty() {
            let id = printable(id);
            app.out.line(format!("No invocations found for {id:?}."))?;
            continue;
        }
        let tree = Tree::new(page.invocations);
        if let Some(first) = tree.records.first() {
            app.out.line(printable(first.request_id.as_str()))?;
        }
        for line in tree.draw() {
            app.out.line(line)?;
        }
    }
    Ok(())
}

/// The ids of the newest traces that a search finds.
async fn newest(app: &mut App, client: &Client, parameters: Parameters) -> Result<Vec<String>> {
    let page = collect(client, parameters, 500).await?;
    let mut ids: Vec<&RequestId> = Vec::new();
    for record in &page.invocations {
        if !ids.iter().any(|id| id.trace() == record.request_id.trace()) {
            ids.push(&record.request_id);
        }
    }
    if ids.len() > TRACES_MAX {
        app.out.warn(format_args!(
            "{} traces were found; these are the newest {TRACES_MAX}",
            ids.len()
        ));
        ids.truncate(TRACES_MAX);
    }
    if let Some(text) = incomplete_search_warning(&page) {
        app.out.warn(text);
    }
    if ids.is_empty() && !app.out.json() {
        app.out.line("No invocations found.")?;
    }
    Ok(ids.into_iter().map(RequestId::to_string).collect())
}

/// The invocations of a trace.
struct Tree {
    /// The invocations, sorted by start time.
    records: Records,
    /// For each record, the indexes of the invocations that it caused.
    children: Vec<Vec<usize>>,
    /// The records whose cause is not an invocation, or is no longer stored.
    roots: Vec<usize>,
}

impl Tree {
    fn new(mut records: Records) -> Self {
        records.sort_by_key(|record| (record.started_at, std::cmp::Reverse(record.completed_at)));
        let mut by_fingerprint: HashMap<u32, Vec<usize>> = HashMap::new();
        let mut requests: HashMap<&str, Vec<usize>> = HashMap::new();
        for (index, record) in records.iter().enumerate() {
            let fingerprint = record.request_id.fingerprint(Some(&record.function));
            by_fingerprint.entry(fingerprint).or_default().push(index);
            let request = record.request_id.as_str();
            requests.entry(request).or_default().push(index);
        }
        let mut children = vec![Vec::new(); records.len()];
        let mut roots = Vec::new();
        for (index, record) in records.iter().enumerate() {
            let latest_earlier_attempt = |list: &Vec<usize>| {
                // Pick the last attempt that started earlier. Fall back to the first, because node clocks may differ.
                let earlier = list.iter().rev().find(|cause| **cause < index);
                earlier
                    .or(list.first())
                    .copied()
                    .filter(|cause| *cause != index)
            };
            let caller = requests
                .get(record.request_id.as_str())
                .and_then(|list| caller(&records, list, index));
            let cause = record
                .request_id
                .cause_fingerprint()
                .and_then(|fingerprint| by_fingerprint.get(&fingerprint));
            let cause = caller.or_else(|| cause.and_then(latest_earlier_attempt));
            let list = cause.and_then(|cause| children.get_mut(cause));
            list.unwrap_or(&mut roots).push(index);
        }
        Self {
            children,
            roots,
            records,
        }
    }

    fn draw(&self) -> Vec<String> {
        let mut output = Vec::new();
        self.draw_below(&self.roots, "", &mut output);
        output
    }

    fn draw_below(&self, siblings: &[usize], indent: &str, output: &mut Vec<String>) {
        for (nth, index) in siblings.iter().enumerate() {
            let (Some(record), Some(children)) =
                (self.records.get(*index), self.children.get(*index))
            else {
                continue;
            };
            let (branch, trunk) = if nth + 1 == siblings.len() {
                ("└─", "   ")
            } else {
                ("├─", "│  ")
            };
            output.push(format!("{indent}{branch} {}", title(record)));
            let indent = format!("{indent}{trunk}");
            let bar = if children.is_empty() { " " } else { "│" };
            for line in lines(record).iter().flat_map(|line| line.split('\n')) {
                output.push(format!("{indent}{bar}   {line}"));
            }
            self.draw_below(children, &indent, output);
        }
    }
}

/// Finds the synchronous caller: the innermost invocation of the same request that ran for the whole call.
fn caller(records: &Records, same_request: &[usize], index: usize) -> Option<usize> {
    let record = records.get(index)?;
    if record.trigger_type != Trigger::Function {
        return None;
    }
    let is_caller = |other: &&usize| {
        let earlier = records.get(**other).filter(|_| **other < index);
        earlier.is_some_and(|other| other.completed_at >= record.completed_at)
    };
    same_request.iter().rev().find(is_caller).copied()
}

fn title(record: &InvocationRecord) -> String {
    let attempt = match record.attempt {
        0 | 1 => String::new(),
        n => format!(", attempt {n}"),
    };
    format!(
        "{}  {}  {} ms  {}  [{}] version {}{attempt}{}",
        record.function,
        record.status.as_str(),
        record.duration_ms,
        record.trigger_type.as_str(),
        format_timestamp(record.started_at),
        record.version,
        http_fields(record),
    )
}

#[cfg(test)]
mod tests {
    use orama_proto::http::HttpSummary;
    use orama_proto::invocation::InvocationStatus;
    use orama_proto::{FunctionName, Namespace, Timestamp};

    use super::*;

    fn invocation(
        id: &RequestId,
        function: &str,
        trigger: Trigger,
        ms: (u64, u64),
    ) -> InvocationRecord {
        InvocationRecord {
            id: uuid::Uuid::now_v7().to_string(),
            request_id: id.clone(),
            namespace: Namespace::parse("ns").unwrap(),
            function: FunctionName::parse(function).unwrap(),
            version: 1,
            attempt: 1,
            trigger_type: trigger,
            caller_wallet: String::new(),
            input_size: 0,
            output_size: 0,
            started_at: Timestamp(ms.0 * 1_000),
            completed_at: Timestamp(ms.1 * 1_000),
            duration_ms: ms.1 - ms.0,
            status: InvocationStatus::Success,
            error_message: String::new(),
            memory_used_mb: 0,
            wasm_logs: vec![],
            dropped_log_lines: 0,
            key_id: None,
            timing: None,
            node: None,
            socket_event: None,
            http: None,
        }
    }

    #[test]
    fn invocations_are_nested_under_their_cause() {
        let name = |name| FunctionName::parse(name).unwrap();
        let request = RequestId::random();
        let placed = request.cause(Some(&name("order")));
        let sent = placed.cause(Some(&name("mailer")));
        let later = placed.cause(Some(&name("stock")));
        let mut failed = invocation(&placed, "mailer", Trigger::Pubsub, (30, 40));
        failed.error_message = "no route\nto host".into();
        let records = vec![
            invocation(&sent, "audit", Trigger::Pubsub, (60, 61)),
            invocation(&later, "refill", Trigger::Function, (35, 90)),
            invocation(&placed, "stock", Trigger::Pubsub, (31, 33)),
            invocation(&placed, "mailer", Trigger::Pubsub, (50, 55)),
            failed,
            invocation(&request, "price", Trigger::Function, (3, 5)),
            invocation(&request, "tax", Trigger::Function, (4, 5)),
            invocation(&request, "order", Trigger::Http, (1, 20)),
        ];
        let output = Tree::new(records).draw();
        let shape = output.iter().map(|line| line.split("  [").next().unwrap());
        let expected = [
            "└─ order  success  19 ms  http",
            "   ├─ price  success  2 ms  function",
            "   │  └─ tax  success  1 ms  function",
            "   ├─ mailer  success  10 ms  pubsub",
            "   │      error: no route",
            "   │              to host",
            "   ├─ stock  success  2 ms  pubsub",
            "   │  └─ refill  success  55 ms  function",
            "   └─ mailer  success  5 ms  pubsub",
            "      └─ audit  success  1 ms  pubsub",
        ];
        assert_eq!(shape.collect::<Vec<_>>(), expected, "{output:#?}");
    }

    #[test]
    fn title_has_the_method_and_the_path() {
        let mut record = invocation(&RequestId::random(), "shop", Trigger::Object, (1, 2));
        assert!(title(&record).ends_with("version 1"));
        record.http = Some(HttpSummary::new("add", "Cart/7"));
        assert!(title(&record).ends_with("version 1 method=add path=Cart/7"));
    }

    #[test]
    fn invocations_without_a_stored_cause_are_roots() {
        let event = RequestId::random().cause(None);
        let records = vec![
            invocation(&event, "mailer", Trigger::Pubsub, (1, 2)),
            invocation(&event, "mailer", Trigger::Pubsub, (3, 4)),
        ];
        assert_eq!(Tree::new(records).draw().len(), 2);
    }
}
