//! Errors of the cache, for clients.

use orama_proto::host_error::HostError;
use orama_proto::{ApiError, ErrorCode};

use super::CacheError;
use crate::database;
use crate::errors::live;

pub fn api_error(error: CacheError) -> ApiError {
    let text = error.to_string();
    match error {
        CacheError::TooLarge { .. } => ApiError::new(ErrorCode::PayloadTooLarge, text),
        CacheError::Invalid(_) => ApiError::validation(text),
        CacheError::Exists | CacheError::NoNumber | CacheError::Overflow => {
            ApiError::new(ErrorCode::Conflict, text)
        }
        CacheError::Namespace(error) => database::api_error(&error),
        CacheError::Live(error) => live(&error),
    }
}

impl From<CacheError> for HostError {
    fn from(error: CacheError) -> Self {
        api_error(error).into()
    }
}
