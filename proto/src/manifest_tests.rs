//! Tests of the values that `function.yaml` accepts, and of its error messages.

use super::*;
use std::collections::BTreeMap;

fn problem(text: &str) -> String {
    Manifest::parse(text).unwrap_err().to_string()
}

#[test]
fn stage_settings_override_top_level_settings() {
    let text = "name: f\nmemory: 32\nenv: {A: 1, B: 2}\nstages:\n  staging: {memory: 128, env: {B: 3}}\n  prod:\n";
    let parse = |environment| Manifest::parse_for(text, environment);
    let error = parse(Some("staging")).unwrap_err().to_string();
    assert!(error.contains("'stages.prod' must be a mapping"), "{error}");
    let text = text.replace("  prod:\n", "");
    let parse = |environment| Manifest::parse_for(&text, environment).unwrap();
    let env = |manifest: &Manifest| manifest.spec.env_vars.values().cloned().collect::<Vec<_>>();
    let staging = parse(Some("staging"));
    assert_eq!(staging.stage.as_deref(), Some("staging"));
    assert_eq!(
        (staging.spec.memory_limit_mb, env(&staging)),
        (128, vec!["1".into(), "3".into()])
    );
    for other in [None, Some("prod")] {
        let other = parse(other);
        assert_eq!(
            (other.spec.memory_limit_mb, env(&other)),
            (32, vec!["1".into(), "2".into()])
        );
    }
    for (wrong, words) in [
        (
            "stages: {a: {memry: 1}}",
            "unknown key 'stages.a.memry', did you mean 'stages.a.memory'?",
        ),
        ("stages: {a: {memory: 0}}", "'stages.a.memory' must be"),
        ("stages: {a: {name: g}}", "'stages.a.name' is the same"),
    ] {
        let error = problem(&format!("name: f\n{wrong}\n"));
        assert!(error.contains(words), "{error}");
    }
}

#[test]
fn websocket_settings_are_parsed() {
    let text = "name: f\nws_persistent: true\nws_idle_timeout_sec: 60\nws_max_frame_bytes: 2000";
    let sockets = Manifest::parse(text).unwrap().spec.options;
    assert!(sockets.ws_persistent);
    assert_eq!(
        (sockets.ws_idle_timeout_sec, sockets.frame_max()),
        (60, 2_000)
    );
    assert_eq!(sockets.queue(), 64);
    for (yaml, names) in [
        ("ws_protocols: chat", &["chat"][..]),
        ("ws_protocols: [chat, v2.chat]", &["chat", "v2.chat"]),
    ] {
        let manifest = Manifest::parse(&format!("name: f\n{yaml}")).unwrap();
        assert_eq!(manifest.spec.options.ws_protocols, names);
    }
    assert!(problem("name: f\nws_protocols: [two words]").contains("without spaces"));
    assert_eq!(
        problem("name: f\nws_max_inflight_per_conn: 1025"),
        "function.yaml: 'ws_max_inflight_per_conn' must be between 0 and 1024, a plain number (got \"1025\")"
    );
}

#[test]
fn specification_example_parses() {
    let m = Manifest::parse(
        "name: my-function # Required.\npublic: false\nmemory: 64\ntimeout: 30\nretry:\n  count: 0\n  delay: 5\nenv:\n  MY_VAR: \"value\"\n",
    )
    .unwrap();
    assert_eq!(m.name.as_str(), "my-function");
    assert_eq!(m.spec.env_vars["MY_VAR"], "value");
    assert_eq!(
        FunctionSpec {
            env_vars: BTreeMap::new(),
            ..m.spec
        },
        FunctionSpec::default()
    );
}

#[test]
fn strings_are_kept_verbatim() {
    let m = Manifest::parse(concat!(
        "name: no\npublic: Yes\nmemory: \"128\"\nbuild: {command: true}\nenv:\n",
        "  ZIP: 01234\n  COUNTRY: NO\n  RELEASE: 1.10\n  PHONE: +49123\n  COMMIT: 12e4567\n",
        "  SHIFT: 08:30\n  NO: off\n  EMPTY:\n  SURNAME: \"null\"\n",
    ))
    .unwrap();
    assert_eq!(
        (m.name.as_str(), m.spec.is_public, m.spec.memory_limit_mb),
        ("no", true, 128)
    );
    assert_eq!(m.build.command.as_deref(), Some("true"));
    let env: Vec<(&str, &str)> = m
        .spec
        .env_vars
        .iter()
        .map(|(k, v)| (k.as_str(), v.as_str()))
        .collect();
    assert_eq!(
        env,
        [
            ("COMMIT", "12e4567"),
            ("COUNTRY", "NO"),
            ("EMPTY", ""),
            ("NO", "off"),
            ("PHONE", "+49123"),
            ("RELEASE", "1.10"),
            ("SHIFT", "08:30"),
            ("SURNAME", "null"),
            ("ZIP", "01234"),
        ]
    );
}

#[test]
fn wrong_values_name_the_key_and_the_limit() {
    for (yaml, expected) in [
        ("memory: 0", "'memory' must be between 1 and 256 MB"),
        ("memory: 257", "got \"257\""),
        ("memory: 64MB", "got \"64MB\""),
        (
            "timeout: 301",
            "'timeout' must be between 1 and 300 seconds",
        ),
        ("timeout: -1", "got \"-1\""),
        ("retry:\n  count: 6", "'retry.count'"),
        ("retry: 3", "'retry' must be a mapping"),
        ("public: maybe", "'public' must be true or false"),
        (
            "env: {HOSTS: [a, b]}",
            "'env.HOSTS' must be a single value (got a list)",
        ),
        (
            "env: {A: {B: c}}",
            "'env.A' must be a single value (got a mapping)",
        ),
        (
            "build: {command: make, flags: -x}",
            "'build.flags' is for compilers",
        ),
        ("env: [A=b]", "'env' must be a mapping (got a list)"),
    ] {
        let text = problem(&format!("name: f\n{yaml}\n"));
        assert!(text.contains(expected), "{yaml}: {text}");
    }
    assert_eq!(problem(""), "function.yaml: 'name' is required");
    assert!(problem("name: a/b").contains("'name'"));
    assert!(problem("name: f\nmemory: [").contains("failed to parse"));
}

#[test]
fn triggers_are_left_alone_replaced_or_removed() {
    let triggers = |text: &str| {
        Manifest::parse(&format!("name: f\n{text}"))
            .unwrap()
            .triggers
    };
    assert_eq!(triggers(""), None);
    assert_eq!(triggers("triggers: []"), Some(Vec::new()));
    assert_eq!(triggers("triggers:"), Some(Vec::new()));
    let both = "triggers:\n  - topic: calls:*\n  - cron: \"*/5 * * * *\"\ndlq_topic: failed\n";
    assert_eq!(
        triggers(both),
        Some(vec![
            TriggerSource::Topic("calls:*".into()),
            TriggerSource::Schedule("*/5 * * * *".into()),
        ])
    );
    for (yaml, expected) in [
        ("triggers: calls", "'triggers' must be a list"),
        ("triggers: [calls]", "'triggers[0]' must be a mapping"),
        (
            "triggers: [{topik: a}]",
            "unknown key 'triggers[0].topik', did you mean 'triggers[0].topic'?",
        ),
        ("triggers: [{topic: a, timezone: UTC}]", "for schedules"),
        (
            "triggers: [{cron: 'CRON_TZ=UTC 0 3 * * *', timezone: UTC}]",
            "names a time zone already",
        ),
        (
            "triggers: [{topic: a, cron: b}]",
            "'triggers[0]' must have either",
        ),
        (
            "triggers: [{topic: \"a[\"}]",
            "'triggers[0].topic' is not valid",
        ),
        ("dlq_topic: _orama/x", "'dlq_topic'"),
    ] {
        let text = problem(&format!("name: f\n{yaml}\n"));
        assert!(text.contains(expected), "{yaml}: {text}");
    }
}

#[test]
fn unknown_keys_get_a_suggestion() {
    assert_eq!(
        problem("name: f\nmemroy: 3"),
        "function.yaml: unknown key 'memroy', did you mean 'memory'?"
    );
    assert!(problem("name: f\nretry:\n  cuont: 1").contains("'retry.count'"));
    assert_eq!(
        problem("name: f\nxyzzyx: 1"),
        "function.yaml: unknown key 'xyzzyx'"
    );
}

#[test]
fn args_are_a_list_of_strings_within_a_limit() {
    let too_long = format!("[{}]", "a".repeat(crate::limits::ARGS_MAX_BYTES));
    for (args, expected) in [
        ("-port 80", "must be a list"),
        ("[[a]]", "list of strings"),
        ("[\"a\\0\"]", "NUL"),
        (&too_long, "the limit is"),
    ] {
        let problem = problem(&format!("name: f\nargs: {args}"));
        assert!(problem.contains(expected), "{problem}");
    }
}

#[test]
fn read_consistency_is_validated() {
    Manifest::parse("name: f\nread_consistency: session").unwrap();
    assert!(problem("name: f\nread_consistency: weak").contains("must be linearizable or session"));
}

#[test]
fn every_option_survives_the_deploy_form_and_keeps_its_stored_text() {
    let stored = concat!(
        r#"{"dlq_topic":"failed","concurrency":3,"raw_http_response":true,"snapshot":false,"ws_persistent":true,"#,
        r#""ws_idle_timeout_sec":1,"ws_max_frame_bytes":2,"ws_max_inflight_per_conn":4,"ws_protocols":["chat"],"#,
        r#""site":true,"wrangler":true,"d1_database":"shop","stream":true,"own_cors":true,"#,
        r#""invocable_by":["router"],"#,
        r#""spa":true,"asset_rules":true,"#,
        r#""rate_limit":{"per_caller":{"requests":5,"window_seconds":60},"per_ip":{"requests":2,"window_seconds":1}},"#,
        r#""compatibility":"workers","own_auth":true,"reuse":true,"#,
        r#""queue_consumers":[{"queue":"jobs","max_batch_size":1,"max_batch_timeout":2,"max_retries":4,"#,
        r#""retry_delay":5,"dead_letter_queue":"failed"}],"#,
        r#""asset_routing":{"html_handling":"none","not_found_handling":"404-page","run_worker_first":["/a/*"],"#,
        r#""navigation_prefers_assets":true,"pages_project":false},"client_ip_header":true,"own_paths":true,"#,
        r#""log_paths":false,"keep_hashed_assets_sec":0,"read_consistency":"session","private_versions":true,"#,
        r#""stream_request":true,"long_requests":true,"durable_objects":["Counter"],"kv_local_reads":true,"#,
        r#""run_retention":0,"ws_ping":"ping","ws_pong":"pong","args":["-v"]}"#
    );
    let yaml = stored.replacen('{', r#"{"name":"f","public":true,"#, 1);
    let manifest = Manifest::parse(&yaml).unwrap();
    assert_eq!(manifest.spec.options.text(), stored);
    let entries = manifest.spec.options.entries();
    // `ws_persistent` excludes `ws_events`.
    assert!(
        entries
            .iter()
            .all(|(key, _, is_default)| !is_default || *key == "ws_events")
    );
    let sent = serde_json::to_string(&manifest.metadata()).unwrap();
    let received: DeployMetadata = serde_json::from_str(&sent).unwrap();
    assert_eq!(received.options(), *manifest.spec.options);
    // An older gateway rejects keys that it does not know, so defaults are not sent.
    let defaults = DeployMetadata::from_options(&KnownOptions::default());
    assert_eq!(serde_json::to_string(&defaults).unwrap(), "{}");
}

#[test]
fn keys_of_orama_network_are_accepted_or_rejected_with_a_reason() {
    let text = "name: f\nreactor: true\nws_auth: ''\nopen_to_pending_devices: false\nrate_limit:\ninvocable_by: []";
    assert_eq!(Manifest::parse(text).unwrap().spec, FunctionSpec::default());
    let too_many = format!("invocable_by: [{}]", ["a"; 17].join(", "));
    for (yaml, expected) in [
        ("reactor: maybe", "'reactor' must be true or false"),
        ("ws_auth: capability", "'ws_auth' is not offered"),
        (
            "open_to_pending_devices: true",
            "'open_to_pending_devices' is not offered",
        ),
        ("rate_limit: true", "'rate_limit' must be a mapping"),
        (
            "stages: {prod: {ws_auth: capability}}",
            "'stages.prod.ws_auth' is not offered",
        ),
        ("invocable_by: [router@2]", "'invocable_by'"),
        (&too_many, "17 names, the limit is 16"),
    ] {
        let text = problem(&format!("name: f\n{yaml}\n"));
        assert!(text.contains(expected), "{yaml}: {text}");
    }
}

#[test]
fn only_scripts_from_before_0_4_keep_the_mode_orama() {
    use crate::function::Compatibility::{Orama, Workers};

    assert!(problem("name: f\ncompatibility: orama").contains("remove the line"));
    for (engine, mode) in [
        (None, Orama),
        (Some(""), Orama),
        (Some("0.3.23"), Orama),
        (Some("0.4.0"), Workers),
        (Some(env!("CARGO_PKG_VERSION")), Workers),
    ] {
        let mut spec = Manifest::parse("name: f\nreuse: true").unwrap().spec;
        spec.adapt_to_engine(engine);
        assert_eq!(spec.options.compatibility, mode, "{engine:?}");
        assert!(spec.options.reuse);
    }
}
