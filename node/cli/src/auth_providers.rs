//! `orama auth wallets …` and `orama auth issuers …`: end-user authentication with wallets and OIDC providers.

use clap::Subcommand;
use orama_proto::api::auth::{Issuer, IssuerList, SetWalletsRequest, WalletSettings};
use reqwest::Method;

use super::App;
use super::error::Result;
use super::output::Output;
use super::table::Table;

/// `orama auth wallets …`
#[derive(Debug, Subcommand)]
pub enum WalletsCommand {
    /// Enable wallet sign-in: anyone with a wallet can sign in and invoke all non-internal functions
    On {
        /// Accept only sign-in messages for this host, such as shop.example; may be repeated, and replaces the earlier list
        #[arg(long = "domain", value_name = "HOST")]
        domains: Vec<String>,
        /// Accept sign-ins that any site asks for, and signatures of the bare nonce, as Orama Network's first client sends
        #[arg(long, conflicts_with = "domains")]
        any_site: bool,
    },
    /// Disable wallet sign-in and token refresh
    Off,
    /// Show whether wallet sign-in is enabled
    Status,
}

/// `orama auth issuers …`
#[derive(Debug, Subcommand)]
pub enum IssuersCommand {
    /// Add an OIDC provider, or update the provider with this name
    Add {
        /// A name for the provider; functions see its user 7 as NAME|7
        name: String,
        /// The issuer (`iss` claim) of its tokens, such as https://accounts.google.com
        issuer: String,
        /// The value that the audience claim of its tokens must contain
        #[arg(long)]
        audience: String,
        /// The claim to compare with --audience: azp for Keycloak and Clerk, client_id for Cognito [default: aud]
        #[arg(long, value_name = "CLAIM")]
        audience_claim: Option<String>,
        /// The JWKS URL, if the provider does not support OIDC discovery
        #[arg(long, value_name = "URL")]
        jwks_url: Option<String>,
    },
    /// List the OIDC providers of the namespace
    #[command(visible_alias = "ls")]
    List,
    /// Remove an OIDC provider: reject its tokens, and close its users' WebSockets
    #[command(visible_alias = "rm")]
    Remove {
        /// The provider's name
        name: String,
    },
}

pub async fn wallets(app: &mut App, command: WalletsCommand) -> Result<()> {
    let client = app.client()?;
    let path = ["auth", "wallets"];
    let put = async |settings: SetWalletsRequest| client.json(Method::PUT, &path, &settings).await;
    let response = match command {
        WalletsCommand::On { domains, any_site } => {
            let enabled = true;
            put(SetWalletsRequest {
                enabled,
                domains,
                any_site,
            })
            .await?
        }
        WalletsCommand::Off => put(SetWalletsRequest::default()).await?,
        WalletsCommand::Status => client.get(&path, &[]).await?,
    };
    app.out.response(&response, print_wallet_settings)
}

fn print_wallet_settings(out: &mut Output, settings: WalletSettings) -> Result<()> {
    let sites = if settings.domains.is_empty() {
        "any site".to_owned()
    } else {
        settings.domains.join(", ")
    };
    out.line(if settings.enabled {
        format!(
            "Anyone with a wallet can sign in on {sites} and invoke all non-internal functions."
        )
    } else {
        "Wallet sign-in is disabled.".to_owned()
    })
}

pub async fn issuers(app: &mut App, command: IssuersCommand) -> Result<()> {
    let client = app.client()?;
    let path = ["auth", "issuers"];
    let response = match command {
        IssuersCommand::Add {
            name,
            issuer,
            audience,
            audience_claim,
            jwks_url,
        } => {
            let issuer = Issuer {
                name,
                issuer,
                audience,
                audience_claim,
                jwks_uri: jwks_url,
            };
            client.json(Method::PUT, &path, &issuer).await?
        }
        IssuersCommand::List => client.get(&path, &[]).await?,
        IssuersCommand::Remove { name } => client.delete(&["auth", "issuers", &name]).await?,
    };
    app.out.response(&response, |out, list: IssuerList| {
        let mut table = Table::new(&["NAME", "ISSUER", "AUDIENCE", "KEYS"]);
        for provider in list.issuers {
            let audience = match provider.audience_claim {
                Some(claim) => format!("{} ({claim})", provider.audience),
                None => provider.audience,
            };
            let keys = provider.jwks_uri.unwrap_or_default();
            table.row([provider.name, provider.issuer, audience, keys]);
        }
        out.table(&table, "No OIDC providers.")
    })
}
