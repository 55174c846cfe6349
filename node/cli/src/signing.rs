//! Commands for signing keys and what they signed: `orama key rotate-signing`, `orama key signing-status`,
//! `orama auth revoke-tokens` and `orama storage revoke-urls`.

use clap::Args;
use orama_proto::api::signing::{
    RotateSigningRequest, SigningKeyInfo, SigningKeyList, SigningRotation,
};
use orama_proto::credentials::Signed;

use super::App;
use super::admin::{admin_client, print_confirmation};
use super::error::{CliError, Result};
use super::output::short_time;
use super::prompt;
use super::storage::whole_seconds;
use super::table::Table;

#[derive(Debug, Args)]
pub struct RotateArgs {
    /// The key to rotate: tokens or urls [default: both]
    #[arg(value_parser = kind)]
    kind: Option<Signed>,
    /// How long the replaced key still verifies, such as 24h or 365d; earlier keys keep their time [default: 30d]
    #[arg(long, value_name = "TIME", value_parser = whole_seconds)]
    retire_after: Option<u64>,
    /// Retire all earlier keys at once, after a leak: what they signed is rejected, and its WebSockets close
    #[arg(long, conflicts_with = "retire_after")]
    retire_now: bool,
}

fn kind(text: &str) -> Result<Signed, &'static str> {
    match text {
        "tokens" => Ok(Signed::Tokens),
        "urls" => Ok(Signed::Urls),
        _ => Err("expected tokens or urls"),
    }
}

pub(super) async fn rotate(app: &mut App, args: RotateArgs) -> Result<()> {
    let (_, client) = admin_client(app)?;
    let request = RotateSigningRequest {
        kind: args.kind,
        retire_after: args.retire_now.then_some(0).or(args.retire_after),
    };
    let path = ["admin", "signing-keys", "rotate"];
    let response = client.post(&path, &request).await.map_err(explain_404)?;
    app.out
        .response(&response, |out, rotation: SigningRotation| {
            out.line(rotation.message)?;
            out.table(&table(&rotation.keys), "No signing keys.")
        })
}

pub(super) async fn status(app: &mut App) -> Result<()> {
    let (_, client) = admin_client(app)?;
    let response = client.get(&["admin", "signing-keys"], &[]).await;
    let response = response.map_err(explain_404)?;
    app.out.response(&response, |out, list: SigningKeyList| {
        out.table(&table(&list.keys), "No signing keys.")
    })
}

fn table(keys: &[SigningKeyInfo]) -> Table {
    let mut table = Table::new(&["KIND", "ID", "CREATED", "STATE"]);
    for key in keys {
        table.row([
            key.kind.to_string(),
            key.id.clone(),
            key.created_at
                .map_or_else(|| "with the cluster".to_owned(), short_time),
            match key.retires_at {
                Some(at) => format!("verifies until {}", short_time(at)),
                None => "active".to_owned(),
            },
        ]);
    }
    table
}

pub(super) async fn revoke_tokens(app: &mut App, force: bool) -> Result<()> {
    revoke(app, force, "revoke-tokens", "tokens and wallet sessions").await
}

pub(super) async fn revoke_urls(app: &mut App, force: bool) -> Result<()> {
    revoke(app, force, "revoke-urls", "signed URLs").await
}

async fn revoke(app: &mut App, force: bool, route: &str, what: &str) -> Result<()> {
    let client = app.client()?;
    let location = app.target()?.location();
    let question = format!("Revoke all {what} of {location}? This cannot be undone.");
    prompt::confirm(app, force, &question).await?;
    let response = client.post(&["auth", route], &serde_json::json!({})).await;
    let response = response.map_err(explain_404)?;
    print_confirmation(app, &response, format!("All {what} revoked."))
}

fn explain_404(error: CliError) -> CliError {
    if matches!(&error, CliError::Api(failure) if failure.status == 404) {
        error.and("this command needs release 0.3.1 or later on every node")
    } else {
        error
    }
}
