//! `orama db scrub`: erases deleted rows from all files of the cluster.

use std::time::Duration;

use orama_proto::api::database::DatabaseScrubbed;

use crate::client::Client;
use crate::error::Result;
use crate::{App, prompt};

/// Longer than the gateway's own limit.
const TIMEOUT: Duration = Duration::from_secs(330);

pub(super) async fn run(app: &mut App, client: &Client, yes: bool) -> Result<()> {
    let location = app.target()?.location();
    let question = format!(
        "Erase the deleted rows and the history of the database of {location}? It can then no longer be restored to an \
         earlier time."
    );
    prompt::confirm_unless(app, yes, "--yes", &question).await?;
    let body = serde_json::json!({});
    let request = client.post_within(&["rqlite", "scrub"], &body, TIMEOUT);
    let response = request.await?;
    app.out.response(&response, |out, report: DatabaseScrubbed| {
        out.line(format!(
            "Scrubbed the database. The nodes erase its deleted rows from their files by {}.\nBackups and exports \
             still have them.",
            report.erased_by
        ))
    })
}
