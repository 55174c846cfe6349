//! A script gets the features that its code uses, without a comment that asks for them.

use orama_tests::{Node, Orama};

use crate::projects::write;

#[tokio::test(flavor = "multi_thread")]
async fn code_or_configuration_switches_features_on() {
    let node = Node::builder()
        .env("ORAMA_EGRESS_ALLOW", "127.0.0.1")
        .start()
        .await;
    let shop = node.tenant("shop").await;
    let orama = Orama::for_tenant(&shop);
    let socket = format!(
        "{}/v1/functions/app/ws?api_key={}",
        shop.url(),
        shop.credential
    );
    let upgrade = format!(
        "return (await fetch('{socket}', {{ headers: {{ Upgrade: 'websocket' }} }})).status"
    );
    let globals = "return [typeof process, typeof WebSocketPair]";
    for (settings, code, expected) in [
        ("", globals, "undefined,undefined"),
        ("build: { engine: extended }", globals, "undefined,function"),
        (
            "env: { COLOUR: red }",
            "const { env } = process; return env.COLOUR",
            "red",
        ),
        (
            "",
            "return typeof context.exports.default.fetch",
            "function",
        ),
        ("", &upgrade, "101"),
    ] {
        let manifest = format!("name: app\ncompatibility: workers\n{settings}\n");
        let script = format!(
            "async function run(context) {{ {code} }}
            export default {{ fetch: async (request, env, context) => new Response(await run(context)) }};"
);
        write(
            orama.home(),
            &[("function.yaml", &manifest), ("function.js", &script)],
        );
        orama.ok_in(orama.home(), &["function", "deploy"]).await;
        assert_eq!(shop.invoke("app", "").await.text(), expected, "{code}");
    }
}
