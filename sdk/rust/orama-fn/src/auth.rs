use std::time::Duration;

use crate::cache::seconds;
use crate::host::{call, check_last_error, failure_with_message, take_json, take_text};
use crate::{Json, Result};

/// Signs a JWT that authenticates an end user, whom functions then see in [`subject`](crate::subject) and
/// [`claim`](crate::claim). The TTL is in whole seconds and at most one day; `None` means 15 minutes.
pub fn issue_token(user: &str, claims: &[(&str, &str)], ttl: Option<Duration>) -> Result<String> {
    let claims = claims
        .iter()
        .map(|(name, value)| (name.to_string(), Json::from(*value)));
    let mut request = vec![
        ("subject".to_owned(), Json::from(user)),
        ("custom".to_owned(), Json::Object(claims.collect())),
    ];
    if ttl.is_some() {
        request.push(("expires_in".to_owned(), Json::from(seconds(ttl))));
    }
    let request = Json::Object(request).to_string();
    let response = take_json("issue token", call!(issue_token(request)))?;
    let problem = response["error"].as_str().unwrap_or_default();
    let token = response["access_token"].as_str().map(str::to_owned);
    token.ok_or_else(|| failure_with_message("issue token", problem))
}

/// Returns a password hash to store.
pub fn hash_password(password: &str) -> Result<String> {
    take_text("hash password", call!(hash_password(password)))
}

/// Returns whether a password matches a hash from [`hash_password`] or bcrypt. An empty hash matches no password, and
/// a hash in an unknown format is an error.
pub fn verify_password(password: &str, hash: &str) -> Result<bool> {
    if call!(check_password(password, hash)) == 1 {
        return Ok(true);
    }
    check_last_error("verify password").map(|()| false)
}
