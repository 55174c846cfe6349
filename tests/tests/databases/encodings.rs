//! Input files work with a byte order mark, in UTF-16 and with CRLF line ends.

use orama_tests::{Node, Orama, guests, master_key};
use serde_json::json;

/// Encodes a text in each way that needs no `--encoding`.
fn encodings(text: &str) -> Vec<(&'static str, Vec<u8>)> {
    let marked = format!("\u{feff}{text}");
    let units = || marked.encode_utf16();
    vec![
        ("utf-8", text.as_bytes().to_vec()),
        ("utf-8-mark", marked.as_bytes().to_vec()),
        ("utf-16-le", units().flat_map(u16::to_le_bytes).collect()),
        ("utf-16-be", units().flat_map(u16::to_be_bytes).collect()),
        ("crlf", text.replace('\n', "\r\n").into_bytes()),
    ]
}

#[tokio::test(flavor = "multi_thread")]
async fn sql_files_are_read_in_every_supported_encoding() {
    let node = Node::start().await;
    let script = "PRAGMA foreign_keys=OFF;\nBEGIN TRANSACTION;\nCREATE TABLE t(a TEXT);\n\
                  INSERT INTO t VALUES('é 日本 🦀');\nCOMMIT;\n";
    for (encoding, bytes) in encodings(script) {
        let tenant = node.tenant(encoding).await;
        let orama = Orama::for_tenant(&tenant);
        std::fs::write(orama.home().join("app.sql"), &bytes).unwrap();
        orama.ok(&["db", "import", "app.sql"]).await;
        // The shell accepts the same encodings on stdin. Only an import can skip BEGIN and COMMIT, so they are omitted.
        let insert = "INSERT INTO t VALUES('é 日本 🦀');\n";
        let (_, piped) = encodings(insert)
            .into_iter()
            .find(|(name, _)| *name == encoding)
            .unwrap();
        std::fs::write(orama.home().join("more.sql"), &piped).unwrap();
        let mut shell = orama.command(orama.home(), &["db", "shell"]);
        shell.stdin(std::fs::File::open(orama.home().join("more.sql")).unwrap());
        let output = shell.output().await.unwrap();
        assert!(output.status.success(), "{encoding}: {output:?}");
        let rows = orama.json(&["db", "query", "SELECT a FROM t"]).await;
        let row = json!({"a": "é 日本 🦀"});
        assert_eq!(rows["items"], json!([row, row]), "{encoding}");
    }
    // A legacy code page cannot be detected, so it needs `--encoding`.
    let tenant = node.tenant("old").await;
    let orama = Orama::for_tenant(&tenant);
    let script = b"CREATE TABLE t(a);\nINSERT INTO t VALUES('caf\xe9 \x80');\n";
    std::fs::write(orama.home().join("old.sql"), script).unwrap();
    let rejected = orama.run(&["db", "import", "old.sql"]).await.expect_code(1);
    for words in ["line 2", "--encoding windows-1252", "nothing was imported"] {
        assert!(rejected.stderr.contains(words), "{rejected:?}");
    }
    let import = ["db", "import", "old.sql", "--encoding", "windows-1252"];
    orama.ok(&import).await;
    let rows = orama.json(&["db", "query", "SELECT a FROM t"]).await;
    assert_eq!(rows["items"], json!([{"a": "café €"}]));
}

#[tokio::test(flavor = "multi_thread")]
async fn data_without_a_mark_needs_its_encoding_named() {
    let node = Node::start().await;
    let orama = Orama::for_tenant(&node.tenant("named").await);
    orama.ok(&["db", "exec", "CREATE TABLE t(a TEXT)"]).await;
    let insert = "INSERT INTO t VALUES('café');\r\n";
    // Each command gets the file both by its name and on stdin.
    let run = async |args: &[&str]| {
        let file = std::fs::File::open(orama.home().join("in.sql")).unwrap();
        orama
            .command(orama.home(), args)
            .stdin(file)
            .output()
            .await
            .unwrap()
    };
    for (command, text) in [
        ("db import in.sql", insert),
        ("db import in.csv --table t", "a\r\ncafé\r\n"),
        ("db shell", insert),
        ("db exec -", insert),
        ("secrets import in.csv --overwrite", "A=café\r\n"),
        ("kv import store in.csv", r#"{"a": "café"}"#),
    ] {
        let latin: Vec<u8> = text.chars().map(|c| u8::try_from(c).unwrap()).collect();
        let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for (encoding, bytes) in [("windows-1252", latin), ("utf-16le", utf16)] {
            for name in ["in.sql", "in.csv"] {
                std::fs::write(orama.home().join(name), &bytes).unwrap();
            }
            let mut args = Vec::from_iter(command.split(' '));
            let rejected = run(&args).await;
            let has_hint = String::from_utf8_lossy(&rejected.stderr)
                .contains(&format!("--encoding {encoding}"));
            assert!(
                !rejected.status.success() && has_hint,
                "{command}: {rejected:?}"
            );
            args.extend(["--encoding", encoding]);
            let accepted = run(&args).await;
            assert!(accepted.status.success(), "{command}: {accepted:?}");
        }
    }
    let rows = orama
        .json(&["db", "query", "SELECT a, count(*) AS n FROM t GROUP BY a"])
        .await;
    assert_eq!(rows["items"], json!([{"a": "café", "n": 8}]));
    assert_eq!(
        orama.ok(&["kv", "get", "store", "a"]).await.trim_end(),
        "café"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn manifests_inputs_tokens_and_settings_are_read_in_every_supported_encoding() {
    let settings = "# Zürich\nlog: info\n";
    let key = format!("{}\n", master_key("k1"));
    for (encoding, bytes) in encodings(settings) {
        let dir = tempfile::tempdir().unwrap();
        let file = |name: &str, bytes: &[u8]| {
            let path = dir.path().join(name);
            std::fs::write(&path, bytes).unwrap();
            path.display().to_string()
        };
        let encode = |text: &str| {
            let mut all = encodings(text).into_iter();
            all.find(|(name, _)| *name == encoding).unwrap().1
        };
        let node = Node::builder()
            .env("ORAMA_CONFIG", file("orama.yaml", &bytes))
            .without_env("ORAMA_MASTER_KEY")
            .env("ORAMA_MASTER_KEY_FILE", file("key", &encode(&key)))
            .start()
            .await;
        let tenant = node.tenant("saved").await;
        let token = file("token", &encode(&format!("{}\n", tenant.credential)));
        let orama = Orama::new()
            .env("ORAMA_API_URL", tenant.url())
            .env("ORAMA_TOKEN_FILE", token);
        let key_file = std::fs::File::open(dir.path().join("token")).unwrap();
        let other = Orama::new().env("ORAMA_API_URL", tenant.url());
        let login = other
            .command(other.home(), &["auth", "login"])
            .stdin(key_file)
            .output()
            .await
            .unwrap();
        assert!(login.status.success(), "{encoding}: {login:?}");
        file("function.wasm", &guests::echo());
        file(
            "function.yaml",
            &encode("name: echo\nenv:\n  CITY: Zürich\n"),
        );
        orama
            .ok_in(dir.path(), &["function", "deploy", "--no-build"])
            .await;
        let input = format!("@{}", file("in.json", &encode("{\"city\": \"Zürich\"}")));
        let response = orama
            .json(&["function", "invoke", "echo", "--data", &input])
            .await;
        assert_eq!(response, json!({"city": "Zürich"}), "{encoding}");
    }
}
