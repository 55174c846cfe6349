//! Reads enum values in responses, so that a value from a later release does not fail the whole response.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer};

use crate::invocation::Trigger;

fn known<T: DeserializeOwned>(name: String) -> Option<T> {
    serde_json::from_value(name.into()).ok()
}

/// Leaves out the unknown values of a list. Requests must not use it, because their typos would go unnoticed.
pub(crate) fn skip<'de, D: Deserializer<'de>, T: DeserializeOwned>(
    deserializer: D,
) -> Result<Vec<T>, D::Error> {
    let names = Vec::<String>::deserialize(deserializer)?;
    Ok(names.into_iter().filter_map(known).collect())
}

/// Reads an unknown trigger in JSON as a call from a function. Stored records stay strict.
pub(crate) fn trigger<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Trigger, D::Error> {
    if !deserializer.is_human_readable() {
        return Trigger::deserialize(deserializer);
    }
    Ok(known(String::deserialize(deserializer)?).unwrap_or(Trigger::Function))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::Scope;
    use crate::api::{CreateKeyRequest, WhoAmI};

    #[test]
    fn responses_may_have_unknown_values_but_requests_may_not() {
        assert_eq!(trigger(json!("object")).unwrap(), Trigger::Object);
        assert_eq!(trigger(json!("later")).unwrap(), Trigger::Function);
        let body = json!({"authenticated": true, "scopes": ["later", "read"]});
        let identity: WhoAmI = serde_json::from_value(body.clone()).unwrap();
        assert_eq!(identity.scopes, [Scope::Read]);
        assert!(serde_json::from_value::<CreateKeyRequest>(body).is_err());
    }
}
