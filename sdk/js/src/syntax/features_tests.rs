use super::*;
use crate::syntax::find_features;

fn features(files: &[&str]) -> Features {
    let mut features = Features::default();
    for source in files {
        find_features(source, &mut features).unwrap();
    }
    features
}

#[test]
fn uses_of_an_extension_choose_the_extended_engine() {
    for source in [
        "typeof WebSocketPair == 'function' ? new\n  WebSocketPair : null",
        "new (globalThis       ).WebSocketPair()",
        "const Pair = WebSocketPair; new Pair()",
        "import { WorkerEntrypoint as e } from 'cloudflare:workers'",
        "import{env,exports as e}from'cloudflare:workers'",
        "export { exports } from 'cloudflare:workers'",
        "import * as w from 'cloudflare:workers'; w.exports.default",
        "this.ctx?.exports.Counter",
        "c.executionCtx.exports",
        "context.exports.default",
        "const fetch = (q, e, c) => c.exports.default",
        "export default{fetch(e,t,r){return r.exports.default.fetch(e)}}",
        "export default{fetch:(e,t,{exports:r})=>r}",
        "export default{fetch(e,t,r){let{exports:n}=r}}",
        "fetch(url, { headers: { Upgrade: 'websocket' } })",
        "fetch(url, { headers: [['upgrade', `WebSocket`]] })",
        "const kind = 'websocket'; headers.set('Upgrade', kind); self.fetch(url, { headers })",
        "if (request.headers.get('Upgrade') === 'websocket') fetch(request)",
        "// WorkerEntrypoint",
        "/* ctx.exports */",
    ] {
        assert!(features(&[source]).uses_extended_engine(), "{source}");
    }
    let reexported = [
        "import { durableObjects } from './sdk.js'",
        "export * from 'orama'",
    ];
    assert!(features(&reexported).uses_extended_engine());
}

#[test]
fn feature_detection_and_similar_names_do_not() {
    for source in [
        "typeof WebSocketPair !== 'undefined'",
        "new Foo(globalThis.WebSocketPair); new MyWebSocketPair()",
        "module.exports = ctx; exports.a = ctx.exportsOf",
        "define(function(e,t,r){r.exports=1}); export default{fetch(e,t,r){}}; r.exports",
        "options.durableObjects",
        "const exports = {}; export { exports as default }",
        "import { db } from 'orama'",
        "fetch(url); open({ upgrade() {}, transport: 'websocket' }, ['te', 'upgrade'])",
    ] {
        assert!(!features(&[source]).uses_extended_engine(), "{source}");
    }
}

#[test]
fn process_is_installed_unless_the_script_only_looks_for_node() {
    for (source, is_installed) in [
        ("const { env } = process", true),
        ("const { env } = globalThis.process", true),
        ("typeof process == 'object' && process?.['env']", true),
        ("const p = process; p.env", true),
        ("// process.env", true),
        ("globalThis.process ? process.versions.node : 0", false),
        ("typeof process == 'object' && process.versions.node", false),
        ("function process() {} process()", false),
    ] {
        assert_eq!(features(&[source]).uses_process(), is_installed, "{source}");
    }
}

#[test]
fn the_need_for_a_bundle_does_not_depend_on_spelling() {
    for source in [
        "x instanceof Buffer",
        "Buffer\n.from(x)",
        "const { Buffer: B } = globalThis",
    ] {
        assert!(features(&[source]).uses_buffer(), "{source}");
    }
    assert!(!features(&["x instanceof ArrayBuffer || y.Buffer"]).uses_buffer());
    assert!(features(&["const a=require(`a`)"]).needs_require());
    assert!(!features(&["typeof require=='function'&&require('a')"]).needs_require());
    assert!(features(&["import (name)"]).has_computed_import());
    assert!(!features(&["import ('a')"]).has_computed_import());
}
