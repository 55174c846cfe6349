use std::any::type_name;
use std::cell::RefCell;
use std::fmt;

/// A host call that was rejected or failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Error {
    /// The operation, such as `query` or `fetch`.
    pub call: String,
    /// An error code such as `UNAVAILABLE` or `CONSTRAINT_VIOLATION`, or empty.
    pub code: String,
    /// A human-readable description.
    pub message: String,
    /// True if a write was not acknowledged but may have been committed.
    pub outcome_unknown: bool,
}

/// The result of a host call.
pub type Result<T> = std::result::Result<T, Error>;

impl Error {
    pub(crate) fn new(call: &str, message: impl Into<String>) -> Self {
        Self {
            call: call.into(),
            code: String::new(),
            message: message.into(),
            outcome_unknown: false,
        }
    }

    pub(crate) fn with_code(call: &str, code: &str, message: impl Into<String>) -> Self {
        Self {
            code: code.into(),
            ..Self::new(call, message)
        }
    }

    /// An argument that the SDK rejects itself.
    pub(crate) fn invalid(call: &str, message: impl Into<String>) -> Self {
        Self::with_code(call, "INVALID_ARGUMENT", message)
    }

    /// Recovers an error that has passed through an I/O interface.
    pub(crate) fn from_io(call: &str, error: std::io::Error) -> Self {
        let inner = error
            .get_ref()
            .and_then(|inner| inner.downcast_ref::<Self>());
        match inner {
            Some(inner) => Self {
                call: call.into(),
                ..inner.clone()
            },
            None => Self::new(call, error.to_string()),
        }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.call, self.message)?;
        match self.code.as_str() {
            "" => Ok(()),
            code => write!(f, " ({code})"),
        }
    }
}

impl std::error::Error for Error {}

/// Lets `?` work where the error type is `String`.
impl From<Error> for String {
    fn from(error: Error) -> Self {
        error.to_string()
    }
}

/// An error with an HTTP status and a message for the caller. Created by [`fail`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    /// The HTTP status, from 400 to 599.
    pub status: u16,
    /// The message for the caller.
    pub message: String,
}

thread_local! {
    /// The latest failure. A handler's error may have any type, so a failure is recognised by its message.
    static FAILURE: RefCell<Option<Failure>> = const { RefCell::new(None) };
}

/// Returns an error that sends the caller an HTTP status from 400 to 599 and a message. It takes effect when a
/// handler of [`run`](crate::run) or [`handle`](crate::handle) returns it: directly, in the message of another
/// error, or as a source of an `anyhow::Error` or a `Box<dyn Error>`.
///
/// ```
/// fn price(item: Option<u32>) -> Result<u32, Box<dyn std::error::Error>> {
///     Ok(item.ok_or_else(|| orama_fn::fail(404, "no such item"))?)
/// }
/// ```
pub fn fail(status: u16, message: impl Into<String>) -> Failure {
    let message = message.into();
    let failure = Failure { status, message };
    FAILURE.set(Some(failure.clone()));
    failure
}

type DynError = dyn std::error::Error;

/// An error and its sources.
pub(crate) fn causes(error: &DynError) -> impl Iterator<Item = &DynError> {
    std::iter::successors(Some(error), |error| (*error).source())
}

/// The message of a handler's error, including that of a [`Failure`] among its sources.
pub(crate) fn describe<E: fmt::Display>(error: E) -> String {
    // `{:#}` includes the sources of an anyhow error.
    let message = format!("{error:#}");
    let mut sources = source_of_boxed(&error).into_iter().flat_map(causes);
    match sources.find_map(|source| source.downcast_ref::<Failure>()) {
        Some(failure) => format!("{message}: {}", fail(failure.status, &failure.message)),
        None => message,
    }
}

/// A handler's error need not be `'static`, which rules out `Any`.
fn source_of_boxed<E>(error: &E) -> Option<&DynError> {
    type SharedError = dyn std::error::Error + Send + Sync;
    let pointer = std::ptr::from_ref(error);
    if type_name::<E>() == type_name::<Box<DynError>>() {
        // SAFETY: only this type has that name. Its lifetime does not matter, because a source is always `'static`.
        unsafe { &*pointer.cast::<Box<DynError>>() }.source()
    } else if type_name::<E>() == type_name::<Box<SharedError>>() {
        // SAFETY: as above.
        unsafe { &*pointer.cast::<Box<SharedError>>() }.source()
    } else {
        None
    }
}

/// The exit code and the last stderr line that report an error to the platform.
pub(crate) fn exit_status(problem: &str) -> (i32, String) {
    match FAILURE.take() {
        Some(failure)
            if (400..600).contains(&failure.status) && problem.contains(&failure.to_string()) =>
        {
            (failure.status.into(), failure.message.replace('\n', " "))
        }
        Some(Failure {
            status: status @ 400..=599,
            ..
        }) => {
            crate::log_error(&format!(
                "the handler's error does not show fail({status}); if that is its source, return it as a Box<dyn Error>"
            ));
            (1, format!("error: {problem}"))
        }
        _ => (1, format!("error: {problem}")),
    }
}

/// Forgets the latest failure.
pub(crate) fn forget() {
    FAILURE.set(None);
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (status {})", self.message, self.status)
    }
}

impl std::error::Error for Failure {}

/// Lets `?` work where the error type is `String`.
impl From<Failure> for String {
    fn from(failure: Failure) -> Self {
        failure.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug)]
    struct Lookup(Failure);

    impl fmt::Display for Lookup {
        fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("the lookup failed")
        }
    }

    impl std::error::Error for Lookup {
        fn source(&self) -> Option<&DynError> {
            Some(&self.0)
        }
    }

    #[test]
    fn a_failure_counts_as_a_source_and_inside_a_message() {
        let plain: Box<DynError> = Lookup(fail(404, "gone")).into();
        let shared: Box<dyn std::error::Error + Send + Sync> = Lookup(fail(409, "taken")).into();
        assert_eq!(exit_status(&describe(plain)), (404, "gone".into()));
        assert_eq!(exit_status(&describe(shared)).0, 409);
        assert_eq!(
            exit_status(&format!("{} in row 7", fail(400, "bad"))).0,
            400
        );
    }

    #[test]
    fn only_a_returned_failure_sets_the_exit_status() {
        let wrapped = format!("row 7: {}", fail(404, "no such\nitem"));
        assert_eq!(exit_status(&wrapped), (404, "no such item".into()));
        fail(404, "handled");
        assert_eq!(exit_status("boom"), (1, "error: boom".into()));
    }
}
