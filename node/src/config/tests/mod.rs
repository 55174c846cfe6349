//! Tests of defaults, the precedence of sources, and error messages.

mod cluster;
mod table;

use std::io::Write;
use std::time::Duration;

use orama_proto::node_settings::{Flags, Setting};

use super::*;

const KEY: &str = "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=";

fn environment(name: &str) -> Option<String> {
    match name {
        "ORAMA_MASTER_KEY" => Some(KEY.into()),
        "ORAMA_ADMIN_TOKEN" => Some("0123456789abcdef".into()),
        _ => None,
    }
}

fn with(flags: &[(&str, &str)]) -> Flags {
    let mut args = Flags::default();
    for (name, value) in flags {
        args.add(Setting::find(name).expect(name), value);
    }
    args
}

fn file(text: &str) -> tempfile::NamedTempFile {
    let mut file = tempfile::NamedTempFile::new().unwrap();
    file.write_all(text.as_bytes()).unwrap();
    file
}

#[test]
fn node_and_dev_have_the_documented_defaults() {
    let config = Config::for_node(&Flags::default(), &environment).unwrap();
    assert_eq!(config.http_addr.to_string(), "0.0.0.0:6001");
    assert_eq!(config.metrics_addr.to_string(), "0.0.0.0:9090");
    assert_eq!(config.settings.data_dir.to_str(), Some("/var/lib/orama"));
    assert_eq!(config.settings.drain_timeout, Duration::from_secs(30));
    assert_eq!(config.settings.drain_delay, Duration::from_secs(5));
    let short_drain = Config::for_node(&with(&[("drain_timeout", "1s")]), &environment).unwrap();
    assert_eq!(short_drain.settings.drain_delay, Duration::from_secs(1));
    assert!(config.memory.warm > 32 << 20);
    let dev = Config::for_dev(&Flags::default(), &|_| None).unwrap();
    assert_eq!(dev.settings.drain_delay, Duration::ZERO);
    assert_eq!(dev.http_addr.to_string(), "127.0.0.1:6001");
    assert_eq!(dev.settings.data_dir.to_str(), Some("./.orama"));
    assert!(dev.master_key.is_none());
}

#[test]
fn shedding_is_off_and_rebalancing_is_on_unless_set() {
    let config = |flags| Config::for_node(&with(flags), &environment);
    let scaling =
        |flags| config(flags).map(|c| (c.settings.shed_above, c.settings.rebalance_connections));
    assert_eq!(scaling(&[]).unwrap(), (None, true));
    assert_eq!(scaling(&[("shed_above", "off")]).unwrap(), (None, true));
    let set = scaling(&[("shed_above", "2s"), ("rebalance_connections", "false")]);
    assert_eq!(set.unwrap(), (Some(Duration::from_secs(2)), false));
    let error = |flags| config(flags).unwrap_err().to_string();
    assert!(error(&[("shed_above", "1ms")]).contains("from 100ms to 60s"));
    assert!(error(&[("rebalance_connections", "no")]).contains("true or false"));
}

#[test]
fn the_console_is_on_only_in_development_unless_set() {
    let console = |flags| Config::for_node(&with(flags), &environment).map(|it| it.console);
    assert!(console(&[]).unwrap().is_none());
    let set = console(&[
        ("console_addr", "10.0.0.1:80"),
        ("console_hosts", "A.example, b"),
    ])
    .unwrap()
    .unwrap();
    assert_eq!((set.addr.port(), set.may_change_port), (80, false));
    assert_eq!(set.hosts, ["a.example", "b"]);
    let error = console(&[("console_hosts", "a.example:443")]).unwrap_err();
    assert!(
        error
            .to_string()
            .starts_with("--console-hosts: must be host names")
    );

    let dev = Config::for_dev(&Flags::default(), &|_| None)
        .unwrap()
        .console
        .unwrap();
    assert!(dev.addr.ip().is_loopback() && dev.may_change_port);
    let off = |name: &str| (name == "ORAMA_CONSOLE_ADDR").then(|| "off".to_owned());
    assert!(
        Config::for_dev(&Flags::default(), &off)
            .unwrap()
            .console
            .is_none()
    );
}

#[test]
fn trusted_proxies_are_addresses_or_networks() {
    let error = |value: &str| {
        let config = Config::for_node(&with(&[("trusted_proxies", value)]), &environment);
        config.err().map(|error| error.to_string())
    };
    assert_eq!(error(&"10.1.0.0/16, ::1,".repeat(128)), None);
    assert!(error(&"::1,".repeat(257)).unwrap().contains("at most 256"));
    for invalid in ["10.1.0.0/99", "proxy.example", "*"] {
        let expected = format!("--trusted-proxies: {invalid:?} is neither an IP address nor");
        assert!(error(invalid).unwrap().starts_with(&expected), "{invalid}");
    }
}

#[test]
fn egress_allow_accepts_networks_and_hosts() {
    let parse_rules = |value: &str| {
        let args = with(&[("egress_allow", value)]);
        Config::for_node(&args, &environment).map(|config| config.egress_allow)
    };
    assert_eq!(parse_rules("10.1.0.0/16, db.example").unwrap().len(), 2);
    assert_eq!(
        parse_rules("10.1.0.0/99").unwrap_err().to_string(),
        "--egress-allow: \"10.1.0.0/99\" is neither a network such as 10.1.0.0/16, nor an address, nor the name of a host"
    );
    let node = Config::for_node(&Flags::default(), &environment).unwrap();
    assert_eq!(node.egress_allow, []);
    let dev = Config::for_dev(&Flags::default(), &|_| None).unwrap();
    assert_eq!(
        dev.egress_allow,
        orama_actors::outbound::AllowRule::loopback()
    );
}

#[test]
fn a_wrong_proxy_is_rejected_without_showing_its_password() {
    for (url, words) in [
        ("http://node:hunter2@proxy:3128", "ORAMA_EGRESS_PROXY_AUTH"),
        ("node:hunter2@proxy", "ORAMA_EGRESS_PROXY_AUTH"),
        ("proxy:3128", "must be a URL"),
        ("socks5://proxy:1080", "must be a URL"),
        ("http://proxy/proxy.pac", "without a path"),
    ] {
        let error = Config::for_node(&with(&[("egress_proxy", url)]), &environment)
            .unwrap_err()
            .to_string();
        assert!(error.contains(words), "{error}");
        assert!(!error.contains("hunter2"), "{error}");
    }
}

#[test]
fn no_tcp_port_is_open_unless_it_is_listed() {
    let parse = |value: &str| Config::for_node(&with(&[("egress_tcp_ports", value)]), &environment);
    assert_eq!(parse("5432, 6379").unwrap().egress_tcp_ports, [5432, 6379]);
    for invalid in ["65536", "1-9", "*", "db:5432"] {
        assert!(parse(invalid).is_err(), "{invalid}");
    }
    let dev = Config::for_dev(&Flags::default(), &|_| None).unwrap();
    assert!(dev.egress_tcp_ports.is_empty());
}

#[test]
fn push_settings_are_validated_and_tokens_hidden() {
    let environment = |name: &str| match name {
        "ORAMA_PUSH_NTFY_TOKEN" => Some("tk_1".to_owned()),
        other => environment(other),
    };
    let push = |url: &str| {
        let args = with(&[("push_ntfy_url", url)]);
        Config::for_node(&args, &environment).map(|config| config.push)
    };
    let defaults = push("https://ntfy.example").unwrap();
    assert_eq!(defaults.ntfy_url.as_deref(), Some("https://ntfy.example"));
    assert!(!format!("{defaults:?}").contains("tk_1"));
    assert!(defaults.ntfy_token != Default::default());
    assert!(defaults.expo_token == Default::default());
    assert_eq!(
        push("ntfy.example").unwrap_err().to_string(),
        "--push-ntfy-url: must be a URL that begins with http:// or https:// (got \"ntfy.example\")"
    );
}

#[test]
fn the_former_name_of_http_threads_is_rejected() {
    let error = |text: &str, variable: &str| {
        let file = file(text);
        let mut args = with(&[]);
        args.config = Some(file.path().to_owned());
        let environment = |name: &str| match name {
            "ORAMA_WORKERS" => Some(variable.to_owned()),
            other => environment(other),
        };
        Config::for_node(&args, &environment)
            .err()
            .map(|error| error.to_string())
    };
    assert_eq!(
        error("", "4").unwrap(),
        "ORAMA_WORKERS: was renamed to ORAMA_HTTP_THREADS"
    );
    let in_file = error("workers: 4\n", "").unwrap();
    assert!(
        in_file.ends_with("'workers' was renamed to 'http_threads'"),
        "{in_file}"
    );
    assert_eq!(error("", ""), None);
}

#[test]
fn flag_beats_environment_beats_file_beats_default() {
    let file = file("http_threads: 3\nmax_running: 30\nmax_running_per_namespace: 300\n");
    let mut args = with(&[("http_threads", "5")]);
    args.config = Some(file.path().to_owned());
    let environment = |name: &str| match name {
        "ORAMA_HTTP_THREADS" => Some("4".into()),
        "ORAMA_MAX_RUNNING" => Some("40".into()),
        "ORAMA_DRAIN_TIMEOUT" => Some(String::new()),
        other => environment(other),
    };
    let config = Config::for_node(&args, &environment).unwrap();
    assert_eq!(config.workers, 5);
    assert_eq!(config.settings.max_running, 40);
    assert_eq!(config.settings.max_running_per_namespace, 300);
    assert_eq!(config.settings.max_queued_per_namespace, 1024);
    assert_eq!(config.settings.drain_timeout, Duration::from_secs(30));
}

#[test]
fn invalid_value_errors_name_their_source() {
    let problem = |args: &Flags, variable: &str| {
        Config::for_node(args, &|name| {
            if name == variable {
                Some("many".into())
            } else {
                environment(name)
            }
        })
        .unwrap_err()
        .to_string()
    };
    let text = problem(&with(&[("max_running", "0")]), "");
    assert_eq!(
        text,
        "--max-running: must be a whole number from 1 to 16384 (got \"0\")"
    );
    for invalid in [
        "1",
        "63KiB",
        "2TiB",
        "1025GiB",
        "99999999999999999GiB",
        "-1",
        "GiB",
    ] {
        let text = problem(&with(&[("database_max_bytes", invalid)]), "");
        assert!(
            text.starts_with("--database-max-bytes: must be a size from 64KiB"),
            "{text}"
        );
    }
    for (size, bytes) in [("65536", 65_536), ("512MiB", 512 << 20), ("2GiB", 2 << 30)] {
        let args = with(&[("database_max_bytes", size)]);
        let config = Config::for_node(&args, &environment).unwrap();
        assert_eq!(config.settings.database_max_bytes, bytes);
    }
    for (age, size, seconds, bytes) in [("7d", "0", 604_800, 0), ("0", "2GiB", 0, 2 << 30)] {
        let args = with(&[
            ("database_history_max_age", age),
            ("database_history_max_bytes", size),
        ]);
        let config = Config::for_node(&args, &environment).unwrap();
        assert_eq!(config.settings.database_history_max_age.as_secs(), seconds);
        assert_eq!(config.settings.database_history_max_bytes, Some(bytes));
    }
    for name in ["database_history_max_age", "database_history_max_bytes"] {
        assert!(problem(&with(&[(name, "366d")]), "").contains("must be 0, or a"));
    }
    for (name, invalid) in [
        ("body_max_bytes", "1025GiB"),
        ("body_max_bytes", "ten"),
        ("body_memory_bytes", "512KiB"),
        // Less than the largest body.
        ("body_memory_bytes", "9MiB"),
    ] {
        let text = problem(&with(&[(name, invalid)]), "");
        assert!(text.contains("must be a size from 1"), "{text}");
    }
    assert!(problem(&with(&[]), "ORAMA_HTTP_THREADS").starts_with("ORAMA_HTTP_THREADS: must be"));
    assert!(problem(&with(&[]), "ORAMA_DRAIN_TIMEOUT").contains("30s"));
    assert!(problem(&with(&[]), "ORAMA_LOG_FORMAT").contains("text or json"));
    assert!(problem(&with(&[("http_addr", "nowhere")]), "").starts_with("--http-addr"));
}

#[test]
fn config_file_rejects_unknown_keys_and_invalid_values() {
    let problem = |text: &str| {
        let file = file(text);
        let mut args = Flags::default();
        args.config = Some(file.path().to_owned());
        Config::for_node(&args, &environment)
            .map(|_| ())
            .map_err(|e| e.to_string())
    };
    assert!(
        problem("http_adr: 1")
            .unwrap_err()
            .ends_with("unknown key 'http_adr', did you mean 'http_addr'?")
    );
    assert!(
        problem("http_threads: [1]")
            .unwrap_err()
            .contains("'http_threads' must be a single value")
    );
    assert!(
        problem("http_threads: 0")
            .unwrap_err()
            .starts_with("http_threads in ")
    );
    assert!(
        problem("master_key: abc")
            .unwrap_err()
            .contains("master_key_file")
    );
    assert!(
        problem("cluster_secret: abc")
            .unwrap_err()
            .contains("cluster_secret_file")
    );
    assert!(problem("- a").is_err());
    assert_eq!(problem("# nothing\n"), Ok(()));
    assert_eq!(problem("drain_timeout: 5\nlog: debug\n"), Ok(()));
    let mut args = Flags::default();
    args.config = Some("/nonexistent/orama.yaml".into());
    let text = Config::for_node(&args, &environment)
        .unwrap_err()
        .to_string();
    assert!(text.starts_with("config file /nonexistent/orama.yaml:"));
}

#[test]
fn config_file_values_are_not_coerced_by_yaml() {
    let file = file(concat!(
        "node_name: 1.10\ndata_dir: 007\nlog: off\nbase_domain: 0x1F\n",
        "max_running: 10_000\ndatabase_max_bytes: 1_073_741_824\nhttp_threads: \"2\"\njoin:\n",
    ));
    let mut args = Flags::default();
    args.config = Some(file.path().to_owned());
    let config = Config::for_node(&args, &environment).unwrap();
    assert_eq!(config.node_name, "1.10");
    assert_eq!(config.settings.data_dir.to_str(), Some("007"));
    assert_eq!(config.settings.log, "off");
    assert_eq!(config.settings.base_domain.as_deref(), Some("0x1f"));
    assert_eq!((config.settings.max_running, config.workers), (10_000, 2));
    assert_eq!(config.settings.database_max_bytes, 1 << 30);
}

#[test]
fn secrets_are_required_checked_and_hidden() {
    let text = Config::for_node(&Flags::default(), &|_| None)
        .unwrap_err()
        .to_string();
    assert!(text.contains("ORAMA_MASTER_KEY") && text.contains("openssl rand -base64 32"));
    let short = |name: &str| match name {
        "ORAMA_ADMIN_TOKEN" => Some("short".into()),
        other => environment(other),
    };
    let text = Config::for_node(&Flags::default(), &short)
        .unwrap_err()
        .to_string();
    assert!(text.starts_with("ORAMA_ADMIN_TOKEN:") && !text.contains("short"));

    let key = file(&format!("{KEY}\n"));
    let path = key.path().display().to_string();
    let from_file = |name: &str| match name {
        "ORAMA_MASTER_KEY" => None,
        "ORAMA_MASTER_KEY_FILE" => Some(path.clone()),
        other => environment(other),
    };
    let config = Config::for_node(&Flags::default(), &from_file).unwrap();
    assert_eq!(config.master_key.as_ref().unwrap().expose().as_str(), KEY);
    assert!(!format!("{config:?}").contains(KEY));
    let both = Config::for_node(&with(&[("master_key_file", &path)]), &environment);
    assert!(both.unwrap_err().to_string().contains("both set"));
    let missing_file =
        |name: &str| (name == "ORAMA_MASTER_KEY_FILE").then(|| "/nonexistent".into());
    let text = Config::for_node(&Flags::default(), &missing_file)
        .unwrap_err()
        .to_string();
    assert!(
        text.starts_with("ORAMA_MASTER_KEY_FILE: /nonexistent:"),
        "{text}"
    );
}
