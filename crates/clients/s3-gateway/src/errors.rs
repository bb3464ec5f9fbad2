//! Converts failures of the cluster and of the object store to S3 errors.

use std::fmt::Display;

use http::StatusCode;
use s3s::{S3Error, S3ErrorCode, s3_error};
use strongroom_aws::s3::S3SignatureError;
use strongroom_client::{
    Error, ErrorKind,
    proto::{ItemError, SignatureRejection},
};
use strongroom_operations::Reason;

use crate::layout;

/// The S3 gateway's own error code for stored data that is missing or was changed.
const OBJECT_DAMAGED_CODE: &str = "ObjectDamaged";

/// Creates an S3 error with a code that `s3s` does not define.
pub(crate) fn custom_s3_error(
    status: StatusCode,
    code: &'static str,
    message: impl Into<String>,
) -> S3Error {
    let mut error = S3Error::with_message(S3ErrorCode::Custom(code.into()), message.into());
    error.set_status_code(status);
    error
}

/// Logs and returns the error for stored data that is missing, or is not what a gateway wrote.
pub(crate) fn damaged(path: &str, why: impl Display) -> S3Error {
    let shown = layout::redact_object_names(path);
    tracing::error!(path = shown, %why, "stored data is refused; `strongroom s3 check` names it");
    let message = format!("The stored data was changed or lost: {why}. Restore it from a backup.");
    let mut error =
        custom_s3_error(StatusCode::INTERNAL_SERVER_ERROR, OBJECT_DAMAGED_CODE, message);
    error.set_source(format!("({path})").into());
    error
}

/// Copies an error for damaged data without logging it again.
pub(crate) fn copy_damage_error(damage: &S3Error) -> S3Error {
    custom_s3_error(
        StatusCode::INTERNAL_SERVER_ERROR,
        OBJECT_DAMAGED_CODE,
        damage.message().unwrap_or_default(),
    )
}

/// Returns whether an S3 error is the gateway's `ObjectDamaged`, which means that stored data is
/// missing or was changed.
pub(crate) fn is_damage(error: &S3Error) -> bool {
    error.code().as_str() == OBJECT_DAMAGED_CODE
}

/// Logs a failure of the object store, and returns a generic error. The details stay in the log,
/// because they name servers and files.
pub(crate) fn store_failure(error: impl std::error::Error + Send + Sync + 'static) -> S3Error {
    tracing::error!(error = layout::redact_object_names(&error.to_string()), "the store failed");
    // The library exposes the object store's response only in the text of its error.
    if error.to_string().contains("<Code>InvalidStorageClass</Code>") {
        return unsupported_storage_class();
    }
    s3_error!(error, ServiceUnavailable, "The store behind the gateway failed.")
}

/// Builds S3's `InvalidStorageClass` error for a class that the object store behind the gateway
/// lacks.
pub(crate) fn unsupported_storage_class() -> S3Error {
    s3_error!(InvalidStorageClass, "The store behind the gateway does not have this storage class.")
}

/// Builds S3's `InvalidObjectState` error for reading an object that must first be restored from
/// cold storage.
pub(crate) fn object_is_cold() -> S3Error {
    s3_error!(
        InvalidObjectState,
        "The object is in cold storage. Call RestoreObject, and wait until HeadObject shows that it \
         is restored."
    )
}

/// Returns the error for an object store that has neither its marker file nor a bucket. Without
/// this error, it would look empty.
pub(crate) fn store_vanished() -> S3Error {
    tracing::error!("the store has vanished: is its disk mounted, and does its bucket exist?");
    s3_error!(ServiceUnavailable, "The store behind the gateway has vanished.")
}

/// Returns the error for a record that another process has changed since it was read.
pub(crate) fn conflict() -> S3Error {
    s3_error!(SlowDown, "Another request changed this at the same time. Try again.")
}

/// Converts a failed call to the cluster, which therefore made no access decision, to an S3 error.
pub(crate) fn from_cluster_error(error: &Error) -> S3Error {
    let (reason, message) = (error.reason(), error.message());
    match error.kind() {
        ErrorKind::Overloaded => s3_error!(SlowDown, "The key cluster is overloaded ({reason})."),
        ErrorKind::Invalid => s3_error!(InvalidArgument, "{message}"),
        ErrorKind::Denied | ErrorKind::Unauthenticated => s3_error!(
            ServiceUnavailable,
            "The key cluster refuses the gateway ({reason}). cluster.token_file needs a valid token \
             with the role policy, of a user with the policy strongroom/ObjectGateway."
        ),
        _ if Reason::of(reason) == Reason::MemberTooOld => {
            s3_error!(ServiceUnavailable, "The key cluster can't serve this gateway: {message}")
        }
        _ if Reason::of(reason) == Reason::KeyVersionRetired => custom_s3_error(
            StatusCode::BAD_REQUEST,
            "KMS.KMSInvalidStateException",
            format!(
                "A record of the store can't be read, because {message}. Then run `strongroom s3 rewrap`."
            ),
        ),
        _ => {
            tracing::warn!(%error, "the cluster did not decide");
            s3_error!(
                ServiceUnavailable,
                "The key cluster is sealed, has no quorum, or can't be reached ({reason}). Try again."
            )
        }
    }
}

/// Converts the cluster's refusal of the caller's action or key operation to an S3 error. As in
/// Amazon S3, the codes of errors about keys begin with `KMS.`.
pub(crate) fn from_refusal(refusal: ItemError) -> S3Error {
    let ItemError { reason, message, field, .. } = refusal;
    let code = match Reason::of(&reason) {
        Reason::AccessDenied | Reason::Unauthenticated => {
            return s3_error!(AccessDenied, "{message}");
        }
        Reason::InvalidArgument if field != "key_id" => {
            return s3_error!(InvalidArgument, "{message}");
        }
        Reason::InvalidArgument | Reason::KeyNotFound | Reason::AliasNotFound => {
            "KMS.NotFoundException"
        }
        Reason::KeyDisabled => "KMS.DisabledException",
        Reason::InvalidKeyUsage => "KMS.InvalidKeyUsageException",
        Reason::InvalidCiphertext | Reason::IncorrectKey => "KMS.InvalidCiphertextException",
        _ => "KMS.KMSInvalidStateException",
    };
    custom_s3_error(StatusCode::BAD_REQUEST, code, message)
}

/// Converts the cluster's rejection of a request's signature to an S3 error.
pub(crate) fn from_signature_rejection(rejection: SignatureRejection, is_session: bool) -> S3Error {
    match rejection {
        SignatureRejection::Mismatch => signature_mismatch(),
        SignatureRejection::Expired => {
            s3_error!(ExpiredToken, "The session or the signature has expired.")
        }
        SignatureRejection::Throttled => {
            s3_error!(SlowDown, "This was refused, like too many of your other recent requests.")
        }
        _ if is_session => s3_error!(InvalidToken, "The session token is not valid."),
        _ => s3_error!(InvalidAccessKeyId, "The access key does not exist, or is not active."),
    }
}

/// Builds S3's `SignatureDoesNotMatch` error for a request or chunk with a wrong signature.
pub(crate) fn signature_mismatch() -> S3Error {
    s3_error!(
        SignatureDoesNotMatch,
        "The signature does not match the request. Check the secret key."
    )
}

/// Returns the S3 error for a signature that is missing, malformed, or has the wrong time.
pub(crate) fn invalid_signature(refusal: S3SignatureError) -> S3Error {
    let code = S3ErrorCode::from_bytes(refusal.code.as_bytes());
    S3Error::with_message(code.unwrap_or(S3ErrorCode::AccessDenied), refusal.message)
}

/// Converts an S3 error to an error for an operator, which includes its cause.
pub(crate) fn to_operator_error(error: S3Error) -> anyhow::Error {
    let message = error.message().unwrap_or(error.code().as_str());
    match error.source() {
        Some(cause) => anyhow::anyhow!("{message} {cause}"),
        None => anyhow::anyhow!("{message}"),
    }
}
