//! Tests of `orama key revoke` against a scripted gateway.

use crate::harness::run_mocked;

const NOT_FOUND: &str = r#"{"error":"not found"}"#;

#[tokio::test]
async fn a_key_given_as_an_id_is_neither_sent_nor_printed() {
    let outcome = run_mocked(&["key", "revoke", "ak_SECRET:shop", "--force"], vec![]).await;
    let message = outcome.result.unwrap_err().to_string();
    assert!(
        message.contains("--stdin") && !message.contains("SECRET"),
        "{message}"
    );
    assert!(outcome.requests.is_empty());
}

#[tokio::test]
async fn a_leaked_key_is_looked_up_in_all_namespaces() {
    let words = ["key", "revoke", "key_1", "--leaked", "--force"];
    let outcome = run_mocked(&words, vec![(404, NOT_FOUND)]).await;
    assert!(outcome.result.is_err());
    assert!(outcome.requests[0].starts_with("POST /v1/admin/keys/revoke "));
    // The stored login has a namespace, which the operator did not name.
    assert!(!outcome.requests[0].contains(r#""namespace""#));
}

#[tokio::test]
async fn revoking_continues_after_a_wrong_id_and_skips_descendants() {
    let revoked = r#"{"message":"parent revoked","unconfirmed_nodes":[],"id":"parent","namespace":"default",
        "descendants":["child"],"existed":true,"may_have_untracked_credentials":false}"#;
    let words = ["key", "revoke", "typo", "parent", "child", "--force"];
    let outcome = run_mocked(&words, vec![(404, NOT_FOUND), (200, revoked)]).await;
    assert!(outcome.result.unwrap_err().to_string().contains("typo"));
    assert_eq!(outcome.out, "parent revoked\n");
    assert_eq!(outcome.requests.len(), 2);
}

#[test]
fn piped_keys_may_have_byte_order_marks_crlf_and_blank_lines() {
    let input = "\u{feff}ak_a\r\n\r\n ak_b \n\u{feff}ak_a\nak_c";
    assert_eq!(
        super::distinct_lines(input),
        [(1, "ak_a"), (3, "ak_b"), (5, "ak_c")]
    );
}
