//! Errors of commands: the message, a hint, and the exit code.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use orama_sql::SqlErrorKind;

pub type Result<T, E = CliError> = std::result::Result<T, E>;

/// Exit codes. Scripts rely on them, so a code never changes its meaning.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum Exit {
    /// Any other error.
    Error = 1,
    /// The command line is wrong.
    Usage = 2,
    /// There is no credential, or it does not permit this.
    Auth = 3,
    /// Something that the command names does not exist.
    NotFound = 4,
    /// The gateway cannot be reached or cannot serve now.
    Unavailable = 5,
    /// The project does not build.
    Build = 6,
    /// The gateway rejected the deploy, and a retry would fail too.
    Rejected = 7,
    /// A concurrent deploy changed the same function.
    Conflict = 8,
    /// A backup command did all that it could, and named what is missing or damaged.
    Partial = 9,
    /// A signal interrupted the command. Shells use this code for SIGINT.
    Interrupted = 130,
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> Self {
        ExitCode::from(exit as u8)
    }
}

/// An error response from a gateway. The code is a string because other gateway versions may use unknown codes. A body
/// that is not a JSON envelope is truncated and used as the message.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ApiFailure {
    pub status: u16,
    /// The error's code; empty when the response has none.
    pub code: String,
    pub message: String,
    /// The request's id, if the response names it.
    pub request_id: Option<String>,
    /// A hint for the user, if the command has one.
    pub advice: Option<String>,
    /// The index of the failed statement in a transaction that was rolled back.
    pub failed_index: Option<usize>,
    /// Whether the request may be retried, if the response says so. On a 503, `false` means that the outcome is
    /// unknown.
    pub retryable: Option<bool>,
    /// Seconds until the request may be repeated, if the response says so.
    pub retry_after: Option<u16>,
    /// Whether the request was a deploy. Only deploys have the exit codes 7 and 8.
    pub of_deploy: bool,
}

impl ApiFailure {
    /// Why an SQL statement failed. Call it before [`CliError::at`] or [`CliError::and`] adds to the message.
    pub fn sql_kind(&self) -> Option<SqlErrorKind<'_>> {
        SqlErrorKind::of(&self.message)
    }

    /// Whether a foreign key may have failed the statement.
    pub fn is_from_foreign_key(&self) -> bool {
        match self.sql_kind() {
            // SQLite names the schema if the missing table is a foreign key's parent.
            Some(SqlErrorKind::NoSuchTable(table)) => table.starts_with("main."),
            kind => kind == Some(SqlErrorKind::ForeignKey),
        }
    }

    /// Whether it is certain that a write did not happen.
    pub fn changed_nothing(&self) -> bool {
        match self.status {
            // A proxy may have timed out while the write was still running.
            408 => false,
            400..=499 => true,
            503 => self.retryable == Some(true),
            // With an error code, the database itself failed the statement (timeout or no space), not a proxy.
            504 | 507 => !self.code.is_empty(),
            _ => false,
        }
    }
}

impl std::fmt::Display for ApiFailure {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "API error ({}): {}", self.status, self.message)?;
        if !self.code.is_empty() {
            write!(f, " [{}]", self.code)?;
        }
        match &self.request_id {
            Some(id) => write!(f, " (request {id})"),
            None => Ok(()),
        }
    }
}

/// Why a request got no response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConnectionFault {
    /// The gateway's certificate was rejected.
    Certificate,
    /// The gateway responded, but not in HTTP.
    NotHttp,
    /// The connection failed, ended or timed out.
    Network,
}

/// Why a command failed.
#[derive(Debug, thiserror::Error)]
pub enum CliError {
    /// The command line is wrong in a way that clap cannot detect.
    #[error("{0}")]
    Usage(String),
    /// The credential does not permit this.
    #[error("authentication required: {0}")]
    Auth(String),
    /// There is no credential for this.
    #[error("authentication required: {0}")]
    NoCredential(String),
    /// The command requires the admin token, and none is configured.
    #[error("authentication required: this command needs the admin token of {0}")]
    Operator(String),
    /// Something on this machine that the command names does not exist.
    #[error("{0}")]
    NotFound(String),
    /// The gateway returned an error.
    #[error("{0}")]
    Api(ApiFailure),
    #[error("cannot reach {url}: {reason}")]
    Unreachable {
        url: String,
        reason: String,
        fault: ConnectionFault,
    },
    /// The gateway's response cannot be read.
    #[error("unexpected response from {url}: {reason}")]
    BadResponse { url: String, reason: String },
    #[error("{action} {path}: {source}", path = path.display())]
    File {
        /// For example `cannot read`.
        action: &'static str,
        path: PathBuf,
        source: std::io::Error,
    },
    /// There is no compiler for the project.
    #[error("{message}")]
    Toolchain {
        message: String,
        /// How to install it.
        hint: String,
    },
    /// The project failed to build.
    #[error("{0}")]
    Build(String),
    /// A signal interrupted the command. The text describes the state of the work.
    #[error("{0}")]
    Interrupted(String),
    /// The cluster responded and reported this problem.
    #[error("the cluster is unhealthy: {0}")]
    Unhealthy(String),
    /// A file of a backup is damaged or missing.
    #[error("{0}")]
    Damaged(String),
    /// See [`Exit::Partial`].
    #[error("{0}")]
    Partial(String),
    #[error("{0}")]
    Failed(String),
    /// The reader closed stdout, which is not a failure.
    #[error("stdout is closed")]
    StdoutClosed,
}

impl CliError {
    /// An error with a file.
    pub fn file(
        action: &'static str,
        path: impl Into<PathBuf>,
    ) -> impl FnOnce(std::io::Error) -> Self {
        let path = path.into();
        move |source| Self::File {
            action,
            path,
            source,
        }
    }

    /// A problem with the content of a file.
    pub fn in_file(path: &Path, problem: impl std::fmt::Display) -> Self {
        Self::Failed(format!("{}: {problem}", path.display()))
    }

    /// Adds the position in a file or input that caused the error.
    pub fn at(mut self, position: impl std::fmt::Display) -> Self {
        match &mut self {
            Self::Api(failure) => failure.message = format!("{position}: {}", failure.message),
            Self::Unreachable { reason, .. } | Self::BadResponse { reason, .. } => {
                *reason = format!("{reason} ({position})");
            }
            Self::Usage(text) | Self::Failed(text) | Self::Build(text) => {
                *text = format!("{position}: {text}");
            }
            _ => {}
        }
        self
    }

    /// Appends a note about the state of the work, such as "nothing was imported".
    pub fn and(mut self, note: impl std::fmt::Display) -> Self {
        match &mut self {
            Self::Api(ApiFailure { message: text, .. })
            | Self::Unreachable { reason: text, .. }
            | Self::Interrupted(text)
            | Self::Build(text) => *text = format!("{text}; {note}"),
            other => return Self::Failed(format!("{other}; {note}")),
        }
        self
    }

    /// Names the variable that a rejected credential came from. `orama auth login` would not help then.
    pub fn with_credential_from(mut self, variable: &str) -> Self {
        if let Self::Api(failure @ ApiFailure { status: 401, .. }) = &mut self {
            failure.advice.get_or_insert_with(|| {
                format!("the credential in {variable} or {variable}_FILE was rejected; replace it, or unset it to use a stored one")
            });
        }
        self
    }

    /// The exit code; `None` when nothing is wrong.
    pub fn exit(&self) -> Option<Exit> {
        Some(match self {
            Self::StdoutClosed => return None,
            Self::Usage(_) => Exit::Usage,
            Self::Auth(_) | Self::NoCredential(_) | Self::Operator(_) => Exit::Auth,
            Self::NotFound(_) => Exit::NotFound,
            Self::Unreachable { .. } => Exit::Unavailable,
            Self::Api(failure) => match failure.status {
                401 | 403 => Exit::Auth,
                404 => Exit::NotFound,
                400 | 413 | 422 if failure.of_deploy => Exit::Rejected,
                409 if failure.of_deploy && failure.message.contains("limit reached: ") => {
                    Exit::Rejected
                }
                409 | 412 if failure.of_deploy => Exit::Conflict,
                429 | 502 | 503 => Exit::Unavailable,
                // A 504 without an error code comes from a proxy. A function timeout has a code and is an ordinary
                // error.
                504 if failure.code.is_empty() => Exit::Unavailable,
                _ => Exit::Error,
            },
            Self::Build(_) | Self::Toolchain { .. } => Exit::Build,
            Self::Interrupted(_) => Exit::Interrupted,
            Self::Partial(_) => Exit::Partial,
            Self::BadResponse { .. }
            | Self::File { .. }
            | Self::Damaged(_)
            | Self::Unhealthy(_)
            | Self::Failed(_) => Exit::Error,
        })
    }

    /// The error as JSON. Fields without a value are omitted.
    pub fn as_json(&self) -> serde_json::Value {
        let mut fields = serde_json::json!({ "error": self.to_string() });
        let mut add = |name: &str, value: Option<serde_json::Value>| {
            if let (Some(fields), Some(value)) = (fields.as_object_mut(), value) {
                fields.insert(name.to_owned(), value);
            }
        };
        add("exit_code", self.exit().map(|exit| (exit as u8).into()));
        add("hint", self.hint().map(Into::into));
        if let Self::Api(failure) = self {
            add("status", Some(failure.status.into()));
            let code = Some(&failure.code).filter(|code| !code.is_empty());
            add("code", code.map(|code| code.as_str().into()));
            add("request_id", failure.request_id.clone().map(Into::into));
        }
        fields
    }

    /// A hint for the user.
    pub fn hint(&self) -> Option<String> {
        match self {
            Self::Auth(_) | Self::NoCredential(_) => {
                Some("run `orama auth login`, or set ORAMA_TOKEN to an API key".into())
            }
            Self::Operator(_) => Some(
                "set ORAMA_ADMIN_TOKEN, or store it with `orama auth login --admin-token TOKEN`"
                    .into(),
            ),
            Self::Unreachable { fault: ConnectionFault::Certificate, .. } => Some(
                "the certificate must be valid for the host in the URL; for a private CA, set SSL_CERT_FILE to its \
                 root certificate"
                    .into(),
            ),
            Self::Unreachable { fault: ConnectionFault::NotHttp, .. } => {
                Some("if the node serves TLS, its URL must start with https://".into())
            }
            Self::Unreachable { .. } => Some(
                "check that the node is running and has joined its cluster; its log says what it is waiting for. \
                 `orama dev` starts a local node; `orama env current` shows the gateway in use"
                    .into(),
            ),
            Self::Toolchain { hint, .. } => Some(hint.clone()),
            Self::Api(failure) if failure.advice.is_some() => failure.advice.clone(),
            Self::Api(failure) => match failure.status {
                401 => Some("the credential was rejected; run `orama auth login` to store a new one".into()),
                503 if failure.retryable == Some(false) => {
                    Some("the outcome is unknown; check whether the request took effect before you try again".into())
                }
                429 | 503 => Some("this may be temporary; try again".into()),
                _ => None,
            },
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn api(status: u16, code: &str) -> CliError {
        CliError::Api(ApiFailure {
            status,
            code: code.into(),
            message: "m".into(),
            request_id: Some("r".into()),
            advice: None,
            failed_index: None,
            retryable: None,
            retry_after: None,
            of_deploy: false,
        })
    }

    #[test]
    fn http_statuses_map_to_exit_codes() {
        for (status, code, exit) in [
            (400, "VALIDATION_FAILED", Exit::Error),
            (401, "UNAUTHORIZED", Exit::Auth),
            (403, "FORBIDDEN", Exit::Auth),
            (404, "NOT_FOUND", Exit::NotFound),
            (429, "RATE_LIMITED", Exit::Unavailable),
            (500, "FUNCTION_EXECUTION_FAILED", Exit::Error),
            (503, "SERVICE_UNAVAILABLE", Exit::Unavailable),
            (504, "TIMEOUT", Exit::Error),
            (504, "", Exit::Unavailable),
        ] {
            assert_eq!(api(status, code).exit(), Some(exit), "{status} {code}");
        }
    }

    #[test]
    fn changed_nothing_is_true_only_for_definite_failures() {
        let failure = |status, code, retryable| {
            let CliError::Api(mut failure) = api(status, code) else {
                unreachable!()
            };
            failure.retryable = retryable;
            failure
        };
        for (status, code, retryable, expected) in [
            (400, "VALIDATION_FAILED", Some(false), true),
            (408, "", None, false),
            (409, "CONFLICT", Some(false), true),
            (500, "INTERNAL", Some(false), false),
            (502, "", None, false),
            (503, "SERVICE_UNAVAILABLE", Some(true), true),
            (503, "SERVICE_UNAVAILABLE", Some(false), false),
            (503, "", None, false),
            (504, "TIMEOUT", Some(false), true),
            (504, "", None, false),
            (507, "STORAGE_QUOTA_EXCEEDED", None, true),
        ] {
            let failure = failure(status, code, retryable);
            assert_eq!(failure.changed_nothing(), expected, "{status} {code}");
        }
        let hint = CliError::Api(failure(503, "", Some(false))).hint().unwrap();
        assert!(!hint.contains("may be temporary"), "{hint}");
    }

    #[test]
    fn an_api_error_names_status_code_and_request() {
        assert_eq!(
            api(404, "NOT_FOUND").to_string(),
            "API error (404): m [NOT_FOUND] (request r)"
        );
    }
}
