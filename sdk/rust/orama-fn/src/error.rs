use std::cell::RefCell;
use std::fmt;

/// A call that the platform refused or could not carry out.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Error {
    /// What was asked, such as `query` or `fetch`.
    pub call: String,
    /// One of the platform's codes, such as `CONSTRAINT_VIOLATION`, or empty.
    pub code: String,
    /// For people.
    pub message: String,
    /// A write may have happened although nobody acknowledged it.
    pub outcome_unknown: bool,
}

/// What calls of the platform answer.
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

/// So that `?` works where the error is a text.
impl From<Error> for String {
    fn from(error: Error) -> Self {
        error.to_string()
    }
}

/// An error that the caller is told; [`fail`] makes one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    /// From 400 to 599.
    pub status: u16,
    /// For the caller.
    pub message: String,
}

thread_local! {
    /// The newest failure. A handler's error may be of any type, a text for instance, so it is recognised by its text.
    static FAILURE: RefCell<Option<Failure>> = const { RefCell::new(None) };
}

/// An error that the caller is told: it gets this status, from 400 to 599, and the message. It counts when a handler of
/// [`run`](crate::run) or [`handle`](crate::handle) answers it, also as the cause of another one.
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

/// How the program tells the platform of an error: its exit code, and its last line on stderr.
pub(crate) fn ending(problem: &str) -> (i32, String) {
    match FAILURE.take() {
        Some(failure)
            if (400..600).contains(&failure.status) && problem.ends_with(&failure.to_string()) =>
        {
            (failure.status.into(), failure.message.replace('\n', " "))
        }
        _ => (1, format!("error: {problem}")),
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (status {})", self.message, self.status)
    }
}

impl std::error::Error for Failure {}

/// So that `?` works where the error is a text.
impl From<Failure> for String {
    fn from(failure: Failure) -> Self {
        failure.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_failure_that_is_answered_ends_with_its_status() {
        let wrapped = format!("row 7: {}", fail(404, "no such\nitem"));
        assert_eq!(ending(&wrapped), (404, "no such item".into()));
        fail(404, "handled");
        assert_eq!(ending("boom"), (1, "error: boom".into()));
    }
}
