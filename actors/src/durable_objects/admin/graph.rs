//! Describes a value that JSON cannot hold, much as a JavaScript console does.
//! `sdk/js/runtime/bindings/durable-objects/value-graph.js` defines the graph that it is stored as.
//!
//! The graph is the tenant's. Each node is described once, so the text grows only in proportion to the graph.

use data_encoding::HEXLOWER;
use orama_proto::Timestamp;
use orama_proto::limits::KIB;
use serde_json::{Map, Value};

/// Parsed JSON takes many times the memory of its text.
const GRAPH_MAX_BYTES: usize = 128 * KIB;
const DEPTH_MAX: usize = 32;
const EXCERPT_BYTES: usize = 32;

/// Returns `None` if the graph is malformed or too large.
pub(super) fn describe(json: &str, binary: &[u8]) -> Option<String> {
    if json.len() > GRAPH_MAX_BYTES {
        return None;
    }
    let graph: Vec<Value> = serde_json::from_str(json).ok()?;
    let mut describer = Describer {
        graph: &graph,
        binary,
        seen: vec![false; graph.len()],
        depth: 0,
    };
    describer.slot(graph.first()?)
}

/// The first bytes in hexadecimal.
pub(super) fn hex_excerpt(bytes: &[u8]) -> String {
    let (start, rest) = bytes.split_at(bytes.len().min(EXCERPT_BYTES));
    let ellipsis = if rest.is_empty() { "" } else { "…" };
    format!("<{}{ellipsis}>", HEXLOWER.encode(start))
}

fn index(value: &Value) -> Option<usize> {
    usize::try_from(value.as_u64()?).ok()
}

struct Describer<'a> {
    graph: &'a [Value],
    binary: &'a [u8],
    seen: Vec<bool>,
    depth: usize,
}

impl<'a> Describer<'a> {
    fn slot(&mut self, slot: &Value) -> Option<String> {
        let Some(parts) = slot.as_array() else {
            return Some(slot.to_string());
        };
        let first = parts.first()?;
        match first.as_str() {
            None => self.reference(index(first)?),
            Some("undefined") => Some("undefined".to_owned()),
            Some("number") => Some(parts.get(1)?.as_str()?.to_owned()),
            Some("bigint") => Some(format!("{}n", parts.get(1)?.as_str()?)),
            Some(_) => None,
        }
    }

    fn reference(&mut self, position: usize) -> Option<String> {
        let node = self.graph.get(position)?;
        if self.depth == DEPTH_MAX {
            return Some("…".to_owned());
        }
        if std::mem::replace(self.seen.get_mut(position)?, true) {
            return Some("[repeated]".to_owned());
        }
        self.depth += 1;
        let text = self.node(node);
        self.depth -= 1;
        text
    }

    /// Indexing a `Value` returns null for a missing element, and never panics.
    fn node(&mut self, node: &Value) -> Option<String> {
        if let Some(fields) = node.as_object() {
            return self.fields(fields);
        }
        let kind = node[0].as_str()?;
        let content = &node[1];
        Some(match kind {
            "Array" => format!("[{}]", self.list(content, Self::slot)?),
            "Set" => format!("Set {{{}}}", self.list(content, Self::slot)?),
            "Map" => format!("Map {{{}}}", self.list(content, Self::pair)?),
            "SparseArray" => format!("Array({content}) {}", self.fields(node[2].as_object()?)?),
            "Date" => match content.as_u64().and_then(|it| it.checked_mul(1000)) {
                Some(micros) => format!("Date({})", Timestamp(micros)),
                None => format!("Date({})", self.slot(content)?),
            },
            "RegExp" => format!("/{}/{}", content.as_str()?, node[2].as_str()?),
            "Boxed" => format!("Object({})", self.slot(content)?),
            "Error" | "DOMException" => format!("{}({})", content.as_str()?, node[2]),
            "Headers" => format!("Headers {content}"),
            "ArrayBuffer" | "Blob" | "File" => {
                let bytes = self.bytes(content)?;
                format!("{kind}({}) {}", bytes.len(), hex_excerpt(bytes))
            }
            "View" => self.view(node)?,
            _ => return None,
        })
    }

    fn list(
        &mut self,
        items: &Value,
        describe: fn(&mut Self, &Value) -> Option<String>,
    ) -> Option<String> {
        let mut texts = Vec::new();
        for item in items.as_array()? {
            texts.push(describe(self, item)?);
        }
        Some(texts.join(", "))
    }

    fn pair(&mut self, pair: &Value) -> Option<String> {
        let key = self.slot(&pair[0])?;
        Some(format!("{key} => {}", self.slot(&pair[1])?))
    }

    fn fields(&mut self, fields: &Map<String, Value>) -> Option<String> {
        let mut texts = Vec::new();
        for (name, slot) in fields {
            let name = Value::from(name.as_str());
            texts.push(format!("{name}: {}", self.slot(slot)?));
        }
        Some(format!("{{{}}}", texts.join(", ")))
    }

    /// A typed array or a `DataView`, with the bytes that it covers.
    fn view(&self, node: &Value) -> Option<String> {
        let kind = node[1].as_str()?;
        let buffer = self.graph.get(index(&node[2][0])?)?;
        let length = index(&node[4])?;
        let bits = kind.trim_matches(char::is_alphabetic).parse::<usize>();
        let size = length.checked_mul(bits.unwrap_or(8) / 8)?;
        let from_offset = self.bytes(&buffer[1])?.get(index(&node[3])?..)?;
        let excerpt = hex_excerpt(from_offset.get(..size)?);
        Some(format!("{kind}({length}) {excerpt}"))
    }

    fn bytes(&self, range: &Value) -> Option<&'a [u8]> {
        let from_offset = self.binary.get(index(&range[0])?..)?;
        from_offset.get(..index(&range[1])?)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn values_are_described_like_javascript() {
        for (graph, expected) in [
            (json!([["number", "NaN"]]), "NaN"),
            (json!([[1], ["Date", 0]]), "Date(1970-01-01T00:00:00Z)"),
            (json!([[1], ["RegExp", "a+", "g"]]), "/a+/g"),
            (
                json!([
                    [1],
                    ["Map", [["a", ["bigint", "1"]], [2, [2]]]],
                    ["Set", [null]]
                ]),
                r#"Map {"a" => 1n, 2 => Set {null}}"#,
            ),
            (json!([[1], {"me": [1]}]), r#"{"me": [repeated]}"#),
            (
                json!([
                    [1],
                    ["View", "Uint16Array", [2], 2, 1],
                    ["ArrayBuffer", [0, 4], null]
                ]),
                "Uint16Array(1) <0304>",
            ),
            (
                json!([[1], ["Error", "TypeError", "no", null, {}, {}]]),
                r#"TypeError("no")"#,
            ),
        ] {
            let text = describe(&graph.to_string(), &[1, 2, 3, 4]);
            assert_eq!(text.as_deref(), Some(expected));
        }
    }

    #[test]
    fn malformed_graphs_have_no_description() {
        for graph in [
            json!([]),
            json!({}),
            json!([[]]),
            json!([[0]]),
            json!([[-1]]),
            json!([[1], 7]),
            json!([[1], ["Map"]]),
            json!([[1], ["Unheard"]]),
            json!([[1], ["Blob", [u64::MAX, u64::MAX]]]),
            json!([[1], ["View", "Float64Array", [1], 0, u64::MAX]]),
        ] {
            assert_eq!(describe(&graph.to_string(), &[1]), None, "{graph}");
        }
    }

    #[test]
    fn deep_graph_with_shared_nodes_stays_short() {
        let mut graph = vec![json!([1])];
        graph.extend((2..2000).map(|next| json!(["Array", [[next], [next]]])));
        graph.push(json!({}));
        let text = describe(&Value::from(graph).to_string(), &[]).unwrap();
        assert!(text.len() < 1000, "{text}");
    }
}
