//! Large scripts: the memory that their code takes, and what a deploy says about it.

use orama_js::{Files, Script};
use orama_proto::ErrorCode;
use orama_tests::{Deploy, Tenant, guests};
use serde_json::json;

struct Bundle(String);

impl Files for Bundle {
    fn has(&self, _: &str) -> bool {
        false
    }

    fn read(&self, _: &str) -> Result<String, String> {
        Ok(self.0.clone())
    }
}

pub async fn a_large_source_map_takes_little_memory(tenant: &Tenant) {
    const LINES: usize = 4000;
    let throwers = "() => { throw new Error('mapped') },\n".repeat(LINES);
    let source = format!("const all = [\n{throwers}];\nexport default (index) => all[index]();");
    // Each line has 100 mappings, and is two lines further in the original than the one before.
    let line = format!(";AAEA{}", ",CAAA".repeat(99));
    let map = json!({"sources": ["original.ts"], "mappings": line.repeat(LINES)});
    let script = Script::read(&Bundle(source), "function.bundle.js").unwrap();
    let module = script.module(Some(&map.to_string())).unwrap();
    let deploy = Deploy::new("mapped", &module).memory(20);
    tenant.deploy(deploy).await;
    for index in [0, 1, 1777, LINES - 1] {
        let position = format!("original.ts:{}:1", 2 * index + 3);
        let thrown = tenant.invoke("mapped", index.to_string()).await;
        thrown.expect_error(ErrorCode::FunctionExecutionFailed, &[&position]);
    }
}

pub async fn nested_functions_share_their_source_text(tenant: &Tenant) {
    const DEPTH: usize = 40;
    let innermost = format!(
        "class {{ constructor() {{ /*{}*/ }} }}",
        "é".repeat(500_000)
    );
    let source = format!(
        "const outer = {}{innermost};
        export default () => {{
          let inner = outer;
          for (let i = 0; i < {DEPTH}; i++) inner = inner();
          return [`${{outer}}`.slice(0, 11), `${{inner}}`.length, `${{eval('(a) => a')}}`];
        }}",
        "() => ".repeat(DEPTH)
    );
    let module = guests::script(&source);
    let deploy = Deploy::new("nested", &module).memory(16);
    tenant.deploy(deploy).await;
    assert_eq!(
        tenant.invoke("nested", "").await.expect(200).json(),
        json!(["() => () =>", innermost.chars().count(), "(a) => a"])
    );
}

pub async fn a_deploy_compares_the_snapshot_with_the_memory_limit(tenant: &Tenant) {
    const WARNING: &str = "little memory left";
    let source = "const kept = new Uint8Array(130 << 20); export default () => kept.length";
    let module = guests::script(source);
    let deploy = async |memory| {
        let deploy = Deploy::new("large", &module).memory(memory);
        tenant.try_deploy(deploy).await
    };
    deploy(128).await.expect_error(
        ErrorCode::ValidationFailed,
        &["its limit is 128 MB", "raise `memory`", "up to 256"],
    );
    let tight = deploy(144).await;
    assert!(tight.text().contains(WARNING), "{tight:?}");
    assert!(tight.text().contains("of its 144 MB"), "{tight:?}");
    let roomy = deploy(256).await;
    assert!(!roomy.text().contains(WARNING), "{roomy:?}");
    let length = tenant.invoke("large", "").await.expect(200).json();
    assert_eq!(length, 130 << 20);
}
