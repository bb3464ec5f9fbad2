//! The AWS KMS protocol, as AWS clients speak it: JSON 1.1 with Signature Version 4.
//!
//! Parses and validates requests, and writes errors as those clients expect them. Does no I/O and
//! reads no clock. A server passes each request to [`UnverifiedSignature::parse`], looks up the
//! secret of its access key, verifies the signature with [`UnverifiedSignature::is_signed_by`], and
//! only then parses the body with [`AwsKmsOperation::parse_request`].

mod errors;
#[cfg(test)]
mod fuzz;
pub mod iam;
mod messages;
mod operations;
mod refusals;
mod rules;
mod shapes;
mod signature;
mod sts;
mod value;
mod xks;

pub use errors::AwsError;
pub use messages::{MessageTranslator, TranslatedRequest};
pub use operations::{AwsKmsOperation, CUSTOM_MATERIAL_TAG};
pub use refusals::RefusalDetails;
pub use signature::{
    RequestSigner, SignableRequest, SignatureError, SignatureScope, UnverifiedSignature, s3,
};
pub use sts::{AssumeRoleParameters, QueryForm, StsError, StsRequest, sts_response};
pub use value::RequestValue;
pub use xks::{
    XKS_PATH, XKS_SERVICE, XksBody, XksError, XksOperation, XksRequest, xks_response, xks_secret,
};
