//! `orama push …`: configures push providers, and sends notifications. Credentials are zeroized after they are sent,
//! and never printed.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use orama_proto::api::push::{
    Notification, PushConfig, PushStatus, SendPushRequest, SetPushConfigRequest,
};
use orama_proto::limits::SECRET_VALUE_MAX_BYTES;
use reqwest::Method;
use zeroize::{Zeroize, Zeroizing};

use super::App;
use super::error::{CliError, Result};
use super::prompt;

const PATH: &[&str] = &["push", "config"];

/// `orama push …`
#[derive(Debug, Subcommand)]
pub enum PushCommand {
    /// Manage the push providers (ntfy, Expo) of the namespace
    #[command(subcommand, arg_required_else_help = true)]
    Config(ConfigCommand),
    /// Send a notification to the devices of an end user
    Send(SendArgs),
}

/// Flags of `orama push send`.
#[derive(Debug, Args)]
pub struct SendArgs {
    /// The user who registered the devices
    user: String,
    /// The text of the notification
    body: String,
    /// Its title
    #[arg(long)]
    title: Option<String>,
    /// Data for the app
    #[arg(long, value_name = "JSON", value_parser = str::parse::<serde_json::Value>)]
    data: Option<serde_json::Value>,
}

/// `orama push config …`
#[derive(Debug, Subcommand)]
pub enum ConfigCommand {
    /// Update the given settings and keep the rest; an empty string clears a setting
    #[command(arg_required_else_help = true)]
    Set(SetArgs),
    /// Show the settings; credentials are never shown
    Get,
    /// Remove all push settings
    Clear {
        /// Skip the confirmation prompt
        #[arg(long, short)]
        force: bool,
    },
}

/// Flags of `orama push config set`.
#[derive(Debug, Args)]
pub struct SetArgs {
    /// The ntfy server, such as https://ntfy.sh
    #[arg(long, value_name = "URL")]
    ntfy_url: Option<String>,
    /// Access token of the ntfy server; - reads stdin, which keeps the token out of the shell history
    #[arg(long, value_name = "TOKEN", allow_hyphen_values = true)]
    ntfy_token: Option<String>,
    /// Read the ntfy token from this file
    #[arg(long, value_name = "FILE", conflicts_with = "ntfy_token")]
    ntfy_token_file: Option<PathBuf>,
    /// Expo access token; - reads stdin
    #[arg(long, value_name = "TOKEN", allow_hyphen_values = true)]
    expo_token: Option<String>,
    /// Read the Expo token from this file
    #[arg(long, value_name = "FILE", conflicts_with = "expo_token")]
    expo_token_file: Option<PathBuf>,
}

pub async fn run(app: &mut App, command: PushCommand) -> Result<()> {
    match command {
        PushCommand::Config(command) => configure(app, command).await,
        PushCommand::Send(args) => send(app, args).await,
    }
}

async fn send(app: &mut App, args: SendArgs) -> Result<()> {
    let request = SendPushRequest {
        user_id: args.user,
        notification: Notification {
            title: args.title.unwrap_or_default(),
            body: args.body,
            data: args.data,
            ..Notification::default()
        },
    };
    let response = app.client()?.post(&["push", "send"], &request).await?;
    app.out.response(&response, |out, status: PushStatus| {
        for note in &status.notes {
            out.warn(note);
        }
        match status.devices {
            Some(0) => Err(CliError::NotFound(format!(
                "user {:?} has no registered device",
                request.user_id
            ))),
            Some(count) => out.line(format!("Sent to {count} device(s).")),
            None => out.line("Sent."),
        }
    })
}

async fn configure(app: &mut App, command: ConfigCommand) -> Result<()> {
    let response = match command {
        ConfigCommand::Set(args) => {
            if args.ntfy_token.as_deref() == Some("-") && args.expo_token.as_deref() == Some("-") {
                let text = "only one token can be read from stdin; pass the other in a file";
                return Err(CliError::Usage(text.into()));
            }
            let mut body = SetPushConfigRequest {
                ntfy_base_url: args.ntfy_url,
                ntfy_auth_token: token(args.ntfy_token, args.ntfy_token_file)?,
                expo_access_token: token(args.expo_token, args.expo_token_file)?,
            };
            let response = app.client()?.json(Method::PUT, PATH, &body).await;
            body.ntfy_auth_token.zeroize();
            body.expo_access_token.zeroize();
            response?
        }
        ConfigCommand::Get => app.client()?.get(PATH, &[]).await?,
        ConfigCommand::Clear { force } => {
            let client = app.client()?;
            prompt::confirm(app, force, "Remove the namespace's push settings?").await?;
            let response = client.delete(PATH).await?;
            return app.out.body_or_line(&response, "Push settings removed.");
        }
    };
    app.out.response(&response, |out, config: PushConfig| {
        let set = |set| if set { "set" } else { "not set" };
        let url = config.ntfy_base_url.as_deref().unwrap_or("not set");
        out.line(format!("ntfy server:        {url}"))?;
        let ntfy = config.has_ntfy_auth_token;
        let expo = config.has_expo_access_token;
        out.line(format!("ntfy token:         {}", set(ntfy)))?;
        out.line(format!("Expo access token:  {}", set(expo)))
    })
}

/// Takes the token from the argument, stdin or a file. Input from stdin or a file is trimmed.
fn token(argument: Option<String>, file: Option<PathBuf>) -> Result<Option<String>> {
    let bytes = match (argument, file) {
        (Some(argument), _) if argument != "-" => return Ok(Some(argument)),
        (Some(_), _) => prompt::stdin_bytes(SECRET_VALUE_MAX_BYTES)?,
        (None, Some(file)) => prompt::file_bytes(&file, SECRET_VALUE_MAX_BYTES)?,
        (None, None) => return Ok(None),
    };
    let bytes = Zeroizing::new(bytes);
    let text = crate::text::decode(&bytes)
        .map_err(|error| CliError::Failed(format!("the token is not text: {error}")))?;
    match text.trim() {
        "" => Err(CliError::Usage(
            "the token is empty; to clear a token, use --ntfy-token ''".into(),
        )),
        token => Ok(Some(token.to_owned())),
    }
}

#[cfg(test)]
mod tests {
    use crate::harness::run_mocked;

    const CONFIG: &str = r#"{"namespace":"n","ntfy_base_url":"https://ntfy.sh","has_ntfy_auth_token":true,"has_expo_access_token":false}"#;

    #[tokio::test]
    async fn config_sends_given_settings_and_never_prints_tokens() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("token");
        std::fs::write(&file, "tk_1\n").unwrap();
        let file = file.to_str().unwrap();
        let words = [
            "push",
            "config",
            "set",
            "--ntfy-url",
            "https://ntfy.sh",
            "--ntfy-token-file",
            file,
        ];
        let set = run_mocked(&words, vec![(200, CONFIG)]).await;
        set.result.unwrap();
        assert_eq!(
            set.out,
            "ntfy server:        https://ntfy.sh\nntfy token:         set\nExpo access token:  not set\n"
        );
        let request = &set.requests[0];
        assert!(request.starts_with("PUT /v1/push/config "), "{request}");
        let body = r#"{"ntfy_base_url":"https://ntfy.sh","ntfy_auth_token":"tk_1"}"#;
        assert!(request.ends_with(body), "{request}");

        let words = ["push", "config", "set", "--expo-token", ""];
        let cleared = run_mocked(&words, vec![(200, CONFIG)]).await;
        assert!(cleared.requests[0].ends_with(r#"{"expo_access_token":""}"#));
        let removed = run_mocked(
            &["push", "config", "clear", "--force"],
            vec![(200, r#"{"status":"cleared"}"#)],
        )
        .await;
        assert_eq!(removed.out, "Push settings removed.\n");
        assert!(removed.requests[0].starts_with("DELETE /v1/push/config "));
    }
}
