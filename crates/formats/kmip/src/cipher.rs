//! The parameters of KMIP's `Encrypt` and `Decrypt` (KMIP 1.4, sections 4.29 and 4.30).

use zeroize::Zeroizing;

use crate::{
    KmipFailure, KmipFailureCause, KmipObjectMetadata, TtlvTag, TtlvValue, UnreadFields,
    object::AES,
};

/// The maximum size of the plaintext in one operation.
const DATA_BYTES_MAX: usize = 64 * 1024;

/// The AES mode of a KMIP `Encrypt` or `Decrypt`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CipherMode {
    /// CBC with PKCS #5 padding.
    PaddedCbc,
    /// CBC without padding. The data must consist of whole blocks.
    Cbc,
    /// GCM with a tag of 16 bytes.
    Gcm,
}

impl CipherMode {
    /// Returns the length of the mode's IV.
    #[must_use]
    pub const fn iv_bytes(self) -> usize {
        if matches!(self, Self::Gcm) { 12 } else { 16 }
    }
}

/// A KMIP request to encrypt or decrypt data.
pub struct CipherRequest {
    /// True for `Encrypt`, false for `Decrypt`.
    pub encrypts: bool,
    /// Plaintext or ciphertext.
    pub data: Zeroizing<Vec<u8>>,
    /// The IV. Empty if the server is to choose it.
    pub iv: Vec<u8>,
    /// The additional authenticated data. Only GCM has any.
    pub associated_data: Vec<u8>,
    /// The authentication tag. Only decryption with GCM has one.
    pub tag: Vec<u8>,
    /// The request's KMIP Cryptographic Parameters, which take precedence over the key's.
    parameters: Option<TtlvValue>,
}

impl CipherRequest {
    /// Parses the payload of a KMIP `Encrypt` or `Decrypt`, and checks the size of its data.
    pub(crate) fn read(encrypts: bool, fields: &mut UnreadFields) -> Result<Self, KmipFailure> {
        let data = fields.required(TtlvTag::DATA, UnreadFields::bytes)?;
        if data.len() > DATA_BYTES_MAX + if encrypts { 0 } else { 16 } {
            return Err(KmipFailureCause::Invalid
                .because(format!("the data can have at most {DATA_BYTES_MAX} bytes")));
        }
        let mut bytes = |tag| fields.bytes(tag).map(|it| it.unwrap_or_default().to_vec());
        let (iv, associated_data) = (
            bytes(TtlvTag::IV_COUNTER_NONCE)?,
            bytes(TtlvTag::AUTHENTICATED_ENCRYPTION_ADDITIONAL_DATA)?,
        );
        let tag = if encrypts { Vec::new() } else { bytes(TtlvTag::AUTHENTICATED_ENCRYPTION_TAG)? };
        Ok(Self {
            encrypts,
            data,
            iv,
            associated_data,
            tag,
            parameters: fields.one(TtlvTag::CRYPTOGRAPHIC_PARAMETERS)?,
        })
    }

    /// Determines the mode from the request's Cryptographic Parameters, or else from the key's, and
    /// validates the request against it.
    ///
    /// # Errors
    ///
    /// If the key does not allow the operation at `now`, or the request does not fit the mode.
    pub fn resolve_mode(
        &self,
        key: &KmipObjectMetadata,
        secret: &[u8],
        now: i64,
    ) -> Result<CipherMode, KmipFailure> {
        let key_parameters = key.require_cipher_allowed(self.encrypts, now)?;
        if !key.has_declared_length(secret) {
            return Err(KmipFailureCause::Usage
                .because("the key does not have its declared length, so it can only be fetched"));
        }
        let parameters = self.parameters.as_ref().or(key_parameters).cloned();
        let mut fields = parameters
            .map(|it| UnreadFields::from_structure(TtlvTag::CRYPTOGRAPHIC_PARAMETERS, it))
            .transpose()?
            .unwrap_or_default();
        let unsupported = |what: &str| Err(KmipFailureCause::Unsupported.because(what));
        if fields.choice(TtlvTag::CRYPTOGRAPHIC_ALGORITHM)?.is_some_and(|it| it != AES) {
            return unsupported("the algorithm must be AES");
        }
        let mode = match (
            fields.required(TtlvTag::BLOCK_CIPHER_MODE, UnreadFields::choice)?,
            fields.choice(TtlvTag::PADDING_METHOD)?,
        ) {
            (1, Some(3)) => CipherMode::PaddedCbc,
            (1, None | Some(1)) => CipherMode::Cbc,
            (9, None | Some(1)) => CipherMode::Gcm,
            _ => return unsupported("the mode must be GCM, or CBC with the padding PKCS5 or none"),
        };
        let (is_gcm, iv_bytes) = (mode == CipherMode::Gcm, mode.iv_bytes());
        // The specification counts the IV length in bits, but some clients count bytes.
        let is_iv_length_valid = fields
            .take_count(TtlvTag::IV_LENGTH)?
            .is_none_or(|it| it == iv_bytes || it == 8 * iv_bytes);
        if !is_iv_length_valid
            || (self.iv.len() != iv_bytes && !(self.encrypts && self.iv.is_empty()))
        {
            return Err(
                KmipFailureCause::Invalid.because(format!("the IV must have {iv_bytes} bytes"))
            );
        }
        if fields.boolean(TtlvTag::RANDOM_IV)? == Some(true) && self.encrypts && !self.iv.is_empty()
        {
            return Err(KmipFailureCause::Invalid.because("give either an IV or RANDOM_IV"));
        }
        let has_tag =
            if is_gcm && !self.encrypts { self.tag.len() == 16 } else { self.tag.is_empty() };
        if fields.take_count(TtlvTag::TAG_LENGTH)?.is_some_and(|it| it != 16 || !is_gcm)
            || !has_tag
            || (!is_gcm && !self.associated_data.is_empty())
        {
            return unsupported("only GCM has additional data and a tag, and its tag has 16 bytes");
        }
        if mode == CipherMode::Cbc && !self.data.len().is_multiple_of(16) {
            return Err(KmipFailureCause::Invalid
                .because("without padding, the data must be a multiple of 16 bytes"));
        }
        fields.finish().map(|()| mode)
    }
}
