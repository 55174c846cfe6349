//! Functions in JavaScript and TypeScript. One node runs them all, since each node compiles the engine for seconds.

mod endings;
mod example;
mod like_node;
mod platform;
mod projects;

use orama_tests::{Deploy, Node, guests};

#[tokio::test(flavor = "multi_thread")]
async fn scripts_run_on_one_engine() {
    let builder = Node::builder().env("ORAMA_EGRESS_ALLOW", "127.0.0.1/32");
    let mut node = builder.start().await;
    projects::new_ones_run_without_any_tool(&node.tenant("new").await).await;
    projects::mistakes_are_shown_with_their_lines(&node.tenant("mistakes").await).await;
    let tenant = node.tenant("shop").await;
    platform::all_of_it_is_reached(&node, &tenant).await;
    platform::clients_have_an_instance_each(&tenant).await;
    platform::an_answer_begins_before_it_ends(&tenant).await;
    example::the_shopping_list_works(&node).await;
    endings::the_top_level_is_no_call(&tenant).await;
    endings::each_has_a_clear_answer(&tenant).await;
    like_node::programs_answer_alike(&node.tenant("programs").await).await;
    assert_eq!(node.metric(COMPILATIONS).await, 1.0);

    // A restart finds states and engine on the disk.
    let echo = guests::script("export default (input) => input");
    tenant.deploy(Deploy::new("echo", &echo)).await;
    node.crash_and_restart().await;
    let tenant = node.tenant_of(&tenant);
    assert_eq!(tenant.invoke("echo", "[1]").await.output(), b"[1]");
    assert_eq!(node.metric(COMPILATIONS).await, 0.0);
}

const COMPILATIONS: &str = "orama_runtime_compilations_total";
