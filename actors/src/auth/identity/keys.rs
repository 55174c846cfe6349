//! The cluster's own keys, which are replicated as one record that the master key wraps.
//!
//! Until the first rotation, the record has 64 bytes: the pepper, which also signs URLs, and the key that signs tokens.
//! Afterwards it has a version byte, the pepper, and a list of keys for tokens and one for URLs. A list is a count and,
//! for each key, its secret and two times.

use std::time::Duration;

use orama_proto::Timestamp;
use orama_proto::credentials::Signed;
use orama_proto::limits::SIGNING_KEYS_MAX;
use orama_proto::sealed::WrappedKey;
use zeroize::Zeroizing;

use crate::secrets::MasterKeys;
use crate::secrets::vault::{KEY_BYTES, Purpose, VaultError, random, unwrap_bytes, wrap};

const SHORT_FORM_BYTES: usize = 2 * KEY_BYTES;
const TAG_BYTES: usize = 16;
const VERSION: u8 = 1;
const ENTRY_BYTES: usize = KEY_BYTES + 2 * size_of::<u64>();

type Secret = Zeroizing<[u8; KEY_BYTES]>;

/// A key that signs tokens or URLs, or did so and still verifies them.
#[derive(Clone)]
pub(crate) struct SigningKey {
    pub(crate) secret: Secret,
    /// When it begins to sign. `None` for the key with which the cluster began.
    pub(crate) created_at: Option<Timestamp>,
    /// `None` for the newest key.
    pub(crate) retires_at: Option<Timestamp>,
}

impl SigningKey {
    fn original(secret: Secret) -> Self {
        Self {
            secret,
            created_at: None,
            retires_at: None,
        }
    }

    fn generate(created_at: Option<Timestamp>) -> Self {
        Self {
            secret: Zeroizing::new(random::bytes()),
            created_at,
            retires_at: None,
        }
    }

    fn verifies_at(&self, time: Timestamp) -> bool {
        self.retires_at.is_none_or(|retires_at| time < retires_at)
    }
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{SIGNING_KEYS_MAX} keys for {0} still verify, which is the limit: wait until one retires, or retire them now"
)]
pub(crate) struct TooManyKeys(Signed);

/// The pepper for hashes of credentials, which never changes, and the signing keys. It has no `Debug`, so that nothing
/// can print it.
#[derive(Clone)]
pub(crate) struct PlatformKeys {
    pepper: Secret,
    tokens: Vec<SigningKey>,
    urls: Vec<SigningKey>,
}

impl PlatformKeys {
    pub(crate) fn generate() -> Self {
        let pepper = Zeroizing::new(random::bytes());
        Self::original(pepper, Zeroizing::new(random::bytes()))
    }

    fn original(pepper: Secret, token_key: Secret) -> Self {
        Self {
            tokens: vec![SigningKey::original(token_key)],
            urls: vec![SigningKey::original(pepper.clone())],
            pepper,
        }
    }

    /// Encrypts the keys for replication.
    pub(crate) fn wrap(&self, masters: &MasterKeys) -> Result<WrappedKey, VaultError> {
        wrap(masters, Purpose::Platform, &self.encode())
    }

    /// Reverses [`Self::wrap`].
    pub(crate) fn unwrap(masters: &MasterKeys, wrapped: &WrappedKey) -> Result<Self, VaultError> {
        let bytes = unwrap_bytes(masters, Purpose::Platform, wrapped)?;
        Self::decode(&bytes)
            .ok_or_else(|| VaultError::Damaged("the cluster's own key record".to_owned()))
    }

    pub(crate) fn pepper(&self) -> &[u8] {
        self.pepper.as_slice()
    }

    /// The keys of a kind, newest first.
    pub(crate) fn signing_keys(&self, kind: Signed) -> &[SigningKey] {
        match kind {
            Signed::Tokens => &self.tokens,
            Signed::Urls => &self.urls,
        }
    }

    /// Whether the record has the long form.
    fn has_rotated(&self) -> bool {
        let mut keys = self.tokens.iter().chain(&self.urls);
        keys.any(|key| key.created_at.is_some())
    }

    /// Like [`Self::has_rotated`], for a record that this node cannot unwrap.
    pub(crate) fn is_rotated_record(wrapped: &WrappedKey) -> bool {
        wrapped.ciphertext.len() > SHORT_FORM_BYTES + TAG_BYTES
    }

    /// Whether the key that signs URLs was created after that of `other`. An original key is the oldest.
    pub(crate) fn has_newer_url_key_than(&self, other: &Self) -> bool {
        let created_at = |keys: &Self| keys.urls.first().and_then(|key| key.created_at);
        created_at(self) > created_at(other)
    }

    #[cfg(test)]
    pub(crate) fn rotate(
        &mut self,
        kind: Signed,
        now: Timestamp,
        retire_after: Duration,
    ) -> Result<(), TooManyKeys> {
        self.rotate_later(kind, now, Duration::ZERO, retire_after)
    }

    /// Adds a key that begins to sign after `sign_after`. The key that signs now, and any that waits to sign, retire
    /// `retire_after` later. Earlier keys keep their time. With zero, all keys of the kind are dropped, so that their
    /// retirement depends on no node's clock.
    pub(crate) fn rotate_later(
        &mut self,
        kind: Signed,
        now: Timestamp,
        sign_after: Duration,
        retire_after: Duration,
    ) -> Result<(), TooManyKeys> {
        self.drop_retired(now);
        let keys = match kind {
            Signed::Tokens => &mut self.tokens,
            Signed::Urls => &mut self.urls,
        };
        if retire_after.is_zero() {
            keys.clear();
        }
        if keys.len() >= SIGNING_KEYS_MAX {
            return Err(TooManyKeys(kind));
        }
        let after = |delay: Duration| {
            let micros = u64::try_from(delay.as_micros()).unwrap_or(u64::MAX);
            Some(Timestamp(now.0.saturating_add(micros)))
        };
        let retires_at = after(sign_after.saturating_add(retire_after));
        for key in keys.iter_mut() {
            key.retires_at = key.retires_at.into_iter().chain(retires_at).min();
            if kind == Signed::Urls || key.created_at <= Some(now) {
                break;
            }
        }
        keys.insert(0, SigningKey::generate(after(sign_after)));
        Ok(())
    }

    /// The keys for a backup. Its token key has signed nothing, and only fills the record.
    pub(crate) fn for_backup(&self) -> Self {
        self.clone().with_token_key(None)
    }

    /// The keys that a restore installs. The new token key is not an original one, so it also retires the refresh tokens
    /// that the pepper signed.
    pub(crate) fn restored(self) -> Self {
        self.with_token_key(Some(Timestamp::now()))
    }

    fn with_token_key(mut self, created_at: Option<Timestamp>) -> Self {
        self.tokens = vec![SigningKey::generate(created_at)];
        self.drop_retired(Timestamp::settled());
        self
    }

    fn drop_retired(&mut self, now: Timestamp) {
        self.tokens.retain(|key| key.verifies_at(now));
        self.urls.retain(|key| key.verifies_at(now));
    }

    fn encode(&self) -> Zeroizing<Vec<u8>> {
        // The full capacity is reserved, because growing would leave copies of the secrets behind.
        let entries = self.tokens.len() + self.urls.len();
        let mut bytes = Zeroizing::new(Vec::with_capacity(3 + KEY_BYTES + entries * ENTRY_BYTES));
        if let [token_key] = self.tokens.as_slice()
            && !self.has_rotated()
        {
            bytes.extend_from_slice(self.pepper());
            bytes.extend_from_slice(token_key.secret.as_slice());
            return bytes;
        }
        bytes.push(VERSION);
        bytes.extend_from_slice(self.pepper());
        for keys in [&self.tokens, &self.urls] {
            bytes.push(u8::try_from(keys.len()).unwrap_or(u8::MAX));
            for key in keys {
                bytes.extend_from_slice(key.secret.as_slice());
                for time in [key.created_at, key.retires_at] {
                    bytes.extend_from_slice(&time.unwrap_or_default().0.to_be_bytes());
                }
            }
        }
        bytes
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let mut reader = Reader(bytes);
        if bytes.len() == SHORT_FORM_BYTES {
            return Some(Self::original(reader.secret()?, reader.secret()?));
        }
        if reader.take::<1>()? != [VERSION] {
            return None;
        }
        let keys = Self {
            pepper: reader.secret()?,
            tokens: reader.keys()?,
            urls: reader.keys()?,
        };
        reader.0.is_empty().then_some(keys)
    }
}

/// The unread part of a record.
struct Reader<'a>(&'a [u8]);

impl Reader<'_> {
    fn take<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (taken, rest) = self.0.split_first_chunk::<N>()?;
        self.0 = rest;
        Some(*taken)
    }

    fn secret(&mut self) -> Option<Secret> {
        self.take().map(Zeroizing::new)
    }

    fn keys(&mut self) -> Option<Vec<SigningKey>> {
        let time = |bytes| Some(Timestamp(u64::from_be_bytes(bytes))).filter(|at| at.0 != 0);
        let [count] = self.take::<1>()?;
        let mut keys = Vec::with_capacity(count.into());
        for _ in 0..count {
            keys.push(SigningKey {
                secret: self.secret()?,
                created_at: time(self.take::<8>()?),
                retires_at: time(self.take::<8>()?),
            });
        }
        (count > 0).then_some(keys)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const HOUR: Duration = Duration::from_secs(3600);

    fn secrets(keys: &PlatformKeys, kind: Signed) -> Vec<[u8; KEY_BYTES]> {
        let keys = keys.signing_keys(kind);
        keys.iter().map(|key| *key.secret).collect()
    }

    fn contains(record: &[u8], secret: &[u8]) -> bool {
        record.windows(KEY_BYTES).any(|window| window == secret)
    }

    #[test]
    fn keys_unwrap_only_with_the_same_master_key() {
        let masters = MasterKeys::parse(&MasterKeys::generate()).unwrap();
        let others = MasterKeys::parse(&MasterKeys::generate()).unwrap();
        let mut keys = PlatformKeys::generate();
        for has_rotated in [false, true] {
            let wrapped = keys.wrap(&masters).unwrap();
            let unwrapped = PlatformKeys::unwrap(&masters, &wrapped).unwrap();
            assert_eq!(*unwrapped.encode(), *keys.encode());
            assert_eq!(unwrapped.has_rotated(), has_rotated);
            assert_eq!(PlatformKeys::is_rotated_record(&wrapped), has_rotated);
            assert!(PlatformKeys::unwrap(&others, &wrapped).is_err());
            keys.rotate(Signed::Urls, Timestamp::now(), HOUR).unwrap();
        }
    }

    #[test]
    fn both_forms_keep_their_bytes() {
        let short = [[1u8; 32], [2; 32]].concat();
        let mut keys = PlatformKeys::decode(&short).unwrap();
        assert_eq!(keys.pepper(), [1; 32]);
        assert_eq!(secrets(&keys, Signed::Tokens), [[2; 32]]);
        assert_eq!(secrets(&keys, Signed::Urls), [[1; 32]]);
        assert_eq!(*keys.encode(), short);

        let retire_after = Duration::from_micros(2);
        keys.rotate(Signed::Urls, Timestamp(5), retire_after)
            .unwrap();
        keys.urls[0].secret = Zeroizing::new([3; 32]);
        let entry = |secret: u8, created_at: u64, retires_at: u64| {
            let times = [created_at.to_be_bytes(), retires_at.to_be_bytes()];
            [vec![secret; 32], times.concat()].concat()
        };
        let long = [
            vec![1],
            vec![1; 32],
            vec![1],
            entry(2, 0, 0),
            vec![2],
            entry(3, 5, 0),
            entry(1, 0, 7),
        ];
        assert_eq!(*keys.encode(), long.concat());
    }

    #[test]
    fn number_of_keys_is_limited_but_an_emergency_rotation_always_works() {
        let mut keys = PlatformKeys::generate();
        let now = Timestamp::now();
        for _ in 1..SIGNING_KEYS_MAX {
            keys.rotate(Signed::Tokens, now, HOUR).unwrap();
        }
        let rejected = keys.rotate(Signed::Tokens, now, HOUR);
        assert_eq!(rejected, Err(TooManyKeys(Signed::Tokens)));
        keys.rotate(Signed::Tokens, now, Duration::ZERO).unwrap();
        assert_eq!(keys.tokens.len(), 1);
    }

    #[test]
    fn backups_and_restores_keep_url_keys_but_no_token_key() {
        let mut keys = PlatformKeys::generate();
        keys.rotate(Signed::Tokens, Timestamp::now(), HOUR).unwrap();
        let backup = keys.for_backup();
        assert_eq!(backup.encode().len(), 64);
        for secret in secrets(&keys, Signed::Tokens) {
            assert!(!contains(&backup.encode(), &secret));
        }
        let restored = backup.clone().restored();
        assert!(restored.has_rotated());
        assert_eq!(restored.pepper(), keys.pepper());
        assert!(!contains(
            &restored.encode(),
            &secrets(&backup, Signed::Tokens)[0]
        ));
        keys.rotate(Signed::Urls, Timestamp::now(), HOUR).unwrap();
        let restored = keys.for_backup().restored();
        assert_eq!(
            secrets(&restored, Signed::Urls),
            secrets(&keys, Signed::Urls)
        );
    }

    proptest! {
        #[test]
        fn each_key_verifies_for_the_time_that_its_own_rotation_gave_it(
            steps in prop::collection::vec((any::<bool>(), 0..50u64, 0..100u64), 1..30),
        ) {
            let mut keys = PlatformKeys::generate();
            let pepper = keys.pepper().to_vec();
            let mut now = 1;
            let mut deadlines = Vec::new();
            for (is_tokens, pause, retire_after) in steps {
                let kind = if is_tokens { Signed::Tokens } else { Signed::Urls };
                now += pause;
                let signing = secrets(&keys, kind)[0];
                if keys.rotate(kind, Timestamp(now), Duration::from_micros(retire_after)).is_err() {
                    continue;
                }
                deadlines.push((signing, now + retire_after));
                keys = PlatformKeys::decode(&keys.encode()).unwrap();
                prop_assert_eq!(keys.pepper(), pepper.as_slice());
                for key in keys.tokens.iter().chain(&keys.urls) {
                    let own = deadlines.iter().find(|(secret, _)| *secret == *key.secret);
                    prop_assert_eq!(key.retires_at, own.map(|(_, deadline)| Timestamp(*deadline)));
                    prop_assert!(key.verifies_at(Timestamp(now)));
                }
            }
        }

        #[test]
        fn record_of_a_wrong_length_is_rejected(length in 0..300usize) {
            let mut keys = PlatformKeys::generate();
            keys.rotate(Signed::Tokens, Timestamp::now(), HOUR).unwrap();
            let mut bytes = keys.encode().to_vec();
            let is_valid = length == bytes.len() || length == SHORT_FORM_BYTES;
            bytes.resize(length, 0);
            prop_assert_eq!(PlatformKeys::decode(&bytes).is_some(), is_valid);
        }
    }
}
