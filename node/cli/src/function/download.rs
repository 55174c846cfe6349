//! `orama function download`: saves a version's module and static assets, with a function.yaml that redeploys it.

use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};

use orama_proto::function::{FunctionInfo, KnownOptions};
use orama_proto::limits::RETRY_DELAY_DEFAULT_SECS;
use orama_proto::manifest::FILE_NAME;
use serde_json::json;

use super::deploy::DEPLOY_TIMEOUT;
use super::parse_versioned_name;
use super::project::WASM;
use super::static_assets::{PUBLIC, unpack};
use crate::App;
use crate::error::{CliError, Result};
use crate::new_file::{PartialFile, Target};

pub async fn run(app: &mut App, name: &str, dir: Option<PathBuf>) -> Result<()> {
    let name = parse_versioned_name(name)?;
    let client = app.client()?;
    let response = client
        .get(&["functions", &name], &[("settings", "1")])
        .await?;
    let function: FunctionInfo = response.parse()?;
    let dir = dir.unwrap_or_else(|| PathBuf::from(&function.name));
    fs::create_dir_all(&dir).map_err(CliError::file("cannot make directory", &dir))?;
    let yaml = dir.join(FILE_NAME);
    let wasm = dir.join(WASM);
    // Existing files are never overwritten.
    let yaml_target = Target::check(&yaml, false, FILE_NAME)?;
    let wasm_target = Target::check(&wasm, false, WASM)?;
    let version = format!("{}@{}", function.name, function.version);
    if function.pages_cid.is_some() {
        let mut archive = Vec::new();
        let public = dir.join(PUBLIC);
        let path = ["functions", &version, "pages"];
        client
            .download(&path, &[], &mut archive, &public, DEPLOY_TIMEOUT)
            .await?;
        unpack(&archive, &public)?;
    }
    write(&yaml_target, &yaml, manifest(&function).as_bytes())?;
    let (part, mut file) = PartialFile::create(&wasm_target, "part")?;
    let path = ["functions", &version, "module"];
    let bytes = client
        .download(&path, &[], &mut file, &wasm, DEPLOY_TIMEOUT)
        .await?;
    part.publish(&wasm_target)?;
    let json = json!({"dir": dir, "version": function.version, "bytes": bytes});
    let text = format!(
        "{} has {} version {} ({bytes} bytes); `{} function deploy --no-build {}` deploys it again",
        dir.display(),
        function.name,
        function.version,
        app.orama(),
        dir.display()
    );
    app.out.value_or_line(&json, text)
}

fn write(target: &Target, name: &Path, bytes: &[u8]) -> Result<()> {
    use std::io::Write as _;
    let (part, mut file) = PartialFile::create(target, "part")?;
    file.write_all(bytes)
        .map_err(CliError::file("cannot write", name))?;
    part.publish(target)
}

/// A `function.yaml` with the settings of a version. Values are written as JSON, which is valid YAML.
fn manifest(function: &FunctionInfo) -> String {
    let settings = function.settings.clone().unwrap_or_default();
    let mut text = format!("name: {}\n", function.name);
    let mut line = |key: &str, value: String| {
        let _ = writeln!(text, "{key}: {value}");
    };
    if function.is_public {
        line("public", "true".to_owned());
    }
    if function.is_internal {
        line("internal", "true".to_owned());
    }
    line("memory", function.memory_limit_mb.to_string());
    line("timeout", function.timeout_seconds.to_string());
    if function.retry_count > 0 || function.retry_delay_seconds != RETRY_DELAY_DEFAULT_SECS {
        let retry = json!({"count": function.retry_count, "delay": function.retry_delay_seconds});
        line("retry", retry.to_string());
    }
    let options = KnownOptions {
        snapshot: settings.snapshot,
        ..function.options.clone()
    };
    for (key, value, is_default) in options.entries() {
        if !is_default {
            line(key, value.to_string());
        }
    }
    if !settings.env_vars.is_empty() {
        line("env", String::new());
        for (name, value) in &settings.env_vars {
            let _ = writeln!(text, "  {}: {}", json!(name), json!(value));
        }
    }
    let topics = settings.pubsub_topics.as_ref();
    let schedules = settings.cron_expressions.as_ref();
    if topics.or(schedules).is_some() {
        let triggers = topics.into_iter().flatten().map(|topic| ("topic", topic));
        let schedules = schedules.into_iter().flatten().map(|cron| ("cron", cron));
        let sources: Vec<_> = triggers.chain(schedules).collect();
        let _ = if sources.is_empty() {
            writeln!(text, "triggers: []")
        } else {
            writeln!(text, "triggers:")
        };
        for (kind, source) in sources {
            let _ = writeln!(text, "  - {kind}: {}", json!(source));
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use orama_proto::function::{FunctionSpec, VersionSettings};
    use orama_proto::manifest::Manifest;
    use orama_proto::trigger::TriggerSource;

    use super::*;

    #[test]
    fn a_downloaded_manifest_has_the_settings_of_the_version() {
        let variables: BTreeMap<String, String> = [
            ("PLAIN", "no"),
            ("Y", "1.10"),
            (
                "WITH: COLON",
                "two\nlines\t\"quoted\" \u{1f}# é \u{2028}\u{feff}",
            ),
            ("EMPTY", ""),
        ]
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .into();
        let mut function: FunctionInfo = serde_json::from_value(json!({
            "id": "i", "name": "f", "namespace": "default", "version": 3, "wasm_cid": "bafk",
            "memory_limit_mb": 128, "timeout_seconds": 7, "is_public": true, "retry_count": 2,
            "retry_delay_seconds": 9, "dlq_topic": "failed", "concurrency": 3, "ws_persistent": true,
            "ws_max_frame_bytes": 1000, "ws_protocols": ["chat", "v2.chat"], "status": "active", "created_by": "default",
            "rate_limit": {"per_ip": {"requests": 2, "window_seconds": 60}},
            "created_at": "2026-01-02T03:04:05Z", "updated_at": "2026-01-02T03:04:05Z",
        }))
        .unwrap();
        function.settings = Some(VersionSettings {
            env_vars: variables.clone(),
            snapshot: Some(false),
            pubsub_topics: Some(vec!["orders:*".into()]),
            cron_expressions: Some(vec!["*/5 * * * *".into()]),
        });
        let parsed = Manifest::parse(&manifest(&function)).unwrap();
        let FunctionSpec { env_vars, .. } = &parsed.spec;
        assert_eq!(*env_vars, variables);
        let spec = (
            parsed.spec.memory_limit_mb,
            parsed.spec.timeout_seconds,
            parsed.spec.retry_count,
            parsed.spec.retry_delay_seconds,
            parsed.spec.is_public,
        );
        assert_eq!(spec, (128, 7, 2, 9, true));
        let options = &parsed.spec.options;
        assert_eq!(options.dlq_topic.as_deref(), Some("failed"));
        assert_eq!(options.concurrency, Some(3));
        assert_eq!(options.snapshot, Some(false));
        assert!(options.ws_persistent);
        let expected = KnownOptions {
            snapshot: Some(false),
            ..function.options
        };
        assert_eq!(**options, expected);
        let triggers = [
            TriggerSource::Topic("orders:*".into()),
            TriggerSource::Schedule("*/5 * * * *".into()),
        ];
        assert_eq!(parsed.triggers.as_deref(), Some(&triggers[..]));
    }
}
