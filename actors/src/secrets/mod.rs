//! Secrets of a namespace: stored encrypted in the metadata, and read by its functions. `vault/` holds the keys.

pub(crate) mod environment;
mod errors;
pub(crate) mod host;
mod hyperdrive;
mod sealed_values;
pub(crate) mod vault;

use orama_proto::{ApiError, ErrorCode, Namespace, RequestId, SecretName};
use std::sync::Arc;

use orama_proto::command::MetaCommand;
use orama_proto::credentials::SealedSlot;
use orama_proto::limits::SECRET_VALUE_MAX_BYTES;
use zeroize::Zeroizing;

pub use host::SecretStore;
pub use vault::{MasterKeys, VaultError};

pub(crate) use errors::api_error;
pub(crate) use sealed_values::store_sealed;

use crate::last_uses::LastUses;
use crate::metadata::Metadata;
use vault::Vaults;

pub struct Secrets {
    pub(crate) meta: Metadata,
    pub(crate) vaults: Vaults,
    pub(crate) uses: Arc<LastUses>,
}

impl Secrets {
    pub async fn set_secret(
        &self,
        request_id: &RequestId,
        namespace: &Namespace,
        name: &SecretName,
        value: Zeroizing<Vec<u8>>,
    ) -> Result<(), ApiError> {
        check_value(value.len())?;
        let slot = SealedSlot::Secret;
        store_sealed(
            &self.meta,
            &self.vaults,
            request_id,
            namespace,
            slot,
            name,
            &value,
        )
        .await?;
        drop(value);
        self.meta.settle().await;
        Ok(())
    }

    pub async fn delete_secret(
        &self,
        request_id: &RequestId,
        namespace: &Namespace,
        name: &SecretName,
    ) -> Result<(), ApiError> {
        let command = MetaCommand::DeleteSecret {
            namespace: namespace.clone(),
            name: name.clone(),
        };
        self.meta.change(request_id, command).await
    }
}

fn check_value(bytes: usize) -> Result<(), ApiError> {
    match bytes {
        0 => Err(ApiError::validation("secret value required")),
        1..=SECRET_VALUE_MAX_BYTES => Ok(()),
        _ => Err(ApiError::new(
            ErrorCode::PayloadTooLarge,
            format!("secret value has {bytes} bytes, the limit is {SECRET_VALUE_MAX_BYTES}"),
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secret_value_must_be_1_byte_to_64_kib() {
        let status = |bytes| check_value(bytes).map_err(|e| e.code.status());
        assert_eq!(status(0), Err(400));
        assert_eq!(check_value(0).unwrap_err().message, "secret value required");
        assert_eq!(status(1), Ok(()));
        assert_eq!(status(65_536), Ok(()));
        assert_eq!(status(65_537), Err(413));
    }
}
