//! Tests of the configuration's parsers and of the cron translation.

use std::fs;

use proptest::prelude::*;
use serde_json::json;

use super::config::REDIRECT;
use super::cron::translate;
use super::entry::form_parts;
use super::source_build::watched_paths;
use super::{Config, advice, manifest};
use crate::function::project::Project;

pub(super) fn directory(files: &[(&str, &str)]) -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    for (name, text) in files {
        let path = dir.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    dir
}

#[test]
fn an_environment_inherits_settings_but_no_variables_or_bindings() {
    let assets = json!({"directory": "dist", "binding": "FILES"});
    let file = json!({
        "name": "shop", "main": "a.js", "assets": assets, "triggers": {"crons": ["* * * * *"]},
        "vars": {"A": 1}, "define": {"B": "1"}, "kv_namespaces": [{"binding": "KV"}], "ai": {"binding": "AI"},
        "queues": {"consumers": [{"queue": "jobs"}]},
        "durable_objects": {"bindings": [{"name": "ROOM", "class_name": "Room"}]},
        "env": {"staging": {"triggers": {}}, "named": {"name": "other"}},
    });
    let dir = directory(&[("wrangler.json", &file.to_string()), ("wrangler.toml", "(")]);
    let open = |name: &str| Config::find(dir.path(), Some(name)).unwrap().unwrap();
    let staging = open("staging");
    let settings = &staging.settings;
    assert_eq!(settings.name.as_deref(), Some("shop-staging"));
    assert_eq!(staging.main(), Some(dir.path().join("a.js")));
    assert_eq!(staging.assets_dir(), Some(dir.path().join("dist")));
    assert_eq!(settings.triggers.crons, None);
    assert!(settings.vars.is_empty() && settings.define.is_empty());
    assert!(settings.kv_namespaces.is_empty() && settings.queues.consumers.is_empty());
    assert!(staging.findings.unsupported.is_empty());
    let warnings = &staging.findings.warnings;
    assert_eq!(warnings.len(), 6, "{warnings:?}");
    assert!(warnings.iter().all(|it| it.contains("does not inherit")));
    assert_eq!(open("named").settings.name.as_deref(), Some("other"));
    assert_eq!(json!(open("local").settings.vars), file["vars"]);
}

#[test]
fn a_build_of_orama_dev_reaches_neither_a_url_nor_tests() {
    let dir = directory(&[
        ("wrangler.toml", "name = 'original'\nmain = 'a.js'"),
        (REDIRECT, r#"{"configPath": "../../dist/w.json"}"#),
        ("dist/w.json", ""),
    ]);
    let generated = dir.path().join("dist/w.json");
    let build_for = |section: &str| {
        let config = json!({"name": "built", "main": "a.js", "targetEnvironment": section});
        fs::write(&generated, config.to_string()).unwrap();
    };
    let open = |target: Option<&str>| Project::open_for_gateway(dir.path(), target);
    let name_in_tests = || Project::open_for_tests(dir.path()).unwrap().manifest.name;

    // CI builds for a section, and deploys by URL.
    build_for("staging");
    assert_eq!(open(None).unwrap().manifest.name.as_str(), "built");

    build_for("local");
    let error = open(None).err().unwrap().to_string();
    assert!(error.contains("set CLOUDFLARE_ENV=local"), "{error}");
    assert!(open(Some("local")).is_ok());
    assert!(Project::open(dir.path(), None).is_ok());
    assert_eq!(name_in_tests().as_str(), "original");
    fs::remove_file(&generated).unwrap();
    assert_eq!(name_in_tests().as_str(), "original");
}

#[test]
fn a_generated_file_must_exist_and_match_the_environment() {
    let generated = r#"{"name": "a", "main": "a.js", "targetEnvironment": "test", "definedEnvironments": ["test", "live"]}"#;
    let dir = directory(&[
        (REDIRECT, r#"{"configPath": "../../.out/w.json"}"#),
        (".out/w.json", generated),
    ]);
    let out = dir.path().join(".out").canonicalize().unwrap();
    for name in [None, Some("test"), Some("local"), Some("local-6003")] {
        let config = Config::find(dir.path(), name).unwrap().unwrap();
        assert_eq!(config.main(), Some(out.join("a.js")));
    }
    assert!(watched_paths(dir.path()).roots.contains(&out));
    // The top level is meant for `production`, so no section has that name.
    let mismatch = Config::find(dir.path(), Some("production")).err().unwrap();
    let expected = "the build is for env.test, but the target is production";
    assert!(mismatch.to_string().contains(expected), "{mismatch}");
    let error = || {
        Config::find(dir.path(), Some("live"))
            .err()
            .unwrap()
            .to_string()
    };
    assert!(error().contains("CLOUDFLARE_ENV=live"));
    fs::remove_dir_all(out).unwrap();
    assert!(error().contains("build the project again"));
}

#[test]
fn the_output_of_an_overriding_build_command_is_not_watched() {
    let overrides = "wrangler: true\nbuild: {command: make}";
    let dir = directory(&[
        ("wrangler.toml", "name = 'a'"),
        ("function.yaml", overrides),
    ]);
    let paths = watched_paths(dir.path()).roots;
    assert!(paths.contains(&dir.path().join("src")) && !paths.contains(&dir.path().to_owned()));
}

#[test]
fn a_toml_date_is_a_string() {
    let text = "compatibility_date = 2024-01-31\nvars = { DAY = 2024-02-29, ALL = [{ at = 07:32:00 }], NONE = '' }";
    let dir = directory(&[("wrangler.toml", text)]);
    let settings = Config::find(dir.path(), None).unwrap().unwrap().settings;
    assert_eq!(settings.compatibility_date.as_deref(), Some("2024-01-31"));
    let expected = json!({"DAY": "2024-02-29", "ALL": [{"at": "07:32:00"}], "NONE": ""});
    assert_eq!(json!(settings.vars), expected);
}

#[test]
fn a_value_of_the_wrong_type_is_named() {
    for (text, key) in [
        ("workers_dev = 'false'", "'workers_dev'"),
        ("secrets.required = 'TOKEN'", "'secrets.required'"),
        ("kv_namespaces = [{ id = 'a' }]", "'kv_namespaces[0]'"),
    ] {
        let dir = directory(&[("wrangler.toml", text)]);
        let error = Config::find(dir.path(), None).err().unwrap().to_string();
        assert!(error.contains(key), "{error}");
    }
}

#[test]
fn requests_stream_and_are_long_unless_function_yaml_says_otherwise() {
    // The timeout that a consumer gets by default is not an explicit one.
    let text = "name = 'a'\nqueues.consumers = [{ queue = 'jobs' }]";
    let dir = directory(&[("wrangler.toml", text)]);
    let config = Config::find(dir.path(), None).unwrap().unwrap();
    for (overrides, streams, is_long) in [
        ("", true, true),
        ("memory: 256", true, true),
        ("timeout: 30", true, false),
        ("timeout: 30\nlong_requests: true", true, true),
        ("stages: {live: {timeout: 30}}", true, false),
        ("stages: {test: {timeout: 30}}", true, true),
        ("stream_request: false\nlong_requests: false", false, false),
    ] {
        let manifest = manifest(&config, overrides, Some("live")).unwrap();
        let options = &manifest.spec.options;
        assert_eq!(options.stream_request, streams, "{overrides}");
        assert_eq!(options.long_requests, is_long, "{overrides}");
    }
}

#[test]
fn a_worker_without_a_wrangler_file_is_told_what_to_write() {
    let worker = "export default { fetch() {} }";
    for (file, expected) in [
        ("src/index.ts", "main = "),
        ("worker.js", "main = "),
        ("notes.txt", "function init"),
    ] {
        let advice = advice(directory(&[(file, worker)]).path());
        assert!(advice.contains(expected), "{file}: {advice}");
    }
}

#[test]
fn cron_expressions_are_translated_or_rejected() {
    for (cron, expected) in [
        ("*/5 9-17 LW * *", "*/5 9-17 LW * *"),
        ("5/20 22-1 * * 1", "5,25,45 22,23,0,1 * * SUN"),
        ("0 0 ? * fri-2", "0 0 * * SUN,MON,FRI,SAT"),
        ("0 0 * * */3", "0 0 * * SUN,WED,SAT"),
        ("0 0 1 nov-FEB *", "0 0 1 11,12,1,2 *"),
        ("0 0 1 FEB/6 *", "0 0 1 2,8 *"),
        ("0 0 1 JAN-MAR *", "0 0 1 JAN-MAR *"),
        ("0 0 * * 6L", "0 0 * * 5L"),
        ("0 0 * * mon#2", "0 0 * * 1#2"),
    ] {
        assert_eq!(translate(cron).unwrap(), [expected]);
    }
    for cron in [
        "",
        "@daily",
        "0 0 * * 0",
        "0 0 * * 8",
        "0 0 * * */0",
        "0 0 1 * 6L",
        "0 0 * * é#",
    ] {
        assert_eq!(translate(cron), None, "{cron}");
    }
}

proptest! {
    #[test]
    fn a_day_that_matches_either_field_has_exactly_one_tick(first in 0..7usize, length in 0..7usize) {
        let schedules = translate(&format!("0 0 13 * {}-{}", first + 1, (first + length) % 7 + 1)).unwrap();
        let week = ["SUN", "MON", "TUE", "WED", "THU", "FRI", "SAT"].into_iter().cycle().skip(first);
        for (offset, weekday) in week.take(7).enumerate() {
            let on_13th = schedules.iter().filter(|schedule| schedule.contains(weekday));
            let on_others = on_13th.clone().filter(|schedule| !schedule.contains("13"));
            prop_assert_eq!((on_13th.count(), on_others.count()), (1, usize::from(offset <= length)));
        }
    }

    #[test]
    fn every_format_and_encoding_gives_the_same_values(text in "[ -~é\n]{0,20}", number: i32, is_utf16: bool) {
        let text = json!(text);
        for (name, file) in [
            ("wrangler.toml", format!("\u{feff}# a\r\n[vars]\r\nA = [{text}, {number}]")),
            ("wrangler.jsonc", format!("\u{feff}// a\r\n{{\"vars\": {{\"A\": [{text}, /* b */ {number},],}}}}")),
        ] {
            let dir = directory(&[(name, &file)]);
            if is_utf16 {
                let bytes: Vec<u8> = file.encode_utf16().flat_map(u16::to_le_bytes).collect();
                fs::write(dir.path().join(name), bytes).unwrap();
            }
            let config = Config::find(dir.path(), None).unwrap().unwrap();
            prop_assert_eq!(&config.settings.vars["A"], &json!([text, number]));
        }
    }

    #[test]
    fn a_pages_bundle_is_read_whole_or_not_at_all(content: Vec<u8>, cut in 1..60usize) {
        let form = |name: &str| {
            let head = format!("--boundary\r\nContent-Disposition: form-data; name=\"{name}\"\r\n\r\n");
            [head.as_bytes(), &content[..], &b"\r\n--boundary--"[..]].concat()
        };
        let valid = form("./a.bin");
        let escaping = form("../a.bin");
        prop_assert_eq!(form_parts(&valid), Some(vec![("./a.bin", &content[..])]));
        prop_assert!(form_parts(&valid[..valid.len() - cut]).is_none());
        prop_assert!(form_parts(&escaping).is_none());
    }
}
