//! Keys and secrets that an earlier release has encrypted can be opened.

use orama_proto::sealed::{SealedValue, WrappedKey};
use orama_proto::{Namespace, SecretName, record};
use serde::Serialize;
use serde::de::DeserializeOwned;
use zeroize::Zeroizing;

use super::envelope::{self, Purpose};
use super::{DataKeys, MasterKeys};
use crate::golden::Golden;

/// The version of the metadata's records, which is not tested here.
const VERSION: u8 = 1;

/// A stored sample. Nonces are random, so a new one always differs.
fn stored<T: Serialize + DeserializeOwned>(
    golden: &mut Golden,
    sample: &str,
    make: impl FnOnce() -> T,
) -> T {
    let bytes = golden.stored(sample, || record::encode(VERSION, &make()).unwrap());
    record::decode(VERSION, &bytes).unwrap()
}

#[test]
fn golden_envelopes_open() {
    let golden = &mut Golden::open("envelopes");
    // 32 bytes of 7, for this test alone.
    let masters = MasterKeys::parse("k1:BwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwc=").unwrap();
    let namespace = Namespace::parse("acme").unwrap();
    let name = SecretName::parse("KEY").unwrap();
    let key = Zeroizing::new([8; 32]);

    let purpose = Purpose::DataKey(&namespace);
    let wrapped: WrappedKey = stored(golden, "data-key", || {
        envelope::wrap(&masters, purpose, &*key).unwrap()
    });
    let data_keys = DataKeys::unwrap(&masters, &namespace, &wrapped).unwrap();

    let wrapped: WrappedKey = stored(golden, "platform-keys", || {
        envelope::wrap(&masters, Purpose::Platform, &[9; 64]).unwrap()
    });
    let keys = envelope::unwrap_bytes(&masters, Purpose::Platform, &wrapped).unwrap();
    assert_eq!(*keys, [9; 64]);

    let sealed: SealedValue = stored(golden, "secret", || {
        envelope::seal(&key, &namespace, &name, 1, b"a value").unwrap()
    });
    let value = data_keys.open(&namespace, &name, &sealed).unwrap();
    assert_eq!(value.as_slice(), b"a value");
}
