//! Runs the scripts of `tests/guests/workers/stacks/`. Most compare a project with `wrangler dev`.

use orama_tests::wrangler;

async fn run(script: &str, argument: &str) {
    let recent = wrangler::prefix().join("bin/node");
    let node = if recent.exists() {
        recent
    } else {
        "node".into()
    };
    super::assets::compare(&node, &format!("stacks/{script}.mjs"), argument).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn node_modules_give_nodes_results_and_their_reference_is_up_to_date() {
    run("node-modules", "").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn workflow_classes_run_as_on_miniflare() {
    run("workflows", "").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_site_is_served_by_kv_asset_handler() {
    run("site", "").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes much CPU time; `./check --full` runs it"]
async fn the_build_output_of_cloudflare_config_ts_deploys() {
    run("new-config", "").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_ai_binding_calls_the_configured_server() {
    run("ai", "").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs npm packages; `./check --full` runs it"]
async fn workers_ai_provider_streams_calls_tools_and_embeds() {
    run("ai", "provider").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_of_node_http_responds_as_on_workerd() {
    run("servers", "http").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs npm packages; `./check --full` runs it"]
async fn express_responds_as_on_workerd() {
    run("servers", "express").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs npm packages; `./check --full` runs it"]
async fn koa_responds_as_on_workerd() {
    run("servers", "koa").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs npm packages; `./check --full` runs it"]
async fn fastify_responds_as_on_workerd() {
    run("servers", "fastify").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deploy_prepares_the_caches_of_open_next_and_overwrites_nothing() {
    run("next-caches", "").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_client_of_node_http_gives_nodes_results() {
    run("http-client", "").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn tokens_of_oidc_provider_and_signatures_of_viem_sign_users_in() {
    run("identities", "").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn vector_functions_give_the_results_of_sqlite_vec() {
    run("vectors", "").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs npm packages; `./check --full` runs it"]
async fn sessions_uploads_and_compression_work_in_express() {
    run("middleware", "express").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs npm packages; `./check --full` runs it"]
async fn sessions_uploads_and_compression_work_in_koa() {
    run("middleware", "koa").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs npm packages; `./check --full` runs it"]
async fn sessions_uploads_and_compression_work_in_fastify() {
    run("middleware", "fastify").await;
}
