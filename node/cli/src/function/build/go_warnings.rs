//! Warnings about Go programs that build, but would not do what their author expects.

use std::fs;

use super::go_patches::{CHOOSES_TRANSPORT, HAS_SOCKETS};
use crate::function::project::Project;
use crate::output::Output;

/// Go keeps the names of all linked functions in a module, for its stack traces.
const SERVES_LISTENER: &str = "net/http.(*Server).Serve\0";
const USES_ADAPTER: &str = "orama/fn/web.";
const SENDS_REQUESTS: &str = "net/http.(*Transport).dialConn\0";
const DIALS: &str = "net.(*Dialer).DialContext\0";

pub(super) fn contains(module: &[u8], text: &str) -> bool {
    memchr::memmem::find(module, text.as_bytes()).is_some()
}

/// Warns of code that needs sockets. Go gives it a network in memory, so its errors do not name the cause.
pub fn warn_of_sockets(module: &[u8], out: &mut Output) {
    if contains(module, SERVES_LISTENER) && !contains(module, USES_ADAPTER) {
        out.warn(
            "a function cannot listen on a port: replace http.ListenAndServe with web.Serve(handler) from orama/fn/web",
        );
    }
    if contains(module, SENDS_REQUESTS) && !contains(module, CHOOSES_TRANSPORT) {
        out.warn(
            "in this module, an http.Transport fails with \"Connection refused\", except for http.DefaultTransport \
             with orama/fn/httpclient imported; let orama build it, without build.command or -overlay",
        );
    } else if contains(module, DIALS) && !contains(module, HAS_SOCKETS) {
        out.warn(
            "in this module, net.Dial fails with \"Connection refused\"; let orama build it, without build.command or -overlay",
        );
    }
}

/// Warns if a function registers WebSocket handlers without `ws_persistent` or `ws_events`. It would silently return nothing.
///
/// This searches the sources, because every module contains the SDK's WebSocket exports.
pub fn warn_of_unused_socket_handlers(project: &Project, out: &mut Output) {
    if project.manifest.spec.options.has_socket_handlers() {
        return;
    }
    for name in project.go_files().unwrap_or_default() {
        let text = fs::read_to_string(project.dir.join(&name)).unwrap_or_default();
        let mut lines = text.lines().map(str::trim_start);
        if lines.any(|line| !line.starts_with("//") && line.contains("fn.OnFrame(")) {
            out.warn(format_args!(
                "{name} gives fn.OnFrame a handler, which is called only with `ws_persistent: true` or `ws_events: true` in function.yaml"
            ));
            return;
        }
    }
}
