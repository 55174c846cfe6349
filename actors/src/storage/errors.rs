//! Errors of file storage, for clients.

use orama_cluster::FileError;
use orama_proto::host_error::HostError;
use orama_proto::log_limiter::LogLimiter;
use orama_proto::{ApiError, ErrorCode};

use super::StorageError;
use crate::database;
use crate::errors::{disk_full, internal, propose, unavailable};

pub fn api_error(error: StorageError) -> ApiError {
    let text = error.to_string();
    match error {
        StorageError::NotFound(_) | StorageError::VersionGone | StorageError::UploadGone => {
            ApiError::not_found(text)
        }
        StorageError::OtherName(_) => ApiError::new(ErrorCode::Conflict, text),
        StorageError::TooLarge => ApiError::new(ErrorCode::PayloadTooLarge, text),
        StorageError::Quota { .. } | StorageError::Churn(_) => {
            ApiError::new(ErrorCode::StorageQuotaExceeded, text)
        }
        StorageError::Lost => ApiError::new(ErrorCode::Internal, text),
        StorageError::Invalid(_) => ApiError::validation(text),
        StorageError::Address(_) | StorageError::UnknownSignature => {
            ApiError::new(ErrorCode::Forbidden, text)
        }
        StorageError::Unsigned(error) => *error,
        StorageError::Busy | StorageError::NoCopy => unavailable(text),
        StorageError::File(FileError::Missing) | StorageError::Restoring => unavailable(text),
        StorageError::File(FileError::Full) => disk_full(),
        StorageError::File(FileError::Disk(cause)) => {
            static LIMITER: LogLimiter = LogLimiter::new();
            if LIMITER.due() {
                tracing::error!(cause, "a file cannot be stored or read");
            }
            internal()
        }
        StorageError::Record(error) => database::api_error(&error),
        StorageError::Unmarked(error) => propose(error),
    }
}

impl From<StorageError> for HostError {
    fn from(error: StorageError) -> Self {
        api_error(error).into()
    }
}
