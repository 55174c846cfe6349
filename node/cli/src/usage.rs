//! `orama namespace usage`: the disk usage of namespaces now, or their usage in a month.

use bytesize::ByteSize;
use clap::Args;
use orama_proto::api::UsageList;
use orama_proto::api::usage::{Month, UsagePeriod, UsageReport, UsageRow};
use orama_proto::{Namespace, Timestamp};

use super::App;
use super::admin::{Viewer, admin_client, namespace_argument};
use super::csv_cell::csv_cell;
use super::error::{CliError, Result};
use super::output::short_time;
use super::table::Table;

const CSV_HEAD: &str = "namespace,created_at,start,requests,invocations,failed_invocations,cpu_micros,\
    memory_mib_millis,sql_micros,messages,bytes_in,bytes_out,database_bytes,file_bytes,module_bytes,\
    storage_byte_hours\r\n";

/// `orama namespace usage …`
#[derive(Debug, Args)]
pub struct UsageArgs {
    /// Only this namespace; the same as --namespace
    name: Option<String>,
    /// Report the usage in this month, in UTC [default with --by or --csv: the current month]
    #[arg(long, value_name = "YYYY-MM")]
    month: Option<Month>,
    /// Print a row per month, day or hour [default: month]
    #[arg(long, value_name = "PERIOD")]
    by: Option<UsagePeriod>,
    /// Print the report as CSV, with exact numbers
    #[arg(long, conflicts_with = "json")]
    csv: bool,
}

pub async fn run(app: &mut App, args: UsageArgs) -> Result<()> {
    let name = namespace_argument(app, args.name.as_deref())?;
    if args.month.is_none() && args.by.is_none() && !args.csv {
        return disk_usage(app, name.as_ref()).await;
    }
    let month = args
        .month
        .unwrap_or_else(|| Month::containing(Timestamp::now()));
    let report = fetch(app, name.as_ref(), month, args.by.unwrap_or_default()).await?;
    if !report.silent.is_empty() {
        let silent = report.silent.join(", ");
        app.out.warn(format_args!(
            "the report omits the latest usage on {silent}, which did not write it in time"
        ));
    }
    if app.out.json() {
        return app.out.value(&serde_json::json!(report));
    }
    if args.csv {
        let lines: String = report.rows.iter().map(csv_line).collect();
        return app.out.raw(format!("{CSV_HEAD}{lines}").as_bytes());
    }
    app.out
        .table(&table(&report), &format!("No usage in {month}."))
}

/// Fetches all pages, with the admin token if there is one and otherwise with the API key.
async fn fetch(
    app: &mut App,
    name: Option<&Namespace>,
    month: Month,
    by: UsagePeriod,
) -> Result<UsageReport> {
    let month = month.to_string();
    let mut query = vec![("by", by.as_str())];
    let client = match Viewer::resolve(app, name)? {
        Viewer::Operator(client) => client,
        Viewer::Tenant(client) => return client.get(&["usage", &month], &query).await?.parse(),
    };
    let path = ["admin", "usage", &month];
    query.extend(name.map(|name| ("namespace", name.as_str())));
    let mut report: UsageReport = client.get(&path, &query).await?.parse()?;
    while let Some(after) = report.next.take() {
        let query = [("by", by.as_str()), ("after", &after)];
        let page: UsageReport = client.get(&path, &query).await?.parse()?;
        report.rows.extend(page.rows);
        report.next = page.next;
    }
    Ok(report)
}

fn csv_line(row: &UsageRow) -> String {
    let counts = &row.counts;
    let numbers = [
        counts.requests,
        counts.invocations,
        counts.failed_invocations,
        counts.cpu_micros,
        counts.memory_mib_millis,
        counts.sql_micros,
        counts.messages,
        counts.bytes_in,
        counts.bytes_out,
        row.database_bytes,
        row.file_bytes,
        row.module_bytes,
        row.storage_byte_hours,
    ]
    .map(|number| number.to_string())
    .join(",");
    let name = csv_cell(&row.namespace);
    format!("{name},{},{},{numbers}\r\n", row.created_at, row.start)
}

fn table(report: &UsageReport) -> Table {
    let (period, example) = match report.by {
        UsagePeriod::Month => ("MONTH", "2026-12"),
        UsagePeriod::Day => ("DAY", "2026-12-01"),
        UsagePeriod::Hour => ("HOUR", "2026-12-01T00:00"),
    };
    let mut table = Table::new(&[
        "NAMESPACE",
        period,
        "REQUESTS",
        "INVOCATIONS",
        "FAILED",
        "CPU",
        "MEMORY",
        "SQL",
        "MESSAGES",
        "IN",
        "OUT",
        "STORAGE",
    ]);
    let seconds = |micros: u64| format!("{:.1} s", micros as f64 / 1e6);
    for row in &report.rows {
        let counts = &row.counts;
        table.row([
            row.namespace.clone(),
            short_time(row.start).chars().take(example.len()).collect(),
            counts.requests.to_string(),
            counts.invocations.to_string(),
            counts.failed_invocations.to_string(),
            seconds(counts.cpu_micros),
            format!("{:.1} GiB-s", counts.memory_mib_millis as f64 / 1024e3),
            seconds(counts.sql_micros),
            counts.messages.to_string(),
            ByteSize(counts.bytes_in).to_string(),
            ByteSize(counts.bytes_out).to_string(),
            ByteSize(row.database_bytes + row.file_bytes + row.module_bytes).to_string(),
        ]);
    }
    table
}

async fn disk_usage(app: &mut App, name: Option<&Namespace>) -> Result<()> {
    let (_, client) = admin_client(app)?;
    let response = client.get(&["admin", "usage"], &[]).await?;
    if app.out.json() && name.is_none() {
        return app.out.raw(&response.body);
    }
    let mut list: UsageList = response.parse()?;
    if let Some(name) = name.map(Namespace::as_str) {
        list.namespaces.retain(|namespace| namespace.name == name);
        list.count = list.namespaces.len();
        if list.count == 0 {
            return Err(CliError::NotFound(format!("Namespace not found: {name:?}")));
        }
    }
    if app.out.json() {
        return app.out.value(&serde_json::json!(list));
    }
    let mut table = Table::new(&["NAME", "TOTAL", "DATABASE", "FILES", "MODULES", "RECORDS"]);
    for namespace in &list.namespaces {
        table.row([
            namespace.name.clone(),
            ByteSize(namespace.total()).to_string(),
            ByteSize(namespace.database_bytes).to_string(),
            ByteSize(namespace.file_bytes).to_string(),
            ByteSize(namespace.module_bytes).to_string(),
            ByteSize(namespace.record_bytes).to_string(),
        ]);
    }
    if !list.silent.is_empty() {
        let silent = list.silent.join(", ");
        app.out.warn(format_args!(
            "the totals omit the invocation logs on {silent}, which did not respond"
        ));
    }
    app.out.table(&table, "No namespaces.")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::harness::run_mocked;

    #[tokio::test]
    async fn all_pages_are_printed() {
        let page = |namespace: &str, next: Option<&str>| {
            let row = UsageRow {
                namespace: namespace.to_owned(),
                ..UsageRow::default()
            };
            let page = serde_json::json!({
                "month": "2026-12", "by": "day", "rows": [row], "next": next, "silent": ["n2"],
            });
            page.to_string()
        };
        let first = page("blog", Some("blog"));
        let second = page("shop", None);
        let words = ["namespace", "usage", "--month=2026-12", "--by=day", "--csv"];
        let outcome = run_mocked(&words, vec![(200, &first), (200, &second)]).await;
        let names: Vec<_> = outcome
            .out
            .lines()
            .filter_map(|line| line.split(',').next())
            .collect();
        assert_eq!(names, ["namespace", "blog", "shop"]);
        assert!(
            outcome.requests[1].contains("/2026-12?by=day&after=blog"),
            "{:?}",
            outcome.requests
        );
        assert!(outcome.err.contains("n2"), "{}", outcome.err);
    }
}
