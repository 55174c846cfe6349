//! `orama key create`, `list` and `revoke`, with the admin token or with an API key.

use std::collections::HashSet;
use std::time::Duration;

use clap::Args;
use orama_proto::api::{
    CreateKeyRequest, CreateKeyResponse, KeyInfo, KeyList, KeyRevocation, RevokeKeyRequest,
};
use orama_proto::{KeyLimits, Scope, Timestamp};

use crate::admin::{admin_client, parse_namespace, print_confirmation, scope_names};
use crate::args::lifetime;
use crate::client::{Client, Response};
use crate::error::{CliError, Result};
use crate::output::{last_used, short_time};
use crate::table::Table;
use crate::target::Target;
use crate::{App, operators, prompt};

const KEY_PREFIX: &str = "ak_";

/// `orama key create`
#[derive(Debug, Args)]
pub struct CreateArgs {
    /// A label, shown by `orama key list`
    #[arg(long, default_value = "", hide_default_value = true)]
    label: String,
    /// Comma-separated scopes: admin (all but keys), deploy, invoke, publish, read, keys [default: admin, or the creating key's scopes without keys]
    #[arg(long = "scope", value_name = "SCOPE", value_delimiter = ',', value_parser = scope)]
    scopes: Vec<Scope>,
    /// Key lifetime, such as 90d [default: no expiry, or that of the creating key]
    #[arg(long, value_name = "TIME", value_parser = lifetime)]
    expires_in: Option<Duration>,
}

/// `orama key list`
#[derive(Debug, Args)]
pub struct ListArgs {
    /// List the keys of all namespaces, or of the one given by --namespace (requires the admin token)
    #[arg(long)]
    all: bool,
    /// Only keys created by this operator or key, their descendants, and keys whose creator is unknown; `operator` is the admin token
    #[arg(long, value_name = "ACTOR", requires = "all")]
    created_by: Option<String>,
    /// Only keys created since this time: 12h (ago), 2026-01-31 or 2026-01-31T18:00:00Z
    #[arg(long, value_name = "TIME", requires = "all")]
    since: Option<String>,
}

/// `orama key revoke`
#[derive(Debug, Args)]
pub struct RevokeArgs {
    /// The key ids, from `orama key list`
    #[arg(value_name = "ID", required_unless_present = "stdin")]
    ids: Vec<String>,
    /// Read the keys themselves from stdin, one per line, and revoke them without asking; --namespace limits this to its keys
    #[arg(long, conflicts_with = "ids")]
    pub stdin: bool,
    /// Also invalidate the user tokens and signed URLs that the key issued
    #[arg(long)]
    pub leaked: bool,
    /// Skip the confirmation prompt
    #[arg(long, short)]
    force: bool,
}

fn scope(text: &str) -> Result<Scope, String> {
    let known = Scope::ALL.map(Scope::as_str).join(", ");
    Scope::parse(text).ok_or(format!("expected one of {known}"))
}

/// Calls an operator's routes if there is an admin token, and otherwise a tenant's routes with the API key.
struct KeyClient {
    target: Target,
    client: Client,
    is_operator: bool,
}

impl KeyClient {
    fn new(app: &App) -> Result<Self> {
        let target = app.target()?;
        let admin_token = target.require_admin();
        let is_operator = admin_token.is_ok();
        let token = admin_token.or_else(|missing| target.credential().ok_or(missing))?;
        Ok(Self {
            client: target.client(Some(token))?,
            target,
            is_operator,
        })
    }

    /// The path of the namespace's keys.
    fn path(&self) -> Result<Vec<&str>> {
        if !self.is_operator {
            return Ok(vec!["auth", "keys"]);
        }
        let namespace = self.target.namespace()?;
        parse_namespace(namespace)?;
        Ok(vec!["admin", "namespaces", namespace, "keys"])
    }

    async fn revoke(&self, body: &RevokeKeyRequest) -> Result<Response> {
        let root = if self.is_operator { "admin" } else { "auth" };
        let path = [root, "keys", "revoke"];
        self.client.post(&path, body).await
    }

    /// The namespace in which ids are looked up, or `None` for all.
    fn namespace_of_ids(&self, leaked: bool) -> Option<&str> {
        // `--leaked` accepts an unknown id, so the namespace of a stored login would hide a mistake.
        if self.is_operator && leaked {
            return self.target.named_namespace();
        }
        self.target.namespace().ok()
    }

    /// The keys among which ids are looked up.
    async fn candidates(&self, leaked: bool) -> Result<KeyList> {
        let path = if self.is_operator && self.namespace_of_ids(leaked).is_none() {
            vec!["admin", "keys"]
        } else {
            self.path()?
        };
        self.client.get(&path, &[]).await?.parse()
    }

    async fn revoke_value(&self, value: &str, leaked: bool) -> Result<Response> {
        if !value.starts_with(KEY_PREFIX) {
            return Err(CliError::Usage(format!(
                "this is not an API key, which starts with {KEY_PREFIX}"
            )));
        }
        let body = RevokeKeyRequest {
            id: None,
            api_key: Some(value.to_owned()),
            namespace: self.target.named_namespace().map(str::to_owned),
            leaked,
        };
        self.revoke(&body).await
    }

    async fn revoke_id(&self, id: &str, leaked: bool) -> Result<Response> {
        let body = RevokeKeyRequest {
            id: Some(id.to_owned()),
            api_key: None,
            namespace: self.namespace_of_ids(leaked).map(str::to_owned),
            leaked,
        };
        self.revoke(&body).await
    }
}

pub async fn create(app: &mut App, args: CreateArgs) -> Result<()> {
    let keys = KeyClient::new(app)?;
    let body = CreateKeyRequest {
        label: args.label,
        scopes: Some(args.scopes).filter(|scopes| !scopes.is_empty()),
        expires_in: args.expires_in.map(|ttl| ttl.as_secs()),
    };
    let response = keys.client.post(&keys.path()?, &body).await?;
    let created: CreateKeyResponse = response.parse()?;
    let text = format!(
        "Key {} of namespace {:?} created.\nAPI key (shown only now): {}",
        created.id, created.namespace, created.api_key
    );
    app.out.body_or_line(&response, text)
}

pub async fn list(app: &mut App, args: ListArgs) -> Result<()> {
    if args.all {
        return list_all(app, &args).await;
    }
    let keys = KeyClient::new(app)?;
    let response = keys.client.get(&keys.path()?, &[]).await?;
    let namespace = keys.target.namespace().unwrap_or_default();
    print_list(
        app,
        &response,
        &args,
        &format!("No API keys in namespace {namespace:?}."),
    )
}

async fn list_all(app: &mut App, args: &ListArgs) -> Result<()> {
    // The flag is only a filter here, so it must not conflict with an API key that the operator has set.
    let namespace = app.global.namespace.take();
    let (_, client) = admin_client(app)?;
    let filters = [
        ("namespace", namespace.as_deref()),
        ("created_by", args.created_by.as_deref()),
        ("since", args.since.as_deref()),
    ];
    let mut query: Vec<(&str, &str)> = filters
        .into_iter()
        .filter_map(|(name, value)| Some((name, value?)))
        .collect();
    let response = client.get(&["admin", "keys"], &query).await?;
    print_list(app, &response, args, "No API keys match.")?;
    let list: KeyList = response.parse()?;
    // Keys of unknown creators match any name.
    if args.created_by.is_some() && list.keys.iter().all(|key| key.created_by.is_none()) {
        query.retain(|(name, _)| *name == "namespace");
        let all: KeyList = client.get(&["admin", "keys"], &query).await?.parse()?;
        let creators = all.keys.into_iter().filter_map(|key| key.created_by);
        operators::warn_of_no_match(app, creators);
    }
    Ok(())
}

fn print_list(app: &mut App, response: &Response, args: &ListArgs, empty: &str) -> Result<()> {
    let list: KeyList = response.parse()?;
    let mut columns = vec![
        "ID",
        "LABEL",
        "CREATED",
        "SCOPES",
        "ENDS",
        "KEY",
        "CREATED BY",
        "LAST USED",
    ];
    columns.extend(args.all.then_some("NAMESPACE"));
    let mut table = Table::new(&columns);
    for key in &list.keys {
        table.row(row(key));
    }
    app.out
        .json_or(&response.body, |out| out.table(&table, empty))?;
    if list.last_used_incomplete {
        app.out.warn(
            "a node did not report its last uses, so a key may have been used later than shown",
        );
    }
    if args.created_by.is_some() && list.keys.iter().any(|key| key.created_by.is_none()) {
        app.out
            .warn("the list includes keys from before release 0.3.1, whose creator is unknown");
    }
    Ok(())
}

fn row(key: &KeyInfo) -> [String; 9] {
    let mut scopes = key.scopes.clone();
    scopes.extend(key.manages_keys.then_some(Scope::Keys));
    let expiry = match key.expires_at {
        Some(at) if at <= Timestamp::now() => format!("{} (expired)", short_time(at)),
        Some(at) => short_time(at),
        None => "-".to_owned(),
    };
    let last_chars = key.last_chars.as_deref().unwrap_or_default();
    [
        key.id.clone(),
        key.label.clone(),
        short_time(key.created_at),
        scope_names(&scopes),
        expiry,
        format!("{KEY_PREFIX}…{last_chars}:{}", key.namespace),
        key.created_by.as_deref().unwrap_or("unknown").to_owned(),
        last_used(key.last_used),
        key.namespace.clone(),
    ]
}

pub async fn revoke(app: &mut App, args: RevokeArgs) -> Result<()> {
    if args.ids.iter().any(|id| id.contains(KEY_PREFIX)) {
        return Err(CliError::Usage(
            "this is an API key, not the id of one, and nothing was revoked; pass the key on stdin to \
             `orama key revoke --stdin --leaked`"
                .into(),
        ));
    }
    let keys = KeyClient::new(app)?;
    if args.stdin {
        return revoke_values(app, &keys, args.leaked).await;
    }
    let gateway = keys.target.key();
    let location = match keys.namespace_of_ids(args.leaked) {
        Some(namespace) => format!("of {namespace} at {gateway}"),
        None => format!("at {gateway}"),
    };
    if !args.force {
        match keys.candidates(args.leaked).await {
            Ok(list) => print_descendants(app, &list, &args.ids),
            // A failed list must not keep a leaked key valid.
            Err(error) => app.out.warn(format_args!(
                "cannot list the descendants, which are revoked too: {error}"
            )),
        }
    }
    let question = format!("Revoke {} {location}?", args.ids.join(", "));
    prompt::confirm(app, args.force, &question).await?;
    let mut revoked = Vec::new();
    let mut failure = None;
    for id in &args.ids {
        if revoked.contains(id) {
            continue;
        }
        let result = keys.revoke_id(id, args.leaked).await.and_then(|response| {
            revoked.extend(response.parse::<KeyRevocation>()?.descendants);
            revoked.push(id.clone());
            print_confirmation(app, &response, format!("Key {id:?} revoked."))
        });
        if let Err(error) = result {
            defer(app, &mut failure, error.at(id));
        }
    }
    failure.map_or(Ok(()), Err)
}

/// Shows which other keys are revoked with the keys of these ids.
fn print_descendants(app: &mut App, list: &KeyList, ids: &[String]) {
    let named: HashSet<&str> = ids.iter().map(|id| KeyLimits::unique_part(id)).collect();
    let is_named = |key: &KeyInfo| named.contains(KeyLimits::unique_part(&key.id));
    let mut table = Table::new(&["ID", "LABEL", "LAST USED"]);
    for key in list.with_descendants(is_named) {
        if !is_named(&key) {
            table.row([key.id, key.label, last_used(key.last_used)]);
        }
    }
    if table.is_empty() {
        return;
    }
    app.out.progress("These descendants are revoked too:");
    for line in table.render() {
        app.out.progress(line);
    }
}

async fn revoke_values(app: &mut App, keys: &KeyClient, leaked: bool) -> Result<()> {
    let input = prompt::credentials(app, "API key to revoke").await?;
    let lines = distinct_lines(&input);
    if lines.is_empty() {
        return Err(CliError::Usage("no API key was given".into()));
    }
    let mut failure = None;
    for (number, value) in lines {
        let result = keys
            .revoke_value(value, leaked)
            .await
            .and_then(|response| print_confirmation(app, &response, "Key revoked.".to_owned()));
        if let Err(error) = result {
            defer(app, &mut failure, error.at(format!("line {number}")));
        }
    }
    failure.map_or(Ok(()), Err)
}

/// The trimmed lines with their numbers, without blank and repeated ones.
fn distinct_lines(input: &str) -> Vec<(usize, &str)> {
    let mut seen = HashSet::new();
    // Concatenated files have a byte order mark each.
    let lines = input
        .lines()
        .map(|line| line.trim_start_matches('\u{feff}').trim());
    (1..)
        .zip(lines)
        .filter(|(_, line)| !line.is_empty() && seen.insert(*line))
        .collect()
}

/// Keeps an error for the exit code, and prints the previous one. One failure must not leave the remaining keys valid.
fn defer(app: &mut App, failure: &mut Option<CliError>, error: CliError) {
    if let Some(earlier) = failure.replace(error) {
        app.out.warn(earlier);
    }
}

#[cfg(test)]
#[path = "api_keys_tests.rs"]
mod tests;
