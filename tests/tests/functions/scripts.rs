//! Functions in JavaScript and TypeScript.

mod crypto_intl;
mod database;
mod disk;
mod engine;
mod example;
mod failures;
mod fetch;
mod large;
mod lifetime;
mod like_node;
mod npm;
mod own_auth;
mod platform;
mod projects;
mod reuse;
mod sql_session;
mod timing;
mod web_apis;
mod workers;

use orama_tests::{Deploy, Node, guests};

const COMPILATIONS: &str = "orama_runtime_compilations_total";

/// One test for each scenario. However many scripts it deploys, its node compiles only the engine.
macro_rules! scenarios {
    ($($module:ident::$name:ident($($argument:ident),+),)*) => {$(
        #[tokio::test(flavor = "multi_thread")]
        async fn $name() {
            let builder = Node::builder().env("ORAMA_EGRESS_ALLOW", "127.0.0.1/32");
            let node = builder.start().await;
            $module::$name($(&scenarios!(@$argument, node)),+).await;
            assert_eq!(node.metric(COMPILATIONS).await, 1.0);
        }
    )*};
    (@node, $node:ident) => { $node };
    (@tenant, $node:ident) => { $node.tenant("shop").await };
}

scenarios! {
    projects::new_projects_deploy_without_external_tools(tenant),
    projects::script_errors_name_the_source_line(tenant),
    own_auth::functions_get_their_headers_and_no_platform_credential(node, tenant),
    platform::scripts_can_use_every_platform_service(node, tenant),
    platform::each_websocket_client_gets_its_own_instance(tenant),
    platform::script_responses_can_stream(tenant),
    database::an_argument_that_json_would_lose_is_an_error(tenant),
    database::the_binding_behaves_like_d1(tenant),
    sql_session::sql_calls_of_an_invocation_share_connection_state(tenant),
    sql_session::foreign_keys_are_turned_off_or_the_pragma_is_rejected(tenant),
    workers::requests_and_responses_behave_as_on_cloudflare(tenant),
    workers::a_custom_bundle_runs_in_production_mode(tenant),
    database::statements_keep_their_order_and_block_nothing(node, tenant),
    crypto_intl::node_crypto_results_match_node(tenant),
    crypto_intl::crypto_and_intl_work_at_the_top_level_and_report_limits(tenant),
    example::the_shopping_list_works(node),
    engine::recursion_is_deep_and_ends_in_a_range_error(tenant),
    engine::cycles_and_cached_shapes_do_not_fill_the_memory(tenant),
    engine::async_context_errors_and_logs_are_as_in_node(tenant),
    engine::top_level_reads_secrets_without_storing_them_in_snapshots(node, tenant),
    failures::top_level_errors_and_io_fail_the_deploy(tenant),
    failures::handler_failures_have_clear_errors(tenant),
    large::a_large_source_map_takes_little_memory(tenant),
    large::nested_functions_share_their_source_text(tenant),
    large::a_deploy_compares_the_snapshot_with_the_memory_limit(tenant),
    lifetime::triggers_reach_their_handlers_or_are_reported(tenant),
    fetch::fetch_requests_run_concurrently_and_stream(node, tenant),
    like_node::closures_in_generated_programs_see_the_same_values_as_in_node(tenant),
    like_node::programs_give_the_same_results_as_in_node(tenant),
    npm::a_worker_in_a_monorepo_is_bundled(tenant),
    web_apis::web_apis_survive_snapshots_and_bad_input(tenant),
}

#[tokio::test(flavor = "multi_thread")]
async fn namespaces_share_the_engine_and_a_restart_finds_it_on_disk() {
    let mut node = Node::builder().own_compiler().start().await;
    let shop = node.tenant("shop").await;
    let other = node.tenant("other").await;
    let echo = guests::script("export default (input) => input");
    shop.deploy(Deploy::new("echo", &echo)).await;
    let constant = guests::script("export default () => 1");
    other.deploy(Deploy::new("one", &constant)).await;
    assert_eq!(node.metric(COMPILATIONS).await, 1.0);

    node.crash_and_restart().await;
    let shop = node.client_for(&shop);
    assert_eq!(shop.invoke("echo", "[1]").await.output(), b"[1]");
    assert_eq!(node.metric(COMPILATIONS).await, 0.0);
}
