//! Tells the developer where a deployed function is reached.

use orama_proto::function::FunctionInfo;

use crate::error::Result;
use crate::output::{Output, printable};

/// The query parameter that asks for [`FunctionInfo::urls`].
pub const QUERY: (&str, &str) = ("urls", "1");

/// The URLs of the site that the function serves.
pub fn of_site(function: &FunctionInfo) -> Option<&[String]> {
    function.urls.as_ref()?.site.as_deref()
}

/// The site's URLs, or else the URL below `gateway`, which is known to work from this machine.
pub fn of(function: &FunctionInfo, gateway: &str) -> Vec<String> {
    let Some(invoke) = function.invoke_url(gateway) else {
        return Vec::new();
    };
    match of_site(function) {
        Some(site) if !site.is_empty() => site.to_vec(),
        _ => vec![invoke],
    }
}

/// Prints the lines below "Deployed …".
pub fn print(out: &mut Output, function: &FunctionInfo, gateway: &str) -> Result<()> {
    let mut lines = lines(function, gateway).into_iter();
    lines.try_for_each(|line| out.line(printable(&line)))
}

fn lines(function: &FunctionInfo, gateway: &str) -> Vec<String> {
    let urls = of(function, gateway);
    if urls.is_empty() {
        return vec!["  URL:     none; triggers and other functions invoke it".into()];
    }
    let remark = match (function.options.has_socket_handlers(), function.is_public) {
        (true, true) => " (a WebSocket)",
        (true, false) => " (a WebSocket; needs an API key or a token)",
        (false, true) => "",
        (false, false) => " (needs an API key or a token)",
    };
    let urls = urls.iter().map(|url| format!("  URL:     {url}{remark}"));
    let note = site_note(function).map(|note| format!("  Site:    {note}"));
    urls.chain(note).collect()
}

/// Explains why a function with `site` has no URL of a site.
fn site_note(function: &FunctionInfo) -> Option<String> {
    if !function.options.site {
        return None;
    }
    let namespace = &function.namespace;
    match of_site(function) {
        None => Some(
            "not served by this function, which is disabled or was deployed before another site"
                .into(),
        ),
        Some([]) => Some(format!(
            "no host name yet. The operator starts the nodes with --base-domain DOMAIN, \
             or runs `orama domain add DOMAIN --namespace {namespace}`"
        )),
        Some(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn printed(fields: &Value) -> String {
        let mut function = json!({
            "id": "i", "name": "f", "namespace": "shop", "version": 1, "wasm_cid": "c", "memory_limit_mb": 64,
            "timeout_seconds": 30, "is_public": true, "retry_count": 0, "retry_delay_seconds": 5, "status": "active",
            "created_at": "2026-01-02T03:04:05Z", "updated_at": "2026-01-02T03:04:05Z", "created_by": "shop",
        });
        for (name, value) in fields.as_object().unwrap() {
            function[name] = value.clone();
        }
        lines(&serde_json::from_value(function).unwrap(), "http://g").join("\n")
    }

    #[test]
    fn each_kind_of_function_gets_its_url_or_a_reason() {
        for (fields, expected) in [
            (json!({}), "http://g/v1/invoke/shop/f"),
            (json!({"pages_cid": "c"}), "http://g/v1/invoke/shop/f/"),
            (json!({"is_public": false}), "/f/invoke (needs an API key"),
            (json!({"ws_persistent": true}), "/f/ws?namespace=shop"),
            (json!({"is_internal": true}), "none;"),
            (json!({"site": true, "urls": {}}), "another site"),
            (json!({"site": true, "urls": {"site": []}}), "no host name"),
            (
                json!({"site": true, "urls": {"site": ["https://a/"]}}),
                "URL:     https://a/",
            ),
        ] {
            let text = printed(&fields);
            assert!(text.contains(expected), "{fields}: {text}");
        }
    }
}
