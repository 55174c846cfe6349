//! `orama auth …`: a credential is stored only after the gateway accepted it.

use orama_proto::Scope;
use orama_proto::api::{CreateTokenRequest, TokenResponse, WhoAmI};
use orama_proto::credentials::OperatorScope;
use serde_json::json;

use super::App;
use super::admin::scope_names;
use super::args::AuthCommand;
use super::auth_providers;
use super::credentials::{Credentials, Default as DefaultKey};
use super::environments::Environments;
use super::error::{CliError, Result};
use super::output::short_time;
use super::prompt;
use super::signing;
use super::target::{Target, Token};

pub async fn run(app: &mut App, command: AuthCommand) -> Result<()> {
    match command {
        AuthCommand::Login {
            api_key,
            admin_token,
        } => {
            let is_admin = admin_token.is_some();
            let token = match api_key.or(admin_token) {
                Some(text) => Token::new(text.trim().to_owned()),
                None => prompt::credential(app, "API key").await?,
            };
            login(app, token, is_admin).await
        }
        AuthCommand::Whoami => whoami(app).await,
        AuthCommand::RevokeTokens { force } => signing::revoke_tokens(app, force).await,
        AuthCommand::Logout => logout(app),
        AuthCommand::Wallets(command) => auth_providers::wallets(app, command).await,
        AuthCommand::Issuers(command) => auth_providers::issuers(app, command).await,
        AuthCommand::Token {
            user,
            claims,
            expires_in,
        } => {
            let request = CreateTokenRequest {
                subject: user,
                custom: claims.into_iter().collect(),
                expires_in: Some(expires_in.as_secs()),
            };
            let client = app.client()?;
            let response = client.post(&["auth", "tokens"], &request).await?;
            app.out.response(&response, |out, token: TokenResponse| {
                out.line(token.access_token)
            })
        }
    }
}

async fn login(app: &mut App, token: Token, is_admin: bool) -> Result<()> {
    let target = app.target()?;
    let url = target.key();
    let client = target.client(Some(token.clone()))?.for_maintenance();
    let response = client.get(&["auth", "whoami"], &[]).await?;
    let identity: WhoAmI = response.parse()?;
    if !identity.authenticated {
        return Err(CliError::Auth(format!(
            "{url} does not accept this credential"
        )));
    }
    if is_admin && identity.method != "admin" {
        return Err(CliError::Auth(format!(
            "this is not the admin token of {url}"
        )));
    }
    let namespace = identity.namespace.clone().unwrap_or_default();
    if identity.method == "admin" {
        Credentials::update(&app.home, |store| store.set_admin_token(&url, &token))?;
        let text = match &identity.operator {
            Some(name) => format!("Logged in to {url} as operator {name:?}."),
            None => format!("Logged in to {url} as operator."),
        };
        return app.out.body_or_line(&response, text);
    }
    if let Some(wanted) = target.named_namespace()
        && wanted != namespace
    {
        return Err(CliError::Usage(format!(
            "--namespace is {wanted:?} and the credential belongs to {namespace:?}"
        )));
    }
    remember_namespace(app, &target, &namespace)?;
    Credentials::update(&app.home, |store| {
        store.set_key(&url, &namespace, &token, DefaultKey::Yes);
    })?;
    if app.vars.token.is_some() {
        app.out
            .warn("ORAMA_TOKEN is set and overrides the stored credential");
    }
    let text = format!("Logged in to {url}, namespace {namespace:?}.");
    app.out.body_or_line(&response, text)
}

/// Gives the environment the namespace of its first login. No later login changes it.
fn remember_namespace(app: &App, target: &Target, namespace: &str) -> Result<()> {
    let Some(name) = &target.environment else {
        return Ok(());
    };
    let stored = Credentials::load(&app.home)?;
    let logins = stored.namespaces(&target.key());
    let is_further_key =
        target.named_namespace().is_some() && logins.iter().any(|login| *login != namespace);
    Environments::update(&app.home, |all| {
        match all.require(name)?.namespace.clone() {
            None if is_further_key => Ok(()),
            None => {
                all.set_namespace(name, namespace);
                Ok(())
            }
            Some(own) if own == namespace || target.named_namespace().is_some() => Ok(()),
            Some(own) => Err(CliError::Usage(format!(
                "environment {name:?} uses namespace {own:?}, and the credential belongs to {namespace:?}; add \
             `--namespace {namespace}` to store it as a further key, or first change the environment with \
             `orama env add {name} {} --namespace {namespace}`",
                target.key()
            ))),
        }
    })
}

async fn whoami(app: &mut App) -> Result<()> {
    let target = app.target()?;
    target.check_namespace_is_chosen()?;
    // Without any other credential, the admin token is used.
    let token = target
        .require_credential()
        .or_else(|missing| target.require_admin().map_err(|_| missing))?;
    let url = target.key();
    let client = target.client(Some(token))?;
    let response = client.get(&["auth", "whoami"], &[]).await?;
    app.out.response(&response, |out, identity: WhoAmI| {
        let environment = target
            .environment
            .map(|e| format!(" ({e})"))
            .unwrap_or_default();
        out.line(format!("Gateway:    {url}{environment}"))?;
        if !identity.authenticated {
            return Err(CliError::Auth(format!(
                "{url} does not accept the credential"
            )));
        }
        out.line(format!("Method:     {}", identity.method))?;
        let expires = identity
            .expires_at
            .map(|secs| short_time(orama_proto::Timestamp(secs.saturating_mul(1_000_000))));
        let scopes = if identity.operator.is_some() {
            Some(OperatorScope::join(&identity.operator_scopes, ","))
        } else {
            let mut scopes = identity.scopes;
            scopes.extend(identity.manages_keys.then_some(Scope::Keys));
            (!scopes.is_empty()).then(|| scope_names(&scopes))
        };
        for (label, value) in [
            ("Operator:   ", identity.operator),
            ("Namespace:  ", identity.namespace),
            ("Subject:    ", identity.subject),
            ("Key:        ", identity.api_key),
            ("Scopes:     ", scopes),
            ("Expires:    ", expires),
        ] {
            if let Some(value) = value {
                out.line(format!("{label}{value}"))?;
            }
        }
        Ok(())
    })
}

fn logout(app: &mut App) -> Result<()> {
    let target = app.target()?;
    let url = target.key();
    let environments = Environments::load(&app.home)?;
    // Logging out of one environment leaves the gateway's other environments logged in.
    let stored = Credentials::load(&app.home)?;
    let mut kept = Vec::new();
    if let Some(name) = &target.environment {
        let own = environments.require(name)?.namespace.as_deref();
        kept = environments.namespaces_at(&url);
        if own.is_some() && environments.has_unbound_sibling(name, &url) {
            kept.extend(stored.namespaces(&url));
        }
        kept.retain(|namespace| Some(*namespace) != own);
    }
    let removed = Credentials::update(&app.home, |store| match target.named_namespace() {
        Some(namespace) => store.forget(&url, Some(namespace)),
        None => store.forget_except(&url, &kept),
    })?;
    if app.vars.token.is_some() {
        app.out
            .warn("ORAMA_TOKEN is still set, and commands still use it");
    }
    let json = json!({"gateway_url": url, "removed": removed});
    let text = match removed {
        0 => format!("No credential is stored for {url}."),
        n => format!("Removed {n} credential(s) for {url}."),
    };
    app.out.value_or_line(&json, text)
}
