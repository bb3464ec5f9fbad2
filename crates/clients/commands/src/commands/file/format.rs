//! The two formats of encrypted files: Strongroom's envelopes, and messages of the AWS Encryption
//! SDK.

use anyhow::{anyhow, bail};
use serde::Serialize;
use strongroom_client::{
    Error,
    esdk::{self, MessageError},
};
use strongroom_operations::Reason;

use super::streams::{self, InputStream};
use crate::mistakes;

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum EncryptedFileFormat {
    /// Strongroom's envelope format: faster, and its keys can be replaced
    Strongroom,
    /// The message format of the AWS Encryption SDK
    AwsEsdk,
}

impl EncryptedFileFormat {
    /// Detects the format of a stream, and returns it with a reader that starts at the beginning
    /// again. Unrecognised data is treated as an envelope, whose parser then refuses it.
    pub(super) async fn detect(reader: InputStream) -> anyhow::Result<(Self, InputStream)> {
        let (beginning, reader) = streams::peek(reader, mistakes::DETECTION_BYTES).await?;
        if let Some(mistake) = mistakes::instead_of_file(&beginning) {
            bail!(mistake);
        }
        let format = if esdk::is_message(&beginning) { Self::AwsEsdk } else { Self::Strongroom };
        Ok((format, reader))
    }
}

/// Converts an error from decrypting an AWS Encryption SDK message into one for the user, naming
/// the flag that helps.
pub(super) fn to_user_error(error: MessageError) -> anyhow::Error {
    match &error {
        MessageError::Uncommitted => {
            anyhow!("{error}. If you trust its writer, use --allow-uncommitted")
        }
        MessageError::UnexpectedContext => anyhow!(mistakes::OTHER_MESSAGE_CONTEXT),
        MessageError::LongFrame { bytes } => {
            anyhow!("{error}. If you have that much, use --max-frame-bytes {bytes}")
        }
        MessageError::NotUnwrapped(cause)
            if cause.downcast_ref().is_some_and(|it: &Error| it.reason() == Reason::InvalidCiphertext.text()) =>
        {
            anyhow::Error::new(error).context(
                "the message is damaged, belongs to another cluster, or needs other --context pairs",
            )
        }
        _ => error.into(),
    }
}
