//! Host functions for end-user authentication: password hashing and issuing JWTs.

use std::sync::Arc;

use orama_proto::api::TokenResponse;
use orama_proto::host_error::{HostError, HostErrorCode};
use orama_proto::limits::{JSON_BODY_MAX_BYTES, PASSWORD_MAX_BYTES};
use orama_proto::{ApiError, Namespace};
use orama_web::Request;
use orama_web::crypto::PasswordHash;
use wasmtime::Caller;
use zeroize::Zeroizing;

use super::identity::PasswordError;
use super::{EndUsers, tokens};
use crate::hostfn::bytes::{return_bytes, text};
use crate::hostfn::last_error::{fail, or_fail};
use crate::hostfn::native::{self, NativeCall, NativeResult};
use crate::runtime::guest::Guest;
use crate::runtime::import::{HostResult, Import, import};
use crate::runtime::memory::{Slice, split};
use crate::runtime::slices;

/// Why a call has failed.
#[derive(Debug, thiserror::Error)]
enum CallError {
    /// An argument cannot be read, or has an invalid value.
    #[error(transparent)]
    Argument(HostError),
    #[error("an argument is not within the function's memory")]
    OutOfBounds,
    #[error("the options are too long")]
    OptionsTooLong,
    #[error("the request must be JSON such as {{\"subject\":\"ada\"}}: {0}")]
    InvalidRequest(serde_json::Error),
    #[error("{}", .0.message)]
    TokenRejected(ApiError),
    #[error("the node has no memory for this hash now")]
    NoMemory,
    #[error(transparent)]
    Password(#[from] PasswordError),
}

impl From<CallError> for HostError {
    fn from(error: CallError) -> Self {
        let code = match error {
            CallError::Argument(error) => return error,
            CallError::TokenRejected(error) => return error.into(),
            CallError::OutOfBounds
            | CallError::InvalidRequest(_)
            | CallError::Password(PasswordError::Empty | PasswordError::InvalidHash) => {
                HostErrorCode::InvalidArgument
            }
            CallError::OptionsTooLong | CallError::Password(PasswordError::TooLong) => {
                HostErrorCode::PayloadTooLarge
            }
            CallError::NoMemory | CallError::Password(PasswordError::ShuttingDown) => {
                HostErrorCode::Unavailable
            }
            CallError::Password(PasswordError::Argon2(_) | PasswordError::Interrupted) => {
                HostErrorCode::Internal
            }
        };
        Self::new(code, error.to_string())
    }
}

/// A password hash computation, which is too slow to run on a function's thread.
type SlowHash = Box<dyn FnOnce() -> Result<Vec<u8>, CallError> + Send>;

pub(crate) const FAMILY: &[Import<Arc<EndUsers>>] = &[
    // Issues a JWT. Takes `{"subject","custom","expires_in"}` and returns `{"access_token",…}`, as in the [HTTP
    // API](http-api.md), or `{"error"}`.
    import!([waits, in_result: go rust js] bytes issue_token(request: Slice) = issue(end_users)),
    // A [password hash](../guides/authentication.md) to store. Empty if the password is empty or longer than 1 KiB.
    import!([no_effect, last_error: go rust js] bytes hash_password(password: Slice) = hash(end_users)),
    // 1 if the password matches an Argon2 or bcrypt hash, in Unicode form NFC or NFD. An empty hash takes as long as
    // one of `hash_password`, and gives 0.
    import!([no_effect, last_error: go rust js] async check_password(password: Slice, hash: Slice) -> u32 = check(end_users)),
    // The byte 0 and a hash, or the byte 1 and an error message. `options` is
    // `{"pbkdf2":{"hash":"SHA-256","iterations":…,"length":…}}`, `{"scrypt":{"n":…,"r":…,"p":…,"length":…}}` or
    // `{"bcrypt":{"cost":…}}`, within [limits](web-apis.md#password-hashes).
    import!([no_effect, in_result: js] bytes derive_from_password(options: Slice, password: Slice, salt: Slice) = derive(end_users)),
];

/// Returns the same JSON as `POST /v1/auth/tokens`, or `{"error": …}`.
async fn issue(
    mut caller: Caller<'_, Guest>,
    end_users: Arc<EndUsers>,
    request: Slice,
) -> HostResult {
    let request =
        text(&mut caller, "the request", request, JSON_BODY_MAX_BYTES).map_err(CallError::Argument);
    let namespace = &caller.data().function.namespace;
    let issued = request.and_then(|request| issued(&end_users, namespace, None, &request));
    // Serialization cannot fail in either case.
    let response = match issued {
        Ok(token) => serde_json::to_vec(&token),
        Err(problem) => {
            let envelope = serde_json::json!({"error": problem.to_string()});
            fail(&mut caller, "issue_token", problem.into());
            serde_json::to_vec(&envelope)
        }
    };
    let response = Zeroizing::new(response.unwrap_or_default());
    return_bytes(&mut caller, &response).await
}

/// Parses a JSON request and issues its token.
fn issued(
    end_users: &EndUsers,
    namespace: &Namespace,
    issuer: Option<&str>,
    request: &str,
) -> Result<TokenResponse, CallError> {
    let request = serde_json::from_str(request).map_err(CallError::InvalidRequest)?;
    let issued = tokens::issue(
        &end_users.credentials,
        &end_users.meta,
        namespace,
        issuer,
        request,
    );
    issued.map_err(CallError::TokenRejected)
}

/// Returns the hash to store.
async fn hash(
    mut caller: Caller<'_, Guest>,
    end_users: Arc<EndUsers>,
    password: Slice,
) -> HostResult {
    let function = Arc::clone(&caller.data().function);
    let hashed = match read(&mut caller, password) {
        Ok(password) => {
            let hashed = end_users.passwords.hash(&function.namespace, password);
            slices::wait(&mut caller, hashed)
                .await
                .map_err(CallError::from)
        }
        Err(problem) => Err(problem),
    };
    let hash = or_fail(&mut caller, "hash_password", hashed);
    return_bytes(&mut caller, hash.unwrap_or_default().as_bytes()).await
}

/// Returns 1 if the password matches.
async fn check(
    mut caller: Caller<'_, Guest>,
    end_users: Arc<EndUsers>,
    password: Slice,
    hash: Slice,
) -> HostResult<u32> {
    let function = Arc::clone(&caller.data().function);
    // No password is that long, and an end user's input is no failure of the call.
    if password.len as usize > PASSWORD_MAX_BYTES {
        return Ok(0);
    }
    let password = read(&mut caller, password);
    let hash = text(&mut caller, "the hash", hash, PASSWORD_MAX_BYTES).map_err(CallError::Argument);
    let checked = match password.and_then(|password| Ok((password, hash?))) {
        Ok((password, hash)) => {
            let checked = end_users
                .passwords
                .check(&function.namespace, password, hash);
            slices::wait(&mut caller, checked)
                .await
                .map_err(CallError::from)
        }
        Err(problem) => Err(problem),
    };
    Ok(or_fail(&mut caller, "check_password", checked).map_or(0, u32::from))
}

/// Computes PBKDF2, scrypt or bcrypt. Returns the byte 0 and the hash, or the byte 1 and an error message.
async fn derive(
    mut caller: Caller<'_, Guest>,
    end_users: Arc<EndUsers>,
    options: Slice,
    password: Slice,
    salt: Slice,
) -> HostResult {
    let function = Arc::clone(&caller.data().function);
    let ranges = [options, password, salt];
    let derived = match slow_hash(&mut caller, ranges) {
        Ok(work) => {
            let computed = end_users.passwords.compute(&function.namespace, work);
            slices::wait(&mut caller, computed)
                .await
                .map_err(CallError::from)
                .flatten()
        }
        Err(problem) => Err(problem),
    };
    let result = Zeroizing::new(match derived.map(Zeroizing::new) {
        Ok(hash) => [[0].as_slice(), hash.as_slice()].concat(),
        Err(problem) => [[1].as_slice(), problem.to_string().as_bytes()].concat(),
    });
    return_bytes(&mut caller, &result).await
}

/// Checks the options, the password and the salt against their limits.
fn slow_hash(caller: &mut Caller<'_, Guest>, ranges: [Slice; 3]) -> Result<SlowHash, CallError> {
    let (memory, guest) = split(caller);
    let [Ok(options), Ok(first), Ok(second)] = ranges.map(|slice| memory.get(slice)) else {
        return Err(CallError::OutOfBounds);
    };
    if options.len() > JSON_BODY_MAX_BYTES {
        return Err(CallError::OptionsTooLong);
    }
    let hash = PasswordHash::new(&Request {
        options,
        first,
        second,
    })
    .map_err(|error| CallError::Argument(HostError::invalid(error.message)))?;
    let reservation = guest.account.separate_reservation();
    Ok(Box::new(move || {
        // Reserved only now, so that a hash holds no memory while it waits for its turn.
        match &reservation {
            Some(memory) if !memory.grow_to(hash.memory()) => Err(CallError::NoMemory),
            _ => Ok(hash.compute()),
        }
    }))
}

fn read(caller: &mut Caller<'_, Guest>, password: Slice) -> Result<Zeroizing<String>, CallError> {
    text(caller, "the password", password, PASSWORD_MAX_BYTES)
        .map(Zeroizing::new)
        .map_err(CallError::Argument)
}

/// Serves the calls that the SDKs forward from native tests.
pub(crate) async fn call_natively(end_users: &EndUsers, call: NativeCall<'_>) -> NativeResult {
    let namespace = call.context.namespace();
    match (call.function, call.bytes, call.numbers) {
        ("issue_token", [request], []) => {
            let issuer = call.context.principal.key_id();
            let token = issued(end_users, namespace, issuer, native::text(request)?);
            Ok(match token {
                Ok(token) => native::bytes(serde_json::to_vec(&token).unwrap_or_default()),
                Err(problem) => {
                    let envelope = serde_json::json!({"error": problem.to_string()});
                    let mut response = native::bytes(envelope.to_string());
                    response.last_error = Some(problem.into());
                    response
                }
            })
        }
        ("hash_password", [password], []) => {
            let password = Zeroizing::new(native::text(password)?.to_owned());
            let hashed = end_users.passwords.hash(namespace, password).await;
            Ok(native::bytes(hashed.map_err(CallError::from)?))
        }
        ("check_password", [password, hash], []) => {
            let password = Zeroizing::new(native::text(password)?.to_owned());
            let hash = native::text(hash)?.to_owned();
            let checked = end_users.passwords.check(namespace, password, hash).await;
            Ok(native::number(checked.map_err(CallError::from)?.into()))
        }
        _ => Err(native::not_offered()),
    }
}
