//! Nothing that a Wrangler project declares is dropped silently.

use orama_tests::{Node, Orama};
use serde_json::json;

use super::projects::{fails, visit, write};
use super::runtime::install;

const HELLO: &str =
    "export default { fetch: () => new Response('hello'), email() {}, queue() {} };";

#[tokio::test(flavor = "multi_thread")]
async fn a_deploy_reports_keys_secrets_and_handlers() {
    let node = Node::start().await;
    let tenant = node.tenant("shop").await;
    let orama = Orama::for_tenant(&tenant);
    let dir = &orama.home().join("app");
    let config = "name = 'app'\nmain = 'a.js'\nsecrets.required = ['TOKEN', 'OTHER']\n\
                  exports.Room = { type = 'future' }\n\
                  [observability]\nworkers_dev = false";
    write(
        dir,
        &[
            ("wrangler.toml", config),
            ("a.js", HELLO),
            ("first.env", "OTHER=1"),
            ("second.env", "TOKEN=1"),
        ],
    );
    let words = ["Room (exports)", "'observability.workers_dev' is misplaced"];
    fails(&orama, dir, &["deploy"], &words).await;
    let deploy = ["deploy", "--skip-unsupported"];
    orama.ok_in(dir, &["secrets", "import", "first.env"]).await;
    fails(&orama, dir, &deploy, &["are not set: TOKEN;"]).await;
    assert!(tenant.functions().await.is_empty());

    orama.ok_in(dir, &["secrets", "import", "second.env"]).await;
    let output = orama.run_in(dir, &deploy).await.expect_code(0);
    for words in ["deploying without Room", "the handler `email`"] {
        assert!(output.stderr.contains(words), "{output:?}");
    }
    assert_eq!(output.stderr.matches("never calls").count(), 1);
    assert_eq!(visit(&node, &tenant, "app").await.text(), "hello");

    for name in ["a", "b"] {
        let config = format!(
            "name = '{name}'\nmain = 'a.js'\nworkers_dev = false\nqueues.consumers = [{{ queue = 'jobs' }}]"
        );
        write(
            &orama.home().join("consumers").join(name),
            &[
                ("wrangler.toml", &config),
                ("function.yaml", "wrangler: true"),
                ("a.js", HELLO),
            ],
        );
    }
    let words = ["already has the consumer a"];
    fails(&orama, orama.home(), &["deploy", "consumers"], &words).await;
    assert_eq!(tenant.functions().await.len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_import_of_required_secrets_includes_those_of_hyperdrive() {
    let node = Node::start().await;
    let tenant = node.tenant("shop").await;
    let orama = Orama::for_tenant(&tenant);
    let dir = &orama.home().join("app");
    let config = "name = 'app'\nmain = 'a.js'\nsecrets.required = ['TOKEN']\n\
                  hyperdrive = [{ binding = 'DATABASE', id = 'main' }]";
    let secrets = "TOKEN=1\nDATABASE=postgres://db.example/shop\nUNUSED=1";
    write(
        dir,
        &[
            ("wrangler.toml", config),
            ("a.js", HELLO),
            (".dev.vars", secrets),
        ],
    );
    orama.ok_in(dir, &["secrets", "import"]).await;
    assert_eq!(tenant.secrets().await, ["DATABASE", "TOKEN"]);
}

const ROUTER: &str = r#"const routes = { page: "./routes/page.js", text: "data/a.txt", missing: "./none.js" };
const object = { import(name) { return name; } };
export default {
  async fetch() {
    const load = (name) => import(routes[name]).then((module) => module.default, () => "rejected");
    const page = await load("page");
    return Response.json([await page("lib"), await load("text"), await load("missing"), object.import("import(x)")]);
  },
};"#;
const PAGE: &str = "export default async (name) => (await import(`../${name}.mjs`)).value;";

#[tokio::test(flavor = "multi_thread")]
async fn a_computed_import_loads_the_additional_modules() {
    let node = Node::start().await;
    let tenant = node.tenant("shop").await;
    let orama = Orama::for_tenant(&tenant);
    let dir = &orama.home().join("app");
    write(
        &dir.join("dist/_worker.js"),
        &[
            ("index.js", ROUTER),
            ("routes/page.js", PAGE),
            ("routes/unused.js", "import 'not-installed';"),
            ("data/a.txt", "text"),
            ("../index.html", "home"),
        ],
    );
    let pages = "pages_build_output_dir = 'dist'";
    write(dir, &[("wrangler.toml", &format!("name = 'app'\n{pages}"))]);
    fails(&orama, dir, &["deploy"], &["computed name", "esbuild"]).await;

    install(dir, &["esbuild"]);
    let worker = "main = 'dist/_worker.js/index.js'\nrules = [{ type = 'ESModule', globs = ['**/*.js', '*.mjs'] }]";
    for (label, keys) in [
        ("pages", pages.to_owned()),
        ("unbundled", format!("{worker}\nno_bundle = true")),
        ("found", format!("{worker}\nfind_additional_modules = true")),
    ] {
        let library = format!("export const value = '{label}';");
        write(
            dir,
            &[
                ("wrangler.toml", &format!("name = 'app'\n{keys}")),
                ("dist/_worker.js/lib.mjs", &library),
            ],
        );
        orama.ok_in(dir, &["deploy"]).await;
        let expected = json!([label, "text", "rejected", "import(x)"]);
        assert_eq!(visit(&node, &tenant, "app/x").await.json(), expected);
    }
}
