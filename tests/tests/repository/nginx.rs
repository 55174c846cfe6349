//! The nginx configuration of docs/operations/load-balancer.md works, in a network namespace that has only loopback.

use orama_tests::documented::run;
use orama_tests::orama_binary;

const GUIDE: &str = include_str!("../../../docs/operations/load-balancer.md");

async fn behind_nginx(function_seconds: u32) {
    let (_, block) = GUIDE.split_once("```nginx").unwrap();
    let script = format!(
        "PATH=\"$PATH:{0}/../.build/nginx/usr/sbin\" guests=\"{0}/guests\" seconds={function_seconds}\n\
         cat >guide.conf <<'END'{1}END\n{2}",
        env!("CARGO_MANIFEST_DIR"),
        block.split_once("```").unwrap().0,
        include_str!("nginx.sh"),
    );
    run("the nginx settings", &orama_binary(), &script).await;
}

#[tokio::test]
async fn the_guides_settings_serve_sites_and_websockets() {
    behind_nginx(0).await;
}

#[tokio::test]
#[ignore = "outlasts the default timeout of nginx; `./check --full` runs it"]
async fn the_guides_settings_do_not_time_out_a_slow_function() {
    behind_nginx(65).await;
}
