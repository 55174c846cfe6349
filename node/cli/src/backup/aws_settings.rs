//! Configures the S3 client from the `AWS_*` variables, and from the profile that `AWS_PROFILE` names.

use std::collections::BTreeMap;
use std::io::ErrorKind;

use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};
use object_store::{Certificate, ClientOptions};
use reqwest::Url;

use crate::error::{CliError, Result};

/// The variables that name the S3 endpoint, by precedence.
const ENDPOINTS: [&str; 3] = ["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT"];
/// Settings of a profile that need the AWS SDK.
const UNSUPPORTED: [&str; 5] = [
    "role_arn",
    "credential_process",
    "sso_session",
    "sso_start_url",
    "services",
];

/// AWS settings, keyed by environment variable name. They include secrets.
pub struct AwsSettings(BTreeMap<String, String>);

impl AwsSettings {
    /// Reads the environment of the process. An empty variable counts as unset.
    pub fn from_env() -> Result<Self> {
        let variables = std::env::vars_os()
            .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
            .filter(|(name, _)| name.starts_with("AWS_") || name == "HOME")
            .filter(|(_, value)| !value.is_empty());
        Self(variables.collect()).with_profile()
    }

    fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    fn has(&self, names: &[&str]) -> bool {
        names.iter().all(|name| self.0.contains_key(*name))
    }

    fn is_true(&self, name: &str) -> bool {
        self.get(name)
            .is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    fn endpoint(&self) -> Option<(&'static str, &str)> {
        ENDPOINTS
            .into_iter()
            .find_map(|name| Some((name, self.get(name)?)))
    }

    /// Whether there are credentials that take precedence over those of a profile.
    fn has_credentials(&self) -> bool {
        self.has(&["AWS_ACCESS_KEY_ID"])
            || self.has(&["AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_ROLE_ARN"])
    }

    /// Whether the instance metadata service is the only source of credentials that is left.
    pub fn needs_instance_role(&self) -> bool {
        !(self.has_credentials()
            || self.has(&["AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"])
            || self.has(&[
                "AWS_CONTAINER_CREDENTIALS_FULL_URI",
                "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
            ])
            || self.is_true("AWS_SKIP_SIGNATURE"))
    }

    /// Fills in missing settings from the profile. Environment variables take precedence.
    fn with_profile(mut self) -> Result<Self> {
        let Some(name) = self.get("AWS_PROFILE") else {
            return Ok(self);
        };
        let mut profile = self.profile(name)?;
        let mut key_to_variable = vec![
            ("region", "AWS_DEFAULT_REGION"),
            ("ca_bundle", "AWS_CA_BUNDLE"),
        ];
        if self.endpoint().is_none() {
            key_to_variable.push(("endpoint_url", "AWS_ENDPOINT_URL"));
        }
        if !self.has_credentials() {
            if profile.is_empty() {
                return Err(CliError::Failed(format!(
                    "AWS_PROFILE is {name:?}, but the AWS config and credentials files have no such profile"
                )));
            }
            if let Some(key) = UNSUPPORTED.iter().find(|key| profile.contains_key(**key)) {
                return Err(CliError::Failed(format!(
                    "the AWS profile {name:?} uses {key}, which is not supported: set the variables that \
                     `aws configure export-credentials --format env` prints"
                )));
            }
            self.0.remove("AWS_SESSION_TOKEN");
            key_to_variable.extend([
                ("aws_access_key_id", "AWS_ACCESS_KEY_ID"),
                ("aws_secret_access_key", "AWS_SECRET_ACCESS_KEY"),
                ("aws_session_token", "AWS_SESSION_TOKEN"),
            ]);
        }
        for (key, variable) in key_to_variable {
            if let Some(value) = profile.remove(key) {
                self.0.entry(variable.to_owned()).or_insert(value);
            }
        }
        Ok(self)
    }

    /// The settings of a profile. The credentials file takes precedence over the config file.
    fn profile(&self, name: &str) -> Result<BTreeMap<String, String>> {
        let mut profile = BTreeMap::new();
        let home = self.get("HOME").unwrap_or_default();
        for (variable, file) in [
            ("AWS_CONFIG_FILE", "config"),
            ("AWS_SHARED_CREDENTIALS_FILE", "credentials"),
        ] {
            let path = self
                .get(variable)
                .map_or_else(|| format!("{home}/.aws/{file}"), str::to_owned);
            match std::fs::read(&path) {
                Ok(bytes) => {
                    let text = crate::text::decode(&bytes)
                        .map_err(|error| CliError::in_file(path.as_ref(), error))?;
                    profile.extend(section(&text, name));
                }
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                Err(error) => return Err(CliError::file("cannot read", path)(error)),
            }
        }
        Ok(profile)
    }

    /// A builder with the endpoint, the credentials and the trusted certificates.
    ///
    /// # Errors
    /// For settings with which no request can succeed.
    pub fn builder(&self) -> Result<AmazonS3Builder> {
        if self.needs_instance_role() && self.is_true("AWS_EC2_METADATA_DISABLED") {
            return Err(CliError::Failed(
                "there are no S3 credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, AWS_PROFILE, or \
                 AWS_ROLE_ARN and AWS_WEB_IDENTITY_TOKEN_FILE"
                    .into(),
            ));
        }
        let mut builder = AmazonS3Builder::new();
        let mut client = ClientOptions::new();
        for (name, value) in &self.0 {
            match name.to_ascii_lowercase().parse::<AmazonS3ConfigKey>() {
                Ok(AmazonS3ConfigKey::Client(key)) => client = client.with_config(key, value),
                Ok(key) => builder = builder.with_config(key, value),
                Err(_) => {}
            }
        }
        if let Some((name, url)) = self.endpoint() {
            client = match scheme(url).as_deref() {
                Some("http") => client.with_allow_http(true),
                Some("https") => client,
                _ => {
                    return Err(CliError::Failed(format!(
                        "{name} must be an http:// or https:// URL"
                    )));
                }
            };
        }
        if let Some(url) = self.get("AWS_ENDPOINT_URL_STS")
            && self.has(&["AWS_WEB_IDENTITY_TOKEN_FILE"])
            && !self.has(&["AWS_ACCESS_KEY_ID"])
            && scheme(url).as_deref() != Some("https")
        {
            return Err(CliError::Failed(
                "AWS_ENDPOINT_URL_STS must be an https:// URL".into(),
            ));
        }
        if let Some(path) = self.get("AWS_CA_BUNDLE") {
            let pem =
                std::fs::read(path).map_err(CliError::file("cannot read AWS_CA_BUNDLE", path))?;
            let invalid = |error: &dyn std::fmt::Display| {
                CliError::Failed(format!("AWS_CA_BUNDLE {path}: {error}"))
            };
            for der in orama_proto::tls::certificates(&pem).map_err(|error| invalid(&error))? {
                let certificate = Certificate::from_der(&der).map_err(|error| invalid(&error))?;
                client = client.with_root_certificate(certificate);
            }
        }
        Ok(builder.with_client_options(client))
    }
}

fn scheme(url: &str) -> Option<String> {
    Some(Url::parse(url).ok()?.scheme().to_owned())
}

/// The settings below `[NAME]` or `[profile NAME]` in an AWS config file, without nested settings.
fn section(text: &str, name: &str) -> BTreeMap<String, String> {
    let mut settings = BTreeMap::new();
    // A setting is nested if it is indented further than the previous top-level setting.
    let mut in_section = false;
    let mut outer_indent = usize::MAX;
    for line in text.lines() {
        let indent = line.len() - line.trim_start().len();
        let line = line.trim();
        if let Some((header, _)) = line.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
            let header = header.trim();
            in_section = header.strip_prefix("profile ").unwrap_or(header).trim() == name;
            outer_indent = usize::MAX;
        } else if let Some((key, value)) = line.split_once('=')
            && in_section
            && indent <= outer_indent
            && !line.starts_with(['#', ';'])
        {
            outer_indent = indent;
            if !value.is_empty() {
                settings.insert(key.trim().to_ascii_lowercase(), value.trim().to_owned());
            }
        }
    }
    settings
}

#[cfg(test)]
mod tests {
    use super::*;

    const CONFIG: &str = "[default]\nregion = wrong\n\n[profile backup]\n# region = wrong\nregion=eu-west-3\r\n\
        endpoint_url = http://127.0.0.1:1\ns3 =\n  region = nested\naws_access_key_id = wrong\n\
        [profile sso]\nsso_session = work\n";
    const CREDENTIALS: &str = "[backup]\naws_access_key_id = id\naws_secret_access_key = se=cret\n";

    /// No client is built from these settings, so nothing is sent.
    fn settings(variables: &[(&str, &str)]) -> Result<AwsSettings, CliError> {
        let home = tempfile::tempdir().unwrap();
        std::fs::create_dir(home.path().join(".aws")).unwrap();
        std::fs::write(home.path().join(".aws/config"), CONFIG).unwrap();
        std::fs::write(home.path().join(".aws/credentials"), CREDENTIALS).unwrap();
        let all = [variables, &[("HOME", home.path().to_str().unwrap())]]
            .concat()
            .into_iter()
            .map(|(name, value)| (name.to_owned(), value.to_owned()));
        AwsSettings(all.collect()).with_profile()
    }

    #[test]
    fn profile_fills_in_unset_variables() {
        use AmazonS3ConfigKey::{AccessKeyId, Endpoint, Region, SecretAccessKey};
        let values = |variables: &[(&str, &str)]| {
            let builder = settings(variables).unwrap().builder().unwrap();
            [AccessKeyId, SecretAccessKey, Region, Endpoint]
                .map(|key| builder.get_config_value(&key).unwrap())
        };
        let profile = ("AWS_PROFILE", "backup");
        assert_eq!(
            values(&[profile]),
            ["id", "se=cret", "eu-west-3", "http://127.0.0.1:1"]
        );
        let overrides = [
            profile,
            ("AWS_ACCESS_KEY_ID", "a"),
            ("AWS_SECRET_ACCESS_KEY", "b"),
            ("AWS_REGION", "c"),
            ("AWS_ENDPOINT", "http://127.0.0.1:2"),
        ];
        assert_eq!(values(&overrides), ["a", "b", "c", "http://127.0.0.1:2"]);
    }

    #[test]
    fn error_names_the_unusable_setting() {
        let profile = ("AWS_PROFILE", "backup");
        let role = [
            ("AWS_ROLE_ARN", "role"),
            ("AWS_WEB_IDENTITY_TOKEN_FILE", "token"),
            ("AWS_ENDPOINT_URL_STS", "http://127.0.0.1:1"),
        ];
        for (variables, expected) in [
            (&[("AWS_PROFILE", "typo")][..], "no such profile"),
            (&[("AWS_PROFILE", "sso")], "uses sso_session"),
            (
                &[("AWS_EC2_METADATA_DISABLED", "true")],
                "no S3 credentials",
            ),
            (
                &[profile, ("AWS_ENDPOINT_URL_S3", "localhost:1")],
                "AWS_ENDPOINT_URL_S3 must be",
            ),
            (
                &[profile, ("AWS_CA_BUNDLE", "/nowhere")],
                "cannot read AWS_CA_BUNDLE",
            ),
            (&[profile, ("AWS_CA_BUNDLE", "/dev/null")], "PEM"),
            (&role, "AWS_ENDPOINT_URL_STS must be"),
        ] {
            let builder = settings(variables).and_then(|settings| settings.builder());
            let error = builder.unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }

    proptest::proptest! {
        #[test]
        fn other_sections_do_not_affect_a_profile(
            noise in "[\\[\\]a=#; é\t\r\n]{0,40}",
            expected in proptest::collection::btree_map("[a-z_]{1,8}", "[a-zA-Z0-9/+=#;]{1,12}", 0..5),
        ) {
            let lines: String = expected.iter().map(|(key, value)| format!("{key} = {value}\n")).collect();
            let text = format!("{noise}\n[profile mine]\n{lines}[other]\n{noise}");
            proptest::prop_assert_eq!(section(&text, "mine"), expected);
        }
    }
}
