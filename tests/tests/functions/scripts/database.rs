//! `env.DB`, and asynchronous SQL and `invoke`.

use orama_tests::sql::Database;
use orama_tests::{Deploy, Node, Tenant, Upstream, await_record, guests};
use reqwest::Method;
use serde_json::{Value, json};

/// Ranking is allowed only in reads, so the binding must send this WITH statement as a read.
const SEARCH: &str = r#"export default { async fetch(_request, env) {
  await env.DB.exec("CREATE VIRTUAL TABLE words USING fts5(a)\nINSERT INTO words VALUES ('fox')");
  const sql = "WITH m AS (SELECT rank FROM words(?)) SELECT rank < 0, vec_distance_l2(?, ?) FROM m";
  const rows = await env.DB.prepare(sql).bind("fox", Float32Array.of(3, 4), "[0, 0]").raw();
  await env.DB.exec("DROP TABLE words");
  return Response.json(rows);
} };"#;

async fn sql_calls(node: &Node, kind: &str) -> f64 {
    let prefix = format!("orama_sql_calls_total{{kind=\"{kind}\"");
    let metrics = node.metrics_text().await;
    let samples = metrics.lines().filter(|line| line.starts_with(&prefix));
    let value = |line: &str| line.rsplit(' ').next().unwrap().parse::<f64>().unwrap();
    samples.map(value).sum()
}

pub async fn the_binding_behaves_like_d1(tenant: &Tenant) {
    let module = guests::script(include_str!("../../../guests/scripts/d1.js"));
    tenant.deploy(Deploy::new("d1", &module)).await;
    assert_eq!(tenant.invoke("d1", "").await.json(), json!([]));
    let search = Deploy::new("search", &guests::script(SEARCH));
    tenant.deploy(search).await;
    assert_eq!(tenant.invoke("search", "").await.json(), json!([[1, 5]]));

    tenant.set_secret("DB", "a secret").await;
    assert_eq!(tenant.invoke("d1", "").await.json(), "a secret");

    // Clients cannot ask for the binding's row format.
    let (status, _) = (Database::for_tenant(tenant)
        .query("\0SELECT 1", Vec::new())
        .await)
        .failed();
    assert_eq!(status, 400);
}

pub async fn statements_keep_their_order_and_block_nothing(node: &Node, tenant: &Tenant) {
    let module = guests::script(include_str!("../../../guests/scripts/async-sql.js"));
    tenant.deploy(Deploy::new("sql", &module)).await;
    let upstream = Upstream::start(|_| (200, "fetched".to_owned())).await;
    let run = async |name: &str| {
        let input = json!({"name": name, "url": upstream.url});
        tenant.invoke("sql", input.to_string()).await
    };
    assert_eq!(
        run("order").await.json(),
        json!([null, "a", ["CONSTRAINT_VIOLATION", null], 1])
    );
    assert_eq!(run("meanwhile").await.json(), json!(["fetched", false]));
    assert_eq!(
        run("together").await.json(),
        json!([1, "INVALID_ARGUMENT", 10_001, 2])
    );
    assert_eq!(
        run("leading").await.json(),
        json!([0, 2, "Error", 1, 1, 10_001])
    );

    assert_eq!(run("polling").await.json(), true);
    let metrics = node.metrics_text().await;
    let inline = metrics
        .lines()
        .find_map(|line| line.strip_prefix("orama_sql_inline_reads_total "));
    assert!(inline.unwrap().parse::<f64>().unwrap() > 0.0);
    assert_eq!(
        run("crowded").await.json(),
        json!(["RangeError", [{"n": 1}]])
    );

    let reads = sql_calls(node, "read").await;
    let writes = sql_calls(node, "write").await;
    assert_eq!(run("many").await.json(), true);
    assert_eq!(sql_calls(node, "read").await - reads, 12.0);
    assert_eq!(sql_calls(node, "write").await, writes);

    assert_eq!(run("effects").await.json(), json!([2, "abCdefg"]));
    let failed = run("throws").await.expect(500);
    let record = await_record(tenant, "sql", &failed.request_id()).await;
    assert_eq!(run("log").await.json(), "abCdefghi");
    let mut lines = record.wasm_logs.iter().map(|line| &line.message);
    assert!(
        lines.any(|line| line.contains("CONSTRAINT_VIOLATION: UNIQUE constraint failed")),
        "{record:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn parallel_invokes_stay_within_the_limits_of_the_namespace() {
    let builder = Node::builder().env("ORAMA_MAX_RUNNING_PER_NAMESPACE", "4");
    let node = builder.start().await;
    let tenant = node.tenant("shop").await;
    let module = guests::script(include_str!("../../../guests/scripts/fan-out.js"));
    tenant.deploy(Deploy::new("fan", &module)).await;
    let fan_out = async |key: &str, widths: &[u32], meet: u32| -> Value {
        let input = json!({"key": key, "widths": widths, "meet": meet});
        tenant.invoke("fan", input.to_string()).await.json()
    };
    // One call runs in its caller's slot, and three in the namespace's other slots.
    let flat = fan_out("flat", &[8], 4).await;
    assert_eq!(flat, json!({"leaves": 8, "most": 4}));
    // Nested calls finish even when they occupy all of the namespace's concurrency slots.
    let tree = fan_out("tree", &[4, 2, 2], 1).await;
    assert_eq!(tree["leaves"], 16);
    assert!(tree["most"].as_u64().unwrap() <= 4, "{tree}");

    let limits = Some(json!({"limits": {"concurrency": "2"}}));
    let path = "/v1/admin/namespaces/shop/limits";
    node.admin(Method::PATCH, path, limits).await.expect(200);
    let limited = fan_out("limited", &[6], 2).await;
    assert_eq!(limited, json!({"leaves": 6, "most": 2}));

    let source = "import { invoke } from 'orama';
        export default () => invoke('missing').catch((error) => [error.name, error.code]);";
    tenant
        .deploy(Deploy::new("lost", &guests::script(source)))
        .await;
    let lost = tenant.invoke("lost", "").await.json();
    assert_eq!(lost, json!(["OramaError", "NOT_FOUND"]));
}

pub async fn an_argument_that_json_would_lose_is_an_error(tenant: &Tenant) {
    let source = r#"import { db } from "orama";
const stored = async (value) => (await db.query`SELECT ${value} AS text`)[0].text;
const results = (...values) => Promise.all(values.map((value) => stored(value).catch((error) => error.code)));
export default async () => ({
  empty: await results({}, Object.create(null), new (class {})(), Object.assign(new Map(), { toJSON: () => ({}) })),
  error: await stored(Object.assign(new TypeError("a"), { code: 1 })),
  symbol: await stored(Symbol("a")).catch((error) => error.message),
  lost: await results(
    new Set([1]), Promise.resolve(1), /a/,
    new Headers({ a: "b" }), new URLSearchParams("a=b"), new File(["a"], "a.txt"), new Response("a"),
  ),
});"#;
    tenant
        .deploy(Deploy::new("f", &guests::script(source)))
        .await;
    assert_eq!(
        tenant.invoke("f", "").await.json(),
        json!({
            "empty": vec!["{}"; 4],
            "error": r#"{"code":1,"name":"TypeError","message":"a"}"#,
            "symbol": "args[0] is Symbol(a), which cannot be stored",
            "lost": vec!["INVALID_ARGUMENT"; 7],
        })
    );
}
