//! Hashes and verifies the passwords of end users.
//!
//! A hash deliberately takes about 20 ms of CPU and 19 MiB, to make guessing expensive. Only a few run at a time, on
//! threads that run no functions.

use std::sync::Arc;

use argon2::password_hash::phc::PasswordHash;
use argon2::password_hash::{PasswordHasher, PasswordVerifier};
use argon2::{Argon2, Params};
use icu_normalizer::{ComposingNormalizer, DecomposingNormalizer};
use orama_proto::Namespace;
use orama_proto::limits::{KIB, MIB, PASSWORD_MAX_BYTES};
use tokio::sync::Semaphore;
use zeroize::Zeroizing;

use crate::admission::cpu::thread_cpu_time;
use crate::instrumentation::metering::{Metering, Quantity};
use crate::keyed_semaphore::KeyedSemaphore;

/// The maximum memory and passes of a hash. An imported hash has its own parameters.
const MEMORY_MAX_KIB: u32 = (64 * MIB / KIB) as u32;
const PASSES_MAX: u32 = 4;
/// This cost takes about a second. Supabase uses 10.
const BCRYPT_COST_MAX: u32 = 14;
/// A dummy hash for unknown users, with the default parameters and a digest that no password produces.
const DUMMY_HASH: &str = "$argon2id$v=19$m=19456,t=2,p=1$AAAAAAAAAAAAAAAAAAAAAA$AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA";

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum PasswordError {
    #[error("the password is empty")]
    Empty,
    #[error("a password has at most {PASSWORD_MAX_BYTES} bytes")]
    TooLong,
    #[error(
        "the hash must come from `hash_password`, be an Argon2 hash with up to 64 MiB and 4 passes, or be a bcrypt hash with a cost of up to {BCRYPT_COST_MAX}"
    )]
    InvalidHash,
    #[error("{0}")]
    Argon2(argon2::password_hash::Error),
    #[error("this node is shutting down")]
    ShuttingDown,
    #[error("the computation was interrupted")]
    Interrupted,
}

/// A hash whose cost is within the limits.
enum StoredHash {
    Argon2(Box<PasswordHash>),
    Bcrypt(String),
}

impl StoredHash {
    fn parse(text: &str) -> Result<Self, PasswordError> {
        // `$2x$` marks the hashes of a faulty implementation, which the library would compute differently.
        if ["$2a$", "$2b$", "$2y$"]
            .iter()
            .any(|prefix| text.starts_with(prefix))
        {
            let parts: bcrypt::HashParts = text.parse().map_err(|_| PasswordError::InvalidHash)?;
            let is_within_limits = (4..=BCRYPT_COST_MAX).contains(&parts.get_cost());
            return is_within_limits
                .then(|| Self::Bcrypt(text.to_owned()))
                .ok_or(PasswordError::InvalidHash);
        }
        let hash = PasswordHash::new(text).map_err(|_| PasswordError::InvalidHash)?;
        let params = Params::try_from(&hash).map_err(|_| PasswordError::InvalidHash)?;
        let is_argon2 =
            argon2::Algorithm::try_from(hash.algorithm.as_str()).is_ok() && hash.hash.is_some();
        if !is_argon2 || params.m_cost() > MEMORY_MAX_KIB || params.t_cost() > PASSES_MAX {
            return Err(PasswordError::InvalidHash);
        }
        Ok(Self::Argon2(Box::new(hash)))
    }

    fn matches(&self, password: &[u8]) -> bool {
        match self {
            Self::Argon2(hash) => Argon2::default().verify_password(password, &**hash).is_ok(),
            // It fails only for a format or a cost that `parse` has rejected.
            Self::Bcrypt(hash) => {
                // bcrypt repeats its key after a NUL, so that "a\0a" would match the hash of "a".
                !password.contains(&0)
                    && bcrypt::verify(password, hash).is_ok_and(|matches| matches)
            }
        }
    }
}

pub(crate) struct Passwords {
    /// Limits all namespaces together to half of the CPUs.
    node_permits: Arc<Semaphore>,
    /// Allows one hash at a time per namespace, so that a burst of logins does not delay other namespaces.
    namespace_permits: KeyedSemaphore<Namespace>,
    metering: Metering,
}

impl Passwords {
    pub(crate) fn new(metering: Metering) -> Self {
        let cpus = std::thread::available_parallelism().map_or(1, usize::from);
        Self {
            node_permits: Arc::new(Semaphore::new(cpus.div_ceil(2))),
            namespace_permits: KeyedSemaphore::new(1),
            metering,
        }
    }

    /// Hashes a password. The result includes the salt and the parameters.
    pub(crate) async fn hash(
        &self,
        namespace: &Namespace,
        password: Zeroizing<String>,
    ) -> Result<String, PasswordError> {
        check_length(&password)?;
        // `check` always tries NFC.
        let [_, composed, _] = unicode_forms(&password);
        let hash = move || Argon2::default().hash_password(composed.as_bytes());
        let hash = self.compute(namespace, hash).await?;
        hash.map(|hash| hash.to_string())
            .map_err(PasswordError::Argon2)
    }

    /// Whether a password matches a hash, in any Unicode form. An empty hash stands for an unknown user: it matches
    /// nothing, but takes as long, so that timing does not reveal which users exist.
    pub(crate) async fn check(
        &self,
        namespace: &Namespace,
        password: Zeroizing<String>,
        hash: String,
    ) -> Result<bool, PasswordError> {
        let hash = StoredHash::parse(if hash.is_empty() { DUMMY_HASH } else { &hash })?;
        // Such a password cannot be set. It is a wrong input of an end user, and no failure.
        if check_length(&password).is_err() {
            return Ok(false);
        }
        let check = move || {
            let forms = unicode_forms(&password);
            let mut distinct = (0..forms.len()).filter(|&at| !forms[..at].contains(&forms[at]));
            distinct.any(|at| hash.matches(forms[at].as_bytes()))
        };
        self.compute(namespace, check).await
    }

    /// Waits for the permits, runs the work and bills its CPU time.
    pub(crate) async fn compute<T: Send + 'static>(
        &self,
        namespace: &Namespace,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, PasswordError> {
        let shutdown_error = |_| PasswordError::ShuttingDown;
        let namespace_permit = self
            .namespace_permits
            .for_key(namespace)
            .acquire_owned()
            .await
            .map_err(shutdown_error)?;
        let permit = Arc::clone(&self.node_permits)
            .acquire_owned()
            .await
            .map_err(shutdown_error)?;
        let account = self.metering.account(namespace.as_str());
        let task = tokio::task::spawn_blocking(move || {
            // The work continues if its caller is cancelled, so it must own the permits.
            let _permits = (namespace_permit, permit);
            let before = thread_cpu_time();
            let result = work();
            if let Some(account) = account {
                let used = thread_cpu_time().saturating_sub(before);
                account.add_time(Quantity::CpuMicros, used);
            }
            result
        });
        let result = task.await;
        result.map_err(|_| PasswordError::Interrupted)
    }
}

/// The password as given, in NFC and in NFD. Keyboards differ in whether `é` is one code point or two.
fn unicode_forms(password: &str) -> [Zeroizing<String>; 3] {
    let composed = ComposingNormalizer::new_nfc().normalize(password);
    let decomposed = DecomposingNormalizer::new_nfd().normalize(password);
    [password.into(), composed, decomposed].map(|form| Zeroizing::new(form.into_owned()))
}

fn check_length(password: &str) -> Result<(), PasswordError> {
    match password.len() {
        0 => Err(PasswordError::Empty),
        1..=PASSWORD_MAX_BYTES => Ok(()),
        _ => Err(PasswordError::TooLong),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_the_correct_password_matches() {
        let passwords = Passwords::new(Metering::default());
        let ns = Namespace::parse("shop").unwrap();
        let text = |text: &str| Zeroizing::new(text.to_owned());
        let mut billed = passwords.metering.cursor();
        let hash = passwords.hash(&ns, text("correct horse")).await.unwrap();
        assert!(billed.take()[0].1[Quantity::CpuMicros] > 1_000);
        assert!(
            hash.starts_with("$argon2id$v=19$m=19456,t=2,p=1$"),
            "{hash}"
        );
        assert_ne!(
            passwords.hash(&ns, text("correct horse")).await.unwrap(),
            hash
        );
        let check = async |password: &str, hash: &str| {
            passwords.check(&ns, text(password), hash.to_owned()).await
        };
        assert_eq!(check("correct horse", &hash).await, Ok(true));
        assert_eq!(check("correct horsE", &hash).await, Ok(false));
        // This hash would need 4 GiB.
        let too_much_memory = hash.replace("m=19456", "m=4194304");
        let too_many_passes = hash.replace("t=2", "t=4000000");
        for hash in ["secret", &too_much_memory, &too_many_passes] {
            assert!(check("correct horse", hash).await.is_err(), "{hash}");
        }
        assert!(passwords.hash(&ns, text("")).await.is_err());
        assert!(passwords.hash(&ns, text(&"x".repeat(1_025))).await.is_err());
    }

    #[tokio::test]
    async fn bcrypt_is_verified_up_to_a_cost() {
        let passwords = Passwords::new(Metering::default());
        let ns = Namespace::parse("shop").unwrap();
        let check = async |password: &str, hash: &str| {
            let password = Zeroizing::new(password.to_owned());
            passwords.check(&ns, password, hash.to_owned()).await
        };
        // A test vector of Openwall's crypt_blowfish.
        let hash = "$2a$05$CCCCCCCCCCCCCCCCCCCCC.E5YPO9kmyuRGyh0XouQYb4YMJKvyOeW";
        for version in ["$2a", "$2b", "$2y"] {
            assert_eq!(check("U*U", &hash.replace("$2a", version)).await, Ok(true));
        }
        for wrong in ["U*U*", "U*U\0U*U", "", &"x".repeat(2_000)] {
            assert_eq!(check(wrong, hash).await, Ok(false));
        }
        for invalid in [
            &hash.replace("$05", "$15"),
            &hash.replace("$05", "$03"),
            &hash.replace("$2a", "$2x"),
            &hash[..59],
            "$scrypt$m=19456,t=2,p=1$AAAAAAAAAAAAAAAAAAAAAA$AAAAAAAAAAAAAAAAAAAAAA",
        ] {
            assert_eq!(
                check("U*U", invalid).await,
                Err(PasswordError::InvalidHash),
                "{invalid}"
            );
        }
    }

    #[tokio::test]
    async fn unicode_forms_match_each_other() {
        let passwords = Passwords::new(Metering::default());
        let ns = Namespace::parse("shop").unwrap();
        let text = |text: &str| Zeroizing::new(text.to_owned());
        let composed = "vi\u{1ec7}t";
        let decomposed = "vie\u{323}\u{302}t";
        let mixed = "vi\u{ea}\u{323}t";
        for (stored, given) in [
            (composed, decomposed),
            (decomposed, mixed),
            (mixed, composed),
        ] {
            let hash = passwords.hash(&ns, text(stored)).await.unwrap();
            assert_eq!(passwords.check(&ns, text(given), hash).await, Ok(true));
        }
        // Older releases hashed every form unchanged.
        let old = Argon2::default().hash_password(mixed.as_bytes()).unwrap();
        assert_eq!(
            passwords.check(&ns, text(mixed), old.to_string()).await,
            Ok(true)
        );
    }

    #[tokio::test]
    async fn a_missing_hash_costs_as_much_as_a_real_one() {
        let passwords = Passwords::new(Metering::default());
        let ns = Namespace::parse("shop").unwrap();
        let password = || Zeroizing::new("correct horse".to_owned());
        let real = passwords.hash(&ns, password()).await.unwrap();
        assert!(real.split('$').take(4).eq(DUMMY_HASH.split('$').take(4)));
        assert_eq!(real.len(), DUMMY_HASH.len());

        let permit = passwords
            .namespace_permits
            .for_key(&ns)
            .acquire_owned()
            .await
            .unwrap();
        let mut check = std::pin::pin!(passwords.check(&ns, password(), String::new()));
        assert!(futures::poll!(&mut check).is_pending());
        drop(permit);
        assert_eq!(check.await, Ok(false));
    }

    #[tokio::test]
    async fn hashing_keeps_its_permit_when_the_caller_is_cancelled() {
        let passwords = Passwords::new(Metering::default());
        let ns = Namespace::parse("shop").unwrap();
        let (started_tx, started_rx) = tokio::sync::oneshot::channel();
        let (finish_tx, finish_rx) = std::sync::mpsc::channel::<()>();
        let work = move || {
            started_tx.send(()).unwrap();
            finish_rx.recv().unwrap();
        };
        tokio::select! {
            _ = passwords.compute(&ns, work) => panic!("the work ended before the test released it"),
            started = started_rx => started.unwrap(),
        }
        let semaphore = passwords.namespace_permits.for_key(&ns);
        assert!(semaphore.try_acquire().is_err());
        finish_tx.send(()).unwrap();
        drop(semaphore.acquire().await.unwrap());
    }
}
