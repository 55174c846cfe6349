//! The OpenAPI document, from which clients are generated, is valid OpenAPI 3.1.

use std::path::Path;
use std::process::{Command, Output};

use orama_tests::Node;
use reqwest::Method;
use serde_json::Value;

const INSTALLED: &str = "import openapi_spec_validator";
const VALIDATE: &str = "import json, sys; from openapi_spec_validator import validate; validate(json.load(open(sys.argv[1])))";

fn python(code: &str, arguments: &[&Path]) -> Output {
    let packages = Path::new(env!("CARGO_MANIFEST_DIR")).join("../.build/openapi");
    let mut python = Command::new("python3");
    python.args(["-c", code]).args(arguments);
    python.env("PYTHONPATH", packages).output().unwrap()
}

#[tokio::test]
async fn openapi_document_is_valid() {
    if !python(INSTALLED, &[]).status.success() {
        orama_proto::report_skipped!("openapi-spec-validator is not installed");
        return;
    }
    let node = Node::start().await;
    let tenant = node.tenant("reader").await;
    let document = tenant.get("/v1/openapi.json").await.expect(200);
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), document.text()).unwrap();
    let output = python(VALIDATE, &[file.path()]);
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{stderr}");
    // Check that the validator rejects an invalid document.
    let wrong = r#"{"openapi": "3.1.0", "info": {"title": "no version"}, "paths": {}}"#;
    std::fs::write(file.path(), wrong).unwrap();
    assert!(!python(VALIDATE, &[file.path()]).status.success());
}

/// `scripts/lint-js` checks the console against this copy, without building a node.
#[tokio::test]
async fn stored_openapi_document_is_current() {
    let node = Node::start().await;
    let response = node.anonymous(Method::GET, "/v1/openapi.json", "").await;
    let mut document = response.expect(200).json();
    // Blank the version, so that a release does not change the file.
    document["info"]["version"] = "".into();
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/reference/openapi.json");
    let stored = std::fs::read(&path).unwrap_or_default();
    if serde_json::from_slice::<Value>(&stored).ok().as_ref() != Some(&document) {
        std::fs::write(&path, format!("{document:#}\n")).unwrap();
        panic!("docs/reference/openapi.json was out of date. It has been regenerated: commit it.");
    }
}
