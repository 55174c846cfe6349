//! Host functions for end-user authentication: password hashing and issuing JWTs.

use std::sync::Arc;

use futures::future::BoxFuture;
use orama_proto::Namespace;
use orama_proto::api::{CreateTokenRequest, TokenResponse};
use orama_proto::limits::{JSON_BODY_MAX_BYTES, PASSWORD_MAX_BYTES};
use orama_proto::topology::Release;
use orama_web::Request;
use orama_web::crypto::PasswordHash;
use wasmtime::Caller;
use zeroize::Zeroizing;

use crate::hostfn::bytes::{give, text, warn};
use crate::runtime::guest::Guest;
use crate::runtime::import::{Import, import};
use crate::runtime::memory::split;
use crate::runtime::slices;

/// A computation that takes too long for the thread of a function.
pub(super) type SlowHash = Box<dyn FnOnce() -> Result<Vec<u8>, String> + Send>;

/// What these functions need of the node. Errors are texts for the function's author. The default methods refuse, for
/// tests that need none.
pub trait EndUsers: Send + Sync + 'static {
    /// Signs a token for an end user of the namespace.
    fn issue(
        &self,
        namespace: &Namespace,
        asked: CreateTokenRequest,
    ) -> Result<TokenResponse, String> {
        let _ = (namespace, asked);
        Err("no tokens here".into())
    }

    fn hash<'a>(
        &'a self,
        namespace: &'a Namespace,
        password: Zeroizing<String>,
    ) -> BoxFuture<'a, Result<String, String>> {
        let _ = (namespace, password);
        Box::pin(async { Err("no passwords here".into()) })
    }

    fn check<'a>(
        &'a self,
        namespace: &'a Namespace,
        password: Zeroizing<String>,
        hash: String,
    ) -> BoxFuture<'a, Result<bool, String>> {
        let _ = (namespace, password, hash);
        Box::pin(async { Err("no passwords here".into()) })
    }

    /// Runs the work in the same queue as `hash` and `check`.
    fn derive<'a>(
        &'a self,
        namespace: &'a Namespace,
        work: SlowHash,
    ) -> BoxFuture<'a, Result<Vec<u8>, String>> {
        let _ = (namespace, work);
        Box::pin(async { Err("no passwords here".into()) })
    }
}

pub(crate) const FAMILY: &[Import<Arc<dyn EndUsers>>] = &[
    import!(bytes issue_token(asked: u32, asked_len: u32) = issue(end_users)),
    import!(bytes hash_password(password: u32, password_len: u32) = hash(end_users)),
    import!(async check_password(password: u32, password_len: u32, hash: u32, hash_len: u32) -> u32 = check(end_users)),
    import!(bytes derive_from_password(options: u32, options_len: u32, password: u32, password_len: u32, salt: u32, salt_len: u32) = derive(end_users)).since(Release::ASYNC_IO),
];

/// Answers what `POST /v1/auth/tokens` does, or `{"error": …}`.
async fn issue(
    mut caller: Caller<'_, Guest>,
    end_users: Arc<dyn EndUsers>,
    asked: u32,
    asked_len: u32,
) -> Result<u64, wasmtime::Error> {
    let asked = text(
        &mut caller,
        "the request",
        (asked, asked_len),
        JSON_BODY_MAX_BYTES,
    );
    let namespace = &caller.data().function.namespace;
    let issued = asked.and_then(|asked| issued(&*end_users, namespace, &asked));
    // Both can always be serialized.
    let answer = match issued {
        Ok(token) => serde_json::to_vec(&token),
        Err(problem) => {
            warn(&mut caller, &format!("issue_token: {problem}"));
            serde_json::to_vec(&serde_json::json!({"error": problem}))
        }
    };
    let answer = Zeroizing::new(answer.unwrap_or_default());
    give(&mut caller, &answer).await
}

/// The token that a request in JSON asks for.
pub(crate) fn issued(
    end_users: &dyn EndUsers,
    namespace: &Namespace,
    asked: &str,
) -> Result<TokenResponse, String> {
    let asked = serde_json::from_str(asked).map_err(|error| {
        format!("the request must be JSON such as {{\"subject\":\"ada\"}}: {error}")
    })?;
    end_users.issue(namespace, asked)
}

/// Answers a text to store, or nothing and a line in the log.
async fn hash(
    mut caller: Caller<'_, Guest>,
    end_users: Arc<dyn EndUsers>,
    password: u32,
    password_len: u32,
) -> Result<u64, wasmtime::Error> {
    let function = Arc::clone(&caller.data().function);
    let hashed = match read(&mut caller, (password, password_len)) {
        Ok(password) => {
            let hashed = end_users.hash(&function.namespace, password);
            slices::wait(&mut caller, hashed).await
        }
        Err(problem) => Err(problem),
    };
    match hashed {
        Ok(hash) => give(&mut caller, hash.as_bytes()).await,
        Err(problem) => {
            warn(&mut caller, &format!("hash_password: {problem}"));
            Ok(0)
        }
    }
}

/// Answers 1 for the right password.
async fn check(
    mut caller: Caller<'_, Guest>,
    end_users: Arc<dyn EndUsers>,
    password: u32,
    password_len: u32,
    hash: u32,
    hash_len: u32,
) -> Result<u32, wasmtime::Error> {
    let function = Arc::clone(&caller.data().function);
    let password = read(&mut caller, (password, password_len));
    let hash = text(
        &mut caller,
        "the hash",
        (hash, hash_len),
        PASSWORD_MAX_BYTES,
    );
    let checked = match password.and_then(|password| Ok((password, hash?))) {
        Ok((password, hash)) => {
            let checked = end_users.check(&function.namespace, password, hash);
            slices::wait(&mut caller, checked).await
        }
        Err(problem) => Err(problem),
    };
    Ok(u32::from(checked.unwrap_or_else(|problem| {
        warn(&mut caller, &format!("check_password: {problem}"));
        false
    })))
}

/// Computes PBKDF2, scrypt or bcrypt. Returns the byte 0 and the hash, or the byte 1 and an error message.
#[allow(clippy::too_many_arguments, reason = "three byte ranges of the guest")]
async fn derive(
    mut caller: Caller<'_, Guest>,
    end_users: Arc<dyn EndUsers>,
    options: u32,
    options_len: u32,
    password: u32,
    password_len: u32,
    salt: u32,
    salt_len: u32,
) -> Result<u64, wasmtime::Error> {
    let function = Arc::clone(&caller.data().function);
    let ranges = [
        (options, options_len),
        (password, password_len),
        (salt, salt_len),
    ];
    let derived = match slow_hash(&mut caller, ranges) {
        Ok(work) => slices::wait(&mut caller, end_users.derive(&function.namespace, work)).await,
        Err(problem) => Err(problem),
    };
    let result = Zeroizing::new(match derived.map(Zeroizing::new) {
        Ok(hash) => [[0].as_slice(), hash.as_slice()].concat(),
        Err(problem) => [[1].as_slice(), problem.as_bytes()].concat(),
    });
    give(&mut caller, &result).await
}

/// Checks the options, the password and the salt against their limits.
fn slow_hash(caller: &mut Caller<'_, Guest>, ranges: [(u32, u32); 3]) -> Result<SlowHash, String> {
    let (memory, guest) = split(caller);
    let [Ok(options), Ok(first), Ok(second)] = ranges.map(|(ptr, len)| memory.read(ptr, len))
    else {
        return Err("an argument is not within the function's memory".into());
    };
    if options.len() > JSON_BODY_MAX_BYTES {
        return Err("the options are too long".into());
    }
    let hash = PasswordHash::new(&Request {
        options,
        first,
        second,
    })
    .map_err(|error| error.message)?;
    let reservation = guest.account.separate_reservation();
    Ok(Box::new(move || {
        // Reserved only now, so that a hash holds no memory while it waits for its turn.
        match reservation
            .as_ref()
            .is_none_or(|memory| memory.cover(hash.memory()))
        {
            true => Ok(hash.compute()),
            false => Err("the node has no memory for this hash now".into()),
        }
    }))
}

fn read(caller: &mut Caller<'_, Guest>, password: (u32, u32)) -> Result<Zeroizing<String>, String> {
    text(caller, "the password", password, PASSWORD_MAX_BYTES).map(Zeroizing::new)
}
