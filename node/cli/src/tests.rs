//! Tests of the grammar, credentials and admin commands. Function, log and cluster commands are in submodules.

mod cluster;
mod functions;
mod logs;

use clap::{CommandFactory, Parser};

use super::args::Cli;
use super::credentials::Credentials;
use super::error::Exit;
use super::files::Home;
use super::harness::{run, run_in};
use super::scripted::ScriptedGateway;

#[test]
fn every_command_and_argument_has_help() {
    let mut root = Cli::command();
    root.clone().debug_assert();
    root.build();
    let mut command_count = 0;
    let mut todo = vec![root];
    while let Some(mut command) = todo.pop() {
        let help = command.render_long_help().to_string();
        let name = command.get_name().to_owned();
        assert!(help.contains("Usage:"), "{name}");
        assert!(command.get_about().is_some() || name == "help", "{name}");
        for argument in command.get_arguments() {
            let id = argument.get_id();
            assert!(argument.get_help().is_some(), "{name}: {id}");
        }
        command_count += 1;
        todo.extend(command.get_subcommands().cloned());
    }
    assert!(command_count > 40, "{command_count}");
}

#[tokio::test]
async fn every_shell_can_complete_commands() {
    for shell in ["bash", "zsh", "fish", "elvish", "powershell"] {
        let outcome = run("http://localhost:1", &["completions", shell]).await;
        outcome.result.unwrap();
        assert!(outcome.out.contains("rollback"), "{shell}: {}", outcome.out);
    }
}

#[test]
fn the_specified_command_lines_parse() {
    for line in [
        "dev",
        "node run",
        "function init my-function",
        "function build",
        "function build dir",
        "function deploy",
        "function invoke my-function --data {}",
        "function invoke f@2 --data -",
        "function list --json",
        "--json function ls",
        "function get f",
        "function delete f -f",
        "function logs f --limit 10 --follow --wasm-only --request-id x",
        "function versions f",
        "function rollback f 3",
        "function enable f",
        "function disable f",
        "function disable f --discard",
        "function dead-letters list f --all --input --until 2026-01-31T09:00:00Z",
        "function dead-letters retry f EVENT",
        "function dead-letters retry f --since 2h --error x",
        "function dead-letters discard f --all --force",
        "function secrets set APNS_KEY_ID ABC123DEF",
        "function secrets set APNS_AUTH_KEY --from-file ./AuthKey.p8",
        "function secrets list",
        "function secrets delete APNS_KEY_ID --force",
        "secrets set A -",
        "secrets set A -----BEGIN",
        "namespace create team-a",
        "namespace list",
        "namespace delete team-a --force",
        "key create --namespace team-a --label ci",
        "key list -n team-a",
        "key revoke ID",
        "key rotate-master",
        "key master-status",
        "cluster status --json",
        "cluster drain n1",
        "cluster drain n1 --undo",
        "cluster leave n1 --yes",
        "cluster leave n1 --force",
        "cluster transfer data-1 n2",
        "env add prod https://x.test --description d",
        "env use prod",
        "env list",
        "env current",
        "env remove prod",
        "auth login --api-key k",
        "auth login --token t",
        "auth login --admin-token t",
        "auth whoami --env prod",
        "auth logout",
    ] {
        let words = ["orama"].into_iter().chain(line.split(' '));
        if let Err(e) = Cli::try_parse_from(words) {
            panic!("{line}: {e}");
        }
    }
    for line in [
        "function",
        "function rollback f 0",
        "function dead-letters retry f",
        "function dead-letters discard f --all --error x",
        "function dead-letters discard f EVENT --since 2h",
        "function dead-letters list f --since yesterday",
        "function logs f --limit 501",
        "--env a --api-url http://b function list",
        "function deploy --rebuild --no-build",
    ] {
        let words = ["orama"].into_iter().chain(line.split(' '));
        let e = Cli::try_parse_from(words).err();
        assert_eq!(e.map(|e| e.exit_code()), Some(2), "{line}");
    }
}

#[tokio::test]
async fn only_public_invocations_are_sent_without_a_credential() {
    let server = ScriptedGateway::start(vec![(200, "{}".into())]).await;
    let dir = tempfile::tempdir().unwrap();
    for words in [
        ["function", "list"],
        ["namespace", "list"],
        ["secrets", "list"],
        ["auth", "whoami"],
    ] {
        let outcome = run_in(Home::at(dir.path()), &server.url, &words).await;
        assert_eq!(
            outcome.result.unwrap_err().exit(),
            Some(Exit::Auth),
            "{words:?}"
        );
    }
    assert_eq!(server.requests().len(), 0);
    let outcome = run_in(
        Home::at(dir.path()),
        &server.url,
        &["function", "invoke", "f"],
    )
    .await;
    outcome.result.unwrap();
    assert!(!server.requests()[0].contains("authorization"));
}

#[tokio::test]
async fn hint_suggests_starting_a_node_when_none_is_running() {
    let dir = tempfile::tempdir().unwrap();
    let project = dir.path().join("f");
    std::fs::create_dir(&project).unwrap();
    std::fs::write(project.join("function.yaml"), "name: f\n").unwrap();
    let project = project.to_str().unwrap();
    // Nothing listens on port 1.
    for words in [
        &["function", "deploy", project][..],
        &["function", "list"],
        &["namespace", "list"],
        &["db", "query", "SELECT 1"],
    ] {
        let outcome = run_in(Home::at(dir.path()), "http://localhost:1", words).await;
        let error = outcome.result.unwrap_err();
        assert_eq!(error.exit(), Some(Exit::Unavailable), "{words:?}: {error}");
        assert!(
            error
                .hint()
                .unwrap()
                .contains("`orama dev` starts a local node")
        );
    }
}

#[tokio::test]
async fn a_login_is_stored_only_when_the_gateway_accepts_it() {
    let dir = tempfile::tempdir().unwrap();
    let home = Home::at(dir.path());
    let responses = vec![
        (401, r#"{"error":"invalid API key"}"#.to_owned()),
        (200, r#"{"authenticated":false}"#.to_owned()),
        (
            200,
            r#"{"authenticated":true,"method":"api_key","namespace":"team"}"#.to_owned(),
        ),
        (200, r#"{"authenticated":true,"method":"admin"}"#.to_owned()),
    ];
    let server = ScriptedGateway::start(responses).await;
    let stored = || {
        let all = Credentials::load(&home).unwrap();
        all.key(&server.url, None).map(|c| c.api_key().to_owned())
    };
    let login = ["auth", "login", "--api-key", "ak_new:team"];
    for _ in 0..2 {
        let outcome = run_in(home.clone(), &server.url, &login).await;
        assert_eq!(outcome.result.unwrap_err().exit(), Some(Exit::Auth));
        assert_eq!(stored(), None);
    }
    let outcome = run_in(home.clone(), &server.url, &login).await;
    outcome.result.unwrap();
    assert!(!outcome.out.contains("ak_new"), "{}", outcome.out);
    assert_eq!(stored().as_deref(), Some("ak_new:team"));
    let words = ["auth", "login", "--admin-token", "op"];
    run_in(home.clone(), &server.url, &words)
        .await
        .result
        .unwrap();
    let all = Credentials::load(&home).unwrap();
    assert_eq!(all.admin_token(&server.url), Some("op"));
    let outcome = run_in(home.clone(), &server.url, &["auth", "logout"]).await;
    assert!(outcome.out.contains("Removed 2"), "{}", outcome.out);
    assert_eq!(stored(), None);
}

#[tokio::test]
async fn admin_commands_use_the_admin_token() {
    let created = r#"{"namespace":"team-a","api_key":"ak_x:team-a"}"#;
    let keys = r#"{"keys":[{"id":"k1","label":"ci","created_at":"2026-01-02T03:04:05Z","expires_at":"2026-01-03T00:00:00Z",
        "manages_keys":false}],"count":1,"last_used_incomplete":false}"#;
    let server = ScriptedGateway::start(vec![(201, created.into()), (200, keys.into())]).await;
    let outcome = run(&server.url, &["namespace", "create", "team-a"]).await;
    outcome.result.unwrap();
    assert!(outcome.out.contains("ak_x:team-a"));
    let outcome = run(&server.url, &["key", "list"]).await;
    outcome.result.unwrap();
    assert!(
        outcome.out.contains("k1  ci     2026-01-02T03:04:05Z")
            && outcome.out.contains("(expired)"),
        "{}",
        outcome.out
    );
    let requests = server.requests();
    assert!(requests[0].contains("authorization: Bearer operator\r\n"));
    assert!(requests[0].ends_with(r#"{"name":"team-a"}"#));
    assert!(requests[1].starts_with("GET /v1/admin/namespaces/default/keys "));
}
