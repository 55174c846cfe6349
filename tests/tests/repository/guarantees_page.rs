//! Each test that `docs/guarantees.md` cites must exist. A citation links the test's name to its file.

use std::path::Path;

/// Whether `source` has a function of this name with a test attribute.
fn has_test(source: &str, name: &str) -> bool {
    let Some((before, _)) = source.split_once(&format!("fn {name}(")) else {
        return false;
    };
    let attributes = before.rsplit("\n\n").next().unwrap_or_default();
    attributes.contains("#[test]") || attributes.contains("#[tokio::test")
}

#[test]
fn cited_tests_exist() {
    let tests = Path::new(env!("CARGO_MANIFEST_DIR"));
    let page = std::fs::read_to_string(tests.join("../docs/guarantees.md")).unwrap();
    let mut checked = 0;
    for link in page.split("[`") {
        let Some((name, rest)) = link.split_once("`](../tests/") else {
            continue;
        };
        let (file, _) = rest.split_once(')').unwrap();
        let source = std::fs::read_to_string(tests.join(file)).expect(file);
        assert!(has_test(&source, name), "{file} has no test {name}");
        checked += 1;
    }
    assert!(checked > 15, "{checked}");
}
