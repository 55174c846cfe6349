//! The settings and the Caddyfile of docs/operations/tls.md work with Debian's Caddy. Everything runs in a network
//! namespace that has only loopback, with certificates from Caddy's local CA.

use std::path::Path;

use orama_tests::documented::run;
use orama_tests::orama_binary;

const SCRIPT: &str = include_str!("tls.sh");

#[tokio::test]
async fn the_guides_caddyfile_serves_the_api_sites_and_custom_domains() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let guide = std::fs::read_to_string(root.join("docs/operations/tls.md")).unwrap();
    let blocks = |language: &str| -> Vec<&str> {
        let blocks = guide.split("```").skip(1).step_by(2);
        blocks.filter_map(|b| b.strip_prefix(language)).collect()
    };
    let [hosts, custom_domain, local_ca] = blocks("caddyfile")[..] else {
        panic!("the guide should have three parts of a Caddyfile");
    };
    let hosts = hosts.replacen("{\n", &format!("{{{local_ca}"), 1);
    let script = format!(
        "PATH=\"$PATH:{}\" guests=\"{}\"\n\
         cat >orama.env <<'END'{}END\n\
         cat >Caddyfile <<'END'{hosts}END\n\
         cat >custom-domain <<'END'{custom_domain}END\n\
         {SCRIPT}",
        root.join(".build/caddy/usr/bin").display(),
        root.join("tests/guests").display(),
        blocks("ini").concat(),
    );
    run("the TLS guide", &orama_binary(), &script).await;
}
