//! Functions in JavaScript and TypeScript.

mod disk;
mod endings;
mod example;
mod like_node;
mod platform;
mod projects;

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
    projects::new_ones_run_without_any_tool(tenant),
    projects::mistakes_are_shown_with_their_lines(tenant),
    platform::all_of_it_is_reached(node, tenant),
    platform::clients_have_an_instance_each(tenant),
    platform::an_answer_begins_before_it_ends(tenant),
    example::the_shopping_list_works(node),
    endings::the_top_level_is_no_call(tenant),
    endings::each_has_a_clear_answer(tenant),
    like_node::programs_answer_alike(tenant),
}

#[tokio::test(flavor = "multi_thread")]
async fn namespaces_share_the_engine_and_a_restart_finds_it_on_disk() {
    let mut node = Node::builder().own_compiler().start().await;
    let (shop, other) = (node.tenant("shop").await, node.tenant("other").await);
    let echo = guests::script("export default (input) => input");
    shop.deploy(Deploy::new("echo", &echo)).await;
    let constant = guests::script("export default () => 1");
    other.deploy(Deploy::new("one", &constant)).await;
    assert_eq!(node.metric(COMPILATIONS).await, 1.0);

    node.crash_and_restart().await;
    let shop = node.tenant_of(&shop);
    assert_eq!(shop.invoke("echo", "[1]").await.output(), b"[1]");
    assert_eq!(node.metric(COMPILATIONS).await, 0.0);
}
