//! Projects, through the command line.

use std::path::PathBuf;

use orama_tests::{Orama, Tenant};
use serde_json::json;

pub async fn new_projects_deploy_without_external_tools(tenant: &Tenant) {
    let orama = Orama::for_tenant(tenant).env("PATH", "/nowhere");
    for language in ["js", "ts"] {
        orama
            .ok(&["function", "init", language, "--language", language])
            .await;
        orama.ok(&["function", "deploy", language]).await;
        let output = orama.ok(&["function", "invoke", language]).await;
        assert!(output.contains("Hello, World!"), "{output}");
        let reply = tenant.invoke(language, r#"{"name":"Ada"}"#).await;
        assert_eq!(reply.expect(200).json(), json!({"message": "Hello, Ada!"}));
    }
    let engines: Vec<_> = tenant
        .functions()
        .await
        .into_iter()
        .map(|f| f.engine)
        .collect();
    assert_eq!(engines, vec![Some(env!("CARGO_PKG_VERSION").to_owned()); 2]);

    // The node has added `compatibility`, which is no change of the project.
    orama.ok_in(&orama.home().join("js"), &["deploy"]).await;
    for function in tenant.functions().await {
        assert_eq!(function.version, 1);
        assert_eq!(json!(function)["compatibility"], "workers");
    }
}

/// A project `f` with these files.
fn project(orama: &Orama, files: &[(&str, &[u8])]) -> PathBuf {
    let dir = orama.home().join("f");
    let _ = std::fs::remove_dir_all(&dir);
    std::fs::create_dir_all(dir.join("lib")).unwrap();
    for (name, content) in [("function.yaml", &b"name: f"[..])].iter().chain(files) {
        std::fs::write(dir.join(name), content).unwrap();
    }
    dir
}

pub async fn script_errors_name_the_source_line(tenant: &Tenant) {
    let orama = Orama::for_tenant(tenant);
    for (command, source, words) in [
        ("build", "\nlet a = ;", "function.ts:2:9: Unexpected token"),
        ("build", "\n\nenum A {}", "function.ts:3:1: `enum`"),
        ("build", "import './gone.ts'", "there is no file gone.ts"),
        ("build", "import fs from 'node:fs'", "--save-dev esbuild"),
        ("build", "import { z } from 'zod'", "through a bundler"),
        ("deploy", "let a;\nlet a;", "function.ts:2:"),
        (
            "deploy",
            "import { nothing } from 'orama'; nothing()",
            "'nothing'",
        ),
        ("deploy", "export const a = 1", "the default export must be"),
    ] {
        let dir = project(&orama, &[("function.ts", source.as_bytes())]);
        let output = orama.run_in(&dir, &["function", command]).await;
        assert!(
            output.code != 0 && output.stderr.contains(words),
            "{source}: {output:?}"
        );
    }
    assert!(tenant.functions().await.is_empty());

    // The files use UTF-16 and CRLF, as on Windows.
    let text = "\u{feff}import { greet } from './lib/greet.ts';\r\nimport page from './page.html';\r\n\
                import data from './data.json' with { type: 'json' };\r\n\
                export default async (n: number) => [greet(n), page, data, (await import('./lib/late.js')).late];";
    let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let greet = "type N = number;\r\nexport function greet(n: N): string {\r\n  if ((n as N) < 0) throw new Error('négatif');\r\n  return `é\r\n${n}`;\r\n}";
    let files: [(&str, &[u8]); 5] = [
        ("function.ts", &utf16),
        ("lib/greet.ts", greet.as_bytes()),
        ("lib/late.js", b"export const late = Math.random() < 1"),
        ("page.html", b"<p>"),
        ("data.json", br#"{"a":1}"#),
    ];
    orama
        .ok_in(project(&orama, &files), &["function", "deploy"])
        .await;
    let reply = tenant.invoke("f", "1").await.expect(200);
    assert_eq!(reply.json(), json!(["é\n1", "<p>", {"a": 1}, true]));
    let reply = tenant.invoke("f", "-1").await.expect(500);
    for words in ["Error: négatif", "greet (lib/greet.ts:3:", "function.ts:4:"] {
        assert!(reply.text().contains(words), "{reply:?}");
    }

    let body = format!(
        "{} return a + \"{:.>2000}\".length;",
        "a += 1;\n".repeat(64),
        ""
    );
    let function = |n| format!("export function f{n}(a) {{ {body} }}\n");
    let large = (0..2000).map(function).collect::<String>() + "export default (a) => f1999(a);";
    assert!(large.len() > 5_000_000);
    let dir = project(&orama, &[("function.js", large.as_bytes())]);
    orama.ok_in(dir, &["function", "deploy"]).await;
    assert_eq!(tenant.invoke("f", "1").await.output(), b"2065");
}
