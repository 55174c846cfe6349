//! The sign-in link of `orama dev`. Its fragment holds a one-time code, which the console exchanges for the API key and
//! the admin token. So the browser's history keeps no usable credential.

use std::fmt;
use std::time::{Duration, Instant};

use actix_web::dev::Payload;
use actix_web::{HttpRequest, HttpResponse};
use orama_proto::limits::KIB;
use orama_proto::{ApiError, ErrorCode};
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::{Value, json};
use subtle::ConstantTimeEq;
use zeroize::Zeroizing;

use crate::gateway::credential::unauthorized;
use crate::gateway::{body, json_body, respond};

pub(super) const PATH: &str = "/console/session";
const CODE_TTL: Duration = Duration::from_secs(3600);

/// Issues sign-in links once it is enabled, which only `orama dev` does.
#[derive(Default)]
pub struct SignIn(Mutex<Option<Enabled>>);

struct Enabled {
    origin: String,
    api_key: Zeroizing<String>,
    admin_token: Zeroizing<String>,
    /// The newest link's code and its expiry; `None` once the code is used.
    code: Option<(Zeroizing<String>, Instant)>,
}

impl fmt::Debug for SignIn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SignIn(…)")
    }
}

impl SignIn {
    pub fn enable(&self, origin: String, api_key: &str, admin_token: &str) {
        *self.0.lock() = Some(Enabled {
            origin,
            api_key: api_key.to_owned().into(),
            admin_token: admin_token.to_owned().into(),
            code: None,
        });
    }

    /// Creates a link, which replaces the previous one.
    pub fn new_link(&self) -> Result<String, ApiError> {
        let mut enabled = self.0.lock();
        let enabled = enabled.as_mut().ok_or_else(|| {
            ApiError::not_found(
                "only `orama dev` with its console on has sign-in links; elsewhere, open the node's --console-addr \
                 and enter an API key or the admin token",
            )
        })?;
        let mut bytes = [0; 16];
        getrandom::fill(&mut bytes).map_err(|_| {
            ApiError::new(ErrorCode::Internal, "the random number generator failed")
        })?;
        let code = format!("{:032x}", u128::from_le_bytes(bytes));
        let link = format!("{}/console/#code={code}", enabled.origin);
        enabled.code = Some((code.into(), Instant::now() + CODE_TTL));
        Ok(link)
    }

    /// Exchanges a code for the credentials. A wrong code leaves the current code valid, so that an old tab cannot
    /// invalidate a new link.
    fn redeem(&self, submitted: &str, now: Instant) -> Option<Value> {
        let mut enabled = self.0.lock();
        let enabled = enabled.as_mut()?;
        let matches_submitted =
            |code: &str| bool::from(code.as_bytes().ct_eq(submitted.as_bytes()));
        enabled
            .code
            .take_if(|(code, expiry)| matches_submitted(code) && now < *expiry)?;
        Some(json!({"api_key": *enabled.api_key, "admin_token": *enabled.admin_token}))
    }

    pub(super) async fn handle(
        &self,
        request: &HttpRequest,
        mut payload: Payload,
    ) -> Result<HttpResponse, ApiError> {
        #[derive(Deserialize)]
        #[serde(deny_unknown_fields)]
        struct Exchange {
            code: String,
        }
        let bytes = body::read(request.headers(), &mut payload, KIB, "the request body").await?;
        let Exchange { code } = json_body::parse_json("session", &bytes)?;
        let credentials = self.redeem(&code, Instant::now()).ok_or_else(|| {
            unauthorized(
                "this sign-in link has been used or has expired: `orama console` prints a new one",
            )
        })?;
        respond::ok(&credentials)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_code_expires_and_a_new_one_replaces_it() {
        let sign_in = SignIn::default();
        assert!(sign_in.new_link().is_err());
        sign_in.enable("http://127.0.0.1:1".into(), "key", "token");
        assert_eq!(sign_in.redeem("", Instant::now()), None);
        let new_code = || {
            sign_in
                .new_link()
                .unwrap()
                .split_once('=')
                .unwrap()
                .1
                .to_owned()
        };
        let replaced = new_code();
        let code = new_code();
        let now = Instant::now();
        assert_eq!(sign_in.redeem(&replaced, now), None);
        assert_eq!(sign_in.redeem(&code[..31], now), None);
        assert_eq!(sign_in.redeem(&code, now + CODE_TTL), None);
        assert!(sign_in.redeem(&code, now).is_some());
    }
}
