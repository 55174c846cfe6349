//! The limits. `tests/guests/workers/bindings/cases/html.js` compares the results with workerd's.

use serde_json::{Value, json};

use super::*;

fn call(
    documents: &mut Documents,
    operation: &str,
    options: &Value,
    first: &str,
) -> Result<Vec<u8>, Error> {
    let options = options.to_string();
    documents.call(
        operation,
        &Request {
            options: options.as_bytes(),
            first: first.as_bytes(),
            second: &[],
        },
    )
}

fn open(selector: &str) -> Result<Documents, Error> {
    let mut documents = Documents::default();
    let options = json!({"id": 1, "handlers": [{"kind": "element", "selector": selector}]});
    call(&mut documents, "open", &options, "").map(|_| documents)
}

fn write(documents: &mut Documents, input: &str, edits: &Value) -> Result<Vec<u8>, Error> {
    call(documents, "scan", &json!(1), input)?;
    call(documents, "apply", &json!(1), &edits.to_string())
}

#[test]
fn the_deepest_selectors_fit_into_the_stack_that_a_guest_leaves() {
    let check = || {
        let nested = |depth| format!("{}a{}", ":not(".repeat(depth), ")".repeat(depth));
        assert!(open(&nested(16)).is_ok() && open(&"a ".repeat(257)).is_ok());
        assert!(open(&nested(17)).is_err() && open(&"a ".repeat(258)).is_err());
    };
    std::thread::Builder::new()
        .stack_size(768 * 1024)
        .spawn(check)
        .unwrap()
        .join()
        .unwrap();
}

#[test]
fn content_counts_as_memory_until_its_end_tag() {
    let mut documents = open("p").unwrap();
    let edits = json!({"0": [{"method": "append", "text": "x".repeat(1 << 20)}]});
    assert_eq!(write(&mut documents, "<p>", &edits).unwrap(), b"<p>");
    assert!(documents.memory() > 1 << 20);
    assert_eq!(
        write(&mut documents, "</p>", &json!({})).unwrap().len(),
        (1 << 20) + 4
    );
    assert!(documents.memory() < 1 << 17);
}

#[test]
fn an_endless_tag_fails_and_closes_the_document() {
    let mut documents = open("p").unwrap();
    write(&mut documents, "<p a='", &json!({})).unwrap();
    let chunk = "x".repeat(SCAN_MAX_BYTES);
    let error = (0..200).find_map(|_| write(&mut documents, &chunk, &json!({})).err());
    assert!(error.unwrap().message.contains("memory limit"));
    assert_eq!(documents.memory(), 0);
    assert!(write(&mut documents, "'>", &json!({})).is_err());
}
