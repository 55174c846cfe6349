//! `orama audit`: lists and follows the audit log.

use std::time::Duration;

use clap::Args;
use orama_proto::audit::{AuditEvent, AuditPage, PAGE_DEFAULT, PAGE_MAX};

use super::App;
use super::client::Client;
use super::csv_cell::csv_cell;
use super::error::{CliError, Exit, Result};
use super::output::{Output, printable, short_time};
use super::table::Table;

/// The pause between two requests of `--follow`.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const CSV_HEADER: &str = "created_at,namespace,actor,actor_label,action,resource,result,error,ip,user_agent,\
    request_id,metadata,id";

/// `orama audit`
#[derive(Debug, Args)]
pub struct AuditArgs {
    /// Read with the admin token: all namespaces and the cluster, or the one given by --namespace
    #[arg(long)]
    pub all: bool,
    /// Only this action, such as secret.delete, or its part before the dot
    #[arg(long)]
    action: Option<String>,
    /// Only this actor: the id or label of an API key, operator:NAME, or `operator` for all operators
    #[arg(long, value_name = "ACTOR")]
    principal: Option<String>,
    /// Only this resource, such as the name of a function or secret
    #[arg(long, value_name = "NAME")]
    resource: Option<String>,
    /// Only this result
    #[arg(long, value_parser = ["success", "failure"])]
    result: Option<String>,
    /// Only this request
    #[arg(long, value_name = "ID")]
    request_id: Option<String>,
    /// Only records since this time: 12h (ago), 2026-01-31 or 2026-01-31T18:00:00Z
    #[arg(long, value_name = "TIME")]
    since: Option<String>,
    /// Only records before this time
    #[arg(long, value_name = "TIME", conflicts_with = "follow")]
    until: Option<String>,
    /// Show at most the N most recent records
    #[arg(long, default_value_t = PAGE_DEFAULT, value_name = "N")]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    limit: u32,
    /// Keep printing new records until interrupted; with --json, one object per line
    #[arg(long, short)]
    follow: bool,
    /// Print CSV
    #[arg(long)]
    csv: bool,
}

struct Reader {
    client: Client,
    filters: Vec<(&'static str, String)>,
    /// Whether an operator sees only their API key's namespace without having asked for that. Prints a hint.
    is_narrowed: bool,
}

impl Reader {
    fn new(app: &App, args: &AuditArgs) -> Result<Self> {
        let target = app.target()?;
        let token = if args.all {
            target.require_admin()?
        } else {
            target
                .require_credential()
                .or_else(|missing| target.require_admin().map_err(|_| missing))?
        };
        let filters = [
            ("namespace", &app.global.namespace),
            ("action", &args.action),
            ("principal", &args.principal),
            ("resource", &args.resource),
            ("result", &args.result),
            ("request_id", &args.request_id),
            ("since", &args.since),
            ("until", &args.until),
        ];
        let if_set = |(name, value): (_, &Option<String>)| Some((name, value.clone()?));
        Ok(Self {
            is_narrowed: !args.all
                && target.named_namespace().is_none()
                && target.credential().is_some()
                && target.require_admin().is_ok(),
            client: target.client(Some(token))?,
            filters: filters.into_iter().filter_map(if_set).collect(),
        })
    }

    async fn page(&self, limit: u32, cursor: Option<(&str, u64)>) -> Result<AuditPage> {
        let mut query: Vec<(&str, String)> = self.filters.clone();
        query.push(("limit", limit.min(PAGE_MAX).to_string()));
        query.extend(cursor.map(|(name, sequence)| (name, sequence.to_string())));
        let query: Vec<_> = query.iter().map(|(name, text)| (*name, &**text)).collect();
        self.client.get(&["audit"], &query).await?.parse()
    }

    /// Fetches the newest `limit` records, across several pages if necessary.
    async fn newest(&self, limit: u32) -> Result<AuditPage> {
        let mut merged = self.page(limit, None).await?;
        while let Some(next) = merged.next
            && let remaining @ 1.. = limit.saturating_sub(merged.count as u32)
        {
            let older = self.page(remaining, Some(("before", next))).await?;
            merged.events.extend(older.events);
            merged.count = merged.events.len();
            merged.next = older.next;
        }
        Ok(merged)
    }
}

pub async fn run(app: &mut App, args: AuditArgs) -> Result<()> {
    if args.csv && app.out.json() {
        return Err(CliError::Usage("use either --csv or --json".into()));
    }
    let reader = Reader::new(app, &args)?;
    let mut page = reader.newest(args.limit).await?;
    if reader.is_narrowed {
        app.out.progress(format_args!(
            "Showing only namespace {:?}, that of your API key; --all shows all namespaces and the cluster.",
            page.namespace
        ));
    }
    if app.out.json() && !args.follow {
        return app.out.value(&serde_json::json!(page));
    }
    page.events.reverse();
    print(&mut app.out, &page.events, args.csv, true)?;
    if args.follow {
        let after = page.events.last().map_or(0, |last| last.sequence);
        return follow(&mut app.out, &reader, after, args.csv).await;
    }
    if page.next.is_some() {
        app.out
            .progress("There are older records: raise --limit, or use --until.");
    }
    Ok(())
}

async fn follow(out: &mut Output, reader: &Reader, mut after: u64, csv: bool) -> Result<()> {
    let mut is_connected = true;
    loop {
        match reader.page(PAGE_MAX, Some(("after", after))).await {
            Ok(page) => {
                is_connected = true;
                after = page.events.last().map_or(after, |last| last.sequence);
                print(out, &page.events, csv, false)?;
                if page.next.is_some() {
                    continue;
                }
            }
            Err(error) if error.exit() == Some(Exit::Unavailable) => {
                if std::mem::take(&mut is_connected) {
                    out.warn(format_args!("{error}; trying again"));
                }
            }
            Err(error) => return Err(error),
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn print(out: &mut Output, events: &[AuditEvent], csv: bool, header: bool) -> Result<()> {
    if out.json() {
        let mut events = events.iter();
        return events.try_for_each(|event| out.value(&serde_json::json!(event)));
    }
    let lines = if csv {
        let rows = events.iter().map(|event| csv_row(event, out.is_terminal()));
        std::iter::once(CSV_HEADER.to_owned()).chain(rows).collect()
    } else {
        table(events).render()
    };
    let mut lines = lines.into_iter().skip(usize::from(!header));
    lines.try_for_each(|line| out.line(line))
}

fn csv_row(event: &AuditEvent, is_terminal: bool) -> String {
    let cells = [
        &event.created_at.to_string(),
        &event.namespace,
        &event.actor,
        &event.actor_label,
        &event.action,
        &event.resource,
        &event.result,
        &event.error,
        &event.ip,
        &event.user_agent,
        &event.request_id,
        &event.metadata,
        &event.id,
    ]
    .map(|text| {
        if is_terminal {
            csv_cell(&printable(text)).into_owned()
        } else {
            csv_cell(text).into_owned()
        }
    });
    cells.join(",")
}

fn table(events: &[AuditEvent]) -> Table {
    let mut table = Table::new(&[
        "TIME",
        "NAMESPACE",
        "ACTOR",
        "ACTION",
        "RESOURCE",
        "RESULT",
        "IP",
        "DETAILS",
    ]);
    let text_or = |text: &str, otherwise: &str| match text {
        "" => otherwise.to_owned(),
        text => text.to_owned(),
    };
    for event in events {
        table.row([
            short_time(event.created_at),
            text_or(&event.namespace, "-"),
            match event.actor_label.as_str() {
                "" => event.actor.clone(),
                label => format!("{} ({label})", event.actor),
            },
            event.action.clone(),
            text_or(&event.resource, "-"),
            text_or(&event.error, &event.result),
            text_or(&event.ip, "-"),
            event.metadata.clone(),
        ]);
    }
    table
}
