//! Errors of storage locations, and how an object store's errors are shown to users.

use std::{error::Error, io, iter, path::PathBuf};

use http::StatusCode;
use object_store::RetryError;
use strongroom_backup_format::BackupDamage;
use strongroom_base::text::is_unsafe_to_show;

use crate::transport::UnusableResponse;

/// Maximum number of characters of an error's cause that are shown.
const CAUSE_CHARS_MAX: usize = 300;

/// The reason why reading from or writing to a storage location failed. No message contains a
/// credential.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StorageLocationError {
    /// A file with this name already exists.
    #[error("{name} exists already")]
    Exists { name: String },
    /// There is no such file.
    #[error("{name} does not exist")]
    NotFound { name: String },
    /// A cluster's directory does not exist.
    #[error(
        "the directory {} does not exist: mount it, or create it and set it as the destination again",
        path.display()
    )]
    NoDirectory { path: PathBuf },
    /// A cluster's directory has neither its marker nor its files.
    #[error(
        "the directory {} has nothing of this cluster, so its share may not be mounted: mount it. To \
         begin anew in this directory, set it as the destination again",
        path.display()
    )]
    NotAStore { path: PathBuf },
    /// The location has more files than a listing may contain.
    #[error("there are more than {max} files: give the backups a location of their own")]
    TooMany {
        /// The limit on the number of files.
        max: usize,
    },
    /// The file system reported an error.
    #[error("the file system reports: {0}")]
    File(io::Error),
    /// The object store denies the request, or does not support it.
    #[error("{0}")]
    Refused(String),
    /// The object store does not reveal the old versions or unfinished uploads that it may have.
    #[error("the {what} can't be listed: {cause}")]
    Unlisted { what: &'static str, cause: String },
    /// The object store failed, or did not respond.
    #[error("{0}")]
    Store(String),
    /// The backup that was read back differs from what was written.
    #[error("{name} is not complete in its place: {problem}")]
    ReadBackMismatch { name: String, problem: String },
    /// A file is not a complete, intact backup.
    #[error(transparent)]
    Damaged(#[from] BackupDamage),
}

impl StorageLocationError {
    /// Converts a file system error about the file `name`, and tells a missing or existing file
    /// from other failures.
    pub(crate) fn from_io(name: &str, error: io::Error) -> Self {
        let name = name.to_owned();
        match error.kind() {
            io::ErrorKind::NotFound => Self::NotFound { name },
            io::ErrorKind::AlreadyExists => Self::Exists { name },
            _ => Self::File(error),
        }
    }

    /// Converts the failure of a request, whatever its status. Use this for listings: a store lists a
    /// missing folder as empty, so a 404 must not look like a folder without files.
    pub(crate) fn from_failure(error: &(dyn Error + 'static)) -> Self {
        // The library's own text begins with so many details that our reason would be cut off.
        let reason = find_cause::<UnusableResponse>(error).map(ToString::to_string);
        Self::Store(to_user_message(&reason.unwrap_or_else(|| format_error_chain(error))))
    }

    /// Converts an S3 client's error about the object `name` into an error that users can act on.
    pub(crate) fn from_object_store(name: &str, error: &object_store::Error) -> Self {
        use object_store::Error as Store;
        let owned = || name.to_owned();
        match error {
            Store::AlreadyExists { .. } | Store::Precondition { .. } => {
                Self::Exists { name: owned() }
            }
            // "Not found" can also mean that the bucket is missing, which the error code shows.
            Store::NotFound { .. }
                if s3_error_code(&format_error_chain(error)) != Some("NoSuchBucket") =>
            {
                Self::NotFound { name: owned() }
            }
            // Some responses have no body, and so no error code.
            Store::PermissionDenied { .. } | Store::Unauthenticated { .. }
                if s3_error_code(&format_error_chain(error)).is_none() =>
            {
                Self::Refused(
                    "the object store refuses: it does not know the access key, or the access key \
                     has no right to do this"
                        .to_owned(),
                )
            }
            Store::PermissionDenied { .. } | Store::Unauthenticated { .. } => {
                Self::Refused(to_user_message(&format_error_chain(error)))
            }
            error => Self::from_failure(error),
        }
    }
}

/// Returns the HTTP status with which an object store finally refused a request, or `None` if no
/// usable response arrived.
#[must_use]
pub fn response_status(error: &object_store::Error) -> Option<StatusCode> {
    find_cause::<RetryError>(error)?.status()
}

/// Returns whether an object store refused a request because it lacks a feature that the request
/// uses, such as checksums or conditions.
pub(crate) fn is_unsupported_feature(error: &object_store::Error) -> bool {
    let Some(refusal) = find_cause::<RetryError>(error) else { return false };
    match (refusal.status(), refusal.body().and_then(s3_error_code)) {
        (Some(StatusCode::NOT_IMPLEMENTED), _) => true,
        (Some(StatusCode::BAD_REQUEST), Some(code)) => {
            matches!(code, "BadRequest" | "InvalidArgument" | "InvalidRequest" | "NotImplemented")
                || code.contains("Unsupported")
                || code.contains("NotSupported")
        }
        _ => false,
    }
}

/// Returns the first error of type `T` among an error and its causes.
fn find_cause<'a, T: Error + 'static>(error: &'a (dyn Error + 'static)) -> Option<&'a T> {
    iter::successors(Some(error), |error| (*error).source()).find_map(|cause| cause.downcast_ref())
}

/// Formats an error and its causes as one line.
pub(crate) fn format_error_chain(error: &dyn Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(next) = cause {
        let next_text = next.to_string();
        // Many errors already include the text of their cause.
        if !text.contains(&next_text) {
            text = format!("{text}: {next_text}");
        }
        cause = next.source();
    }
    text
}

/// Extracts the error code from an S3-compatible object store's response.
pub(crate) fn s3_error_code(text: &str) -> Option<&str> {
    let (_, rest) = text.split_once("<Code>")?;
    let (code, _) = rest.split_once("</Code>")?;
    code.chars().all(|c| c.is_ascii_alphanumeric()).then_some(code)
}

/// Turns an object store's error into a message for users, with advice. Only the error code of a
/// response is shown, because its body may quote what was signed and sent.
pub(crate) fn to_user_message(text: &str) -> String {
    if let Some(code) = s3_error_code(text) {
        let advice = match code {
            "NoSuchBucket" => ": the bucket does not exist",
            "InvalidAccessKeyId" => ": the store does not know the access key",
            "SignatureDoesNotMatch" => ": the secret key or the region is wrong",
            "AuthorizationHeaderMalformed" | "InvalidRegion" | "PermanentRedirect" => {
                ": it expects another region. Give that with --region; Garage's default is `garage`"
            }
            "InvalidObjectState" => {
                ": the file is in cold storage, and must be restored there first"
            }
            "AccessDenied" => {
                ": the access key has no right to do this, or its secret key is wrong"
            }
            "RequestTimeTooSkewed" => ": the clocks differ by more than 15 minutes",
            _ => "",
        };
        return format!("the object store answers {code}{advice}");
    }
    let text = text.split('<').next().unwrap_or_default();
    let text: String =
        text.chars().filter(|c| !is_unsafe_to_show(*c)).take(CAUSE_CHARS_MAX).collect();
    format!("the object store can't be used: {}", text.trim_end_matches([' ', ':', ',']))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_is_told_by_its_code_and_nothing_that_was_signed_is_repeated() {
        let answer = "403 Forbidden: <?xml?><Error><Code>SignatureDoesNotMatch</Code>\
                      <StringToSign>canary</StringToSign></Error>";
        let told = to_user_message(answer);
        assert!(told.contains("SignatureDoesNotMatch: the secret key"), "{told}");
        assert!(!told.contains("canary"));
    }

    #[test]
    fn an_answer_of_another_kind_is_cut_before_its_content() {
        let told = to_user_message("500 Internal Server Error: <html>canary</html>");
        assert_eq!(told, "the object store can't be used: 500 Internal Server Error");
    }
}
