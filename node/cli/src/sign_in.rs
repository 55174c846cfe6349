//! `orama auth wallets …` and `orama auth issuers …`: how people sign in to a namespace.

use clap::Subcommand;
use orama_proto::api::people::{Issuer, IssuerList, WalletSettings};
use reqwest::Method;

use super::App;
use super::error::CliError;
use super::table::Table;

/// `orama auth wallets …`
#[derive(Debug, Subcommand)]
pub enum WalletsCommand {
    /// Let everybody who has a wallet sign in, and call the functions that are not internal
    On {
        /// Accept only messages for this host of your pages, such as shop.example; may be given several times
        #[arg(long = "domain", value_name = "HOST")]
        domains: Vec<String>,
    },
    /// Refuse new sign-ins and refreshes
    Off,
    /// Show whether it is on
    Status,
}

/// `orama auth issuers …`
#[derive(Debug, Subcommand)]
pub enum IssuersCommand {
    /// Accept the tokens of a service, or change the one of this name
    Add {
        /// Your name for it: its user 7 is NAME|7 to functions
        name: String,
        /// The `iss` of its tokens, such as https://accounts.google.com
        issuer: String,
        /// What the `aud` of its tokens must have
        #[arg(long)]
        audience: String,
        /// Where its keys are, if it does not say so by OpenID Connect
        #[arg(long, value_name = "URL")]
        keys: Option<String>,
    },
    /// List the issuers of the namespace
    #[command(visible_alias = "ls")]
    List,
    /// Accept its tokens no more
    #[command(visible_alias = "rm")]
    Remove {
        /// Its name
        name: String,
    },
}

/// # Errors
/// See [`CliError`].
pub async fn wallets(app: &mut App, command: WalletsCommand) -> Result<(), CliError> {
    let (client, path) = (app.client()?, ["auth", "wallets"]);
    let wanted = match command {
        WalletsCommand::On { domains } => Some(WalletSettings {
            enabled: true,
            domains,
        }),
        WalletsCommand::Off => Some(WalletSettings::default()),
        WalletsCommand::Status => None,
    };
    let answer = match wanted {
        Some(settings) => client.json(Method::PUT, &path, &settings).await?,
        None => client.get(&path, &[]).await?,
    };
    if app.out.json() {
        return app.out.raw(&answer.body);
    }
    let WalletSettings { enabled, domains } = answer.parse()?;
    let sites = match domains.is_empty() {
        true => "any site".to_owned(),
        false => domains.join(", "),
    };
    app.out.line(match enabled {
        true => format!("Everybody with a wallet may sign in on {sites}, and call the functions that are not internal."),
        false => "Nobody may sign in with a wallet.".to_owned(),
    })
}

/// # Errors
/// See [`CliError`].
pub async fn issuers(app: &mut App, command: IssuersCommand) -> Result<(), CliError> {
    let (client, path) = (app.client()?, ["auth", "issuers"]);
    let answer = match command {
        IssuersCommand::Add {
            name,
            issuer,
            audience,
            keys,
        } => {
            let issuer = Issuer {
                name,
                issuer,
                audience,
                jwks_uri: keys,
            };
            client.json(Method::PUT, &path, &issuer).await?
        }
        IssuersCommand::List => client.get(&path, &[]).await?,
        IssuersCommand::Remove { name } => client.delete(&["auth", "issuers", &name]).await?,
    };
    if app.out.json() {
        return app.out.raw(&answer.body);
    }
    let mut table = Table::new(&["NAME", "ISSUER", "AUDIENCE", "KEYS"]);
    for one in answer.parse::<IssuerList>()?.issuers {
        table.row([
            one.name,
            one.issuer,
            one.audience,
            one.jwks_uri.unwrap_or_default(),
        ]);
    }
    app.out.table(&table, "No other issuers.")
}
