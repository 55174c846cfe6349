//! A project's settings and secrets for development do not reach another environment by a fallback.

use std::fs;

use orama_tests::{Node, Orama};

#[tokio::test(flavor = "multi_thread")]
async fn production_gets_neither_the_top_level_nor_the_keys_of_development() {
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    let orama = Orama::new().env("ORAMA_TOKEN", &shop.credential);
    orama.ok(&["env", "add", "prod", &node.url()]).await;
    let dir = orama.home().to_owned();
    let write = |file: &str, text: &str| fs::write(dir.join(file), text).unwrap();
    let fails = async |args: &[&str], cause: &str| {
        let output = orama.run(&[args, &["--env", "prod"]].concat()).await;
        assert!(
            output.code != 0 && output.stderr.contains(cause),
            "{}",
            output.all()
        );
    };

    write(".dev.vars", "KEY=development");
    fails(&["secrets", "import"], "only for development").await;
    assert!(shop.secrets().await.is_empty());
    write(".dev.vars.prod", "OTHER=production");
    orama.ok(&["secrets", "import", "--env", "prod"]).await;
    assert_eq!(shop.secrets().await, ["OTHER"]);

    write(
        "function.js",
        "export default { fetch: () => new Response() };",
    );
    write(
        "function.yaml",
        "name: app\nstages:\n  production: {memory: 128}\n",
    );
    fails(&["function", "deploy"], "`prod: {}`").await;
    let elsewhere = ["deploy", "--api-url", "http://127.0.0.2:1"];
    let output = orama.run(&elsewhere).await.expect_code(1);
    assert!(output.stderr.contains("--env NAME"), "{}", output.all());
    write(
        "function.yaml",
        "name: app\nstages:\n  production: {memory: 128}\n  prod: {}\n",
    );
    orama.ok(&["function", "build", "--env", "prod"]).await;
    fs::remove_file(dir.join("function.yaml")).unwrap();
    write(
        "wrangler.toml",
        "name = 'app'\nmain = 'function.js'\n[env.production]\n",
    );
    fails(&["deploy"], "CLOUDFLARE_ENV=production").await;
    assert!(shop.functions().await.is_empty());

    write(
        "wrangler.toml",
        "name = 'app'\nmain = 'function.js'\n[env.staging]\n",
    );
    orama.ok(&["deploy", "--env", "prod"]).await;
}
