//! The request head of an outsider's asynchronous invocation. It is encrypted, because any header may be a credential.
//!
//! It is stored in front of the event's input, where the queue's quotas count it. The column `caller` has its length.

use std::sync::Arc;

use orama_proto::sealed::WrappedKey;
use orama_proto::{Namespace, record};

use crate::secrets::vault::{MasterKeys, Purpose, unwrap_bytes, wrap};

const VERSION: u8 = 1;

pub(crate) fn seal(masters: &MasterKeys, namespace: &Namespace, head: &str) -> Option<Vec<u8>> {
    let sealed = wrap(masters, Purpose::RequestHead(namespace), head.as_bytes()).ok()?;
    record::encode(VERSION, &sealed).ok()
}

/// `None` if its master key is gone, or the namespace was restored under another name.
pub(crate) fn open(masters: &MasterKeys, namespace: &Namespace, sealed: &[u8]) -> Option<Arc<str>> {
    let sealed: WrappedKey = record::decode(VERSION, sealed).ok()?;
    let head = unwrap_bytes(masters, Purpose::RequestHead(namespace), &sealed).ok()?;
    str::from_utf8(&head).ok().map(Arc::from)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_head_opens_only_with_its_key_and_namespace() {
        let new_keys = || MasterKeys::parse(&MasterKeys::generate()).unwrap();
        let keys = new_keys();
        let shop = "shop".parse().unwrap();
        let sealed = seal(&keys, &shop, "session=secret").unwrap();
        assert!(!String::from_utf8_lossy(&sealed).contains("secret"));
        assert_eq!(
            open(&keys, &shop, &sealed).as_deref(),
            Some("session=secret")
        );
        assert_eq!(open(&new_keys(), &shop, &sealed), None);
        assert_eq!(open(&keys, &"blog".parse().unwrap(), &sealed), None);
    }
}
