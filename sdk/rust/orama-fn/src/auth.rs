use std::time::Duration;

use crate::host::{call, take_result};
use crate::{Error, Json, Result};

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
    if let Some(ttl) = ttl {
        let seconds = ttl.as_secs_f64().ceil() as i64;
        request.push(("expires_in".to_owned(), Json::from(seconds)));
    }
    let request = Json::Object(request).to_string();
    let token_error = |problem: &str| Error::new("issue token", problem.to_owned());
    let response = Json::parse(&take_result(call!(issue_token(request))))
        .map_err(|_| token_error("the platform returned no response"))?;
    let problem = response["error"].as_str().unwrap_or_default();
    let token = response["access_token"].as_str();
    token.map(str::to_owned).ok_or_else(|| token_error(problem))
}

/// Returns a password hash to store.
pub fn hash_password(password: &str) -> Result<String> {
    let hash = String::from_utf8(take_result(call!(hash_password(password)))).unwrap_or_default();
    if hash.is_empty() {
        Err(Error::new(
            "hash password",
            "refused; the log has the reason",
        ))
    } else {
        Ok(hash)
    }
}

/// Returns whether a password matches a hash.
pub fn check_password(password: &str, hash: &str) -> bool {
    call!(check_password(password, hash)) == 1
}
