//! `orama db slow`: the statements that take most of a database's time.

use orama_proto::api::database::StatementList;

use crate::App;
use crate::client::Client;
use crate::error::Result;
use crate::table::Table;

pub(super) async fn run(app: &mut App, client: &Client, limit: usize) -> Result<()> {
    let response = client.get(&["rqlite", "statements"], &[]).await?;
    app.out.response(&response, |out, list: StatementList| {
        let mut table = Table::new(&["RUNS", "TOTAL", "MEAN", "LONGEST", "SCANNED", "STATEMENT"]);
        let mut shown = list.statements.iter().take(limit);
        for statement in shown.clone() {
            table.row([
                statement.runs.to_string(),
                format!("{:.0} ms", statement.total_ms),
                format!("{:.2} ms", statement.mean_ms),
                format!("{:.1} ms", statement.longest_ms),
                match statement.scanned_rows {
                    0 => String::new(),
                    rows => rows.to_string(),
                },
                statement.sql.clone(),
            ]);
        }
        out.table(&table, "No statement has run since the nodes were started.")?;
        if shown.any(|statement| statement.scanned_rows > 0) {
            out.line(
                "\nSCANNED: rows that one run reads in a full scan because no index applies.",
            )?;
        }
        Ok(())
    })
}
