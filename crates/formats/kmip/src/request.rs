//! Parses the request payload of each KMIP operation (KMIP 1.4, section 4).

use zeroize::Zeroizing;

use crate::{
    CipherRequest, KmipAttribute, KmipFailure, KmipFailureCause, KmipObjectMetadata, KmipVersion,
    Rekey, TtlvItem, TtlvTag, TtlvValue, UnreadFields,
    attribute::{ALGORITHM, DIGEST, LENGTH, USAGE_MASK},
    object::{AES, OPAQUE_FORMAT, RAW_FORMAT, SECRET_DATA, SYMMETRIC_KEY, TRANSPARENT_FORMAT},
};

/// The maximum size of an object's secret. libkmip accepts responses of up to 8 KiB.
const SECRET_BYTES_MAX: usize = 4096;
/// The maximum number of attributes in a `Locate` search.
const CONDITIONS_MAX: usize = 32;

macro_rules! codes {
    ($($name:ident = $number:literal,)*) => {
        /// The numbers of the supported KMIP operations.
        pub mod code {
            $(#[doc = concat!("`", stringify!($number), "`.")] pub const $name: u32 = $number;)*
            pub(super) const ALL: &[u32] = &[$($name),*];
        }
    };
}

codes! {
    CREATE = 1,
    REGISTER = 3,
    REKEY = 4,
    LOCATE = 8,
    CHECK = 9,
    GET = 10,
    GET_ATTRIBUTES = 11,
    GET_ATTRIBUTE_LIST = 12,
    ADD_ATTRIBUTE = 13,
    MODIFY_ATTRIBUTE = 14,
    DELETE_ATTRIBUTE = 15,
    ACTIVATE = 18,
    REVOKE = 19,
    DESTROY = 20,
    QUERY = 24,
    DISCOVER_VERSIONS = 30,
    ENCRYPT = 31,
    DECRYPT = 32,
}

/// One parsed operation of a KMIP request message.
pub enum KmipRequest {
    /// `Discover Versions`, with the versions that both sides support, the preferred one first.
    DiscoverVersions(Vec<KmipVersion>),
    /// `Query`, with the requested Query Functions.
    Query(Vec<TtlvValue>),
    /// `Create` or `Register`.
    New(NewKmipObject),
    /// `Re-key` of an object.
    Rekey(Option<String>, Rekey),
    /// `Check` of an object, for these bits of the Cryptographic Usage Mask.
    Check(Option<String>, i32),
    /// `Locate`.
    Locate(LocateRequest),
    /// `Get Attributes` with the object's id and the attribute names, or `Get Attribute List` if
    /// the names are `None`.
    Attributes(Option<String>, Option<Vec<String>>),
    /// An action on an existing object, which is recorded in the audit log. Without an id, it
    /// applies to the object that an earlier operation of the batch created or found.
    Action(Option<String>, KmipObjectAction),
}

/// A KMIP object that is about to be created or registered.
pub struct NewKmipObject {
    pub metadata: KmipObjectMetadata,
    /// The secret bytes of a registered object. For a created one, zeros of the length that the
    /// cluster must generate.
    pub secret: Zeroizing<Vec<u8>>,
    /// Whether the client supplies the secret bytes (`Register`).
    pub is_registered: bool,
}

/// An action that a KMIP client performs on an existing object.
pub enum KmipObjectAction {
    /// `Get`, optionally with a Key Format Type.
    Get(Option<u32>),
    /// `Encrypt` or `Decrypt`.
    Cipher(CipherRequest),
    /// A change of the object's state or attributes.
    Edit(KmipObjectEdit),
    /// `Destroy`.
    Destroy,
}

/// A change of a KMIP object's state or attributes.
pub enum KmipObjectEdit {
    /// `Activate`.
    Activate,
    /// `Revoke`.
    Revoke {
        /// The Revocation Reason structure.
        reason: TtlvValue,
        /// `Some` if the reason is a compromise. The inner value is when it happened, if that is
        /// known.
        compromised: Option<Option<i64>>,
    },
    /// `Add Attribute`.
    Add(KmipAttribute),
    /// `Modify Attribute`.
    Modify(KmipAttribute),
    /// `Delete Attribute`.
    Delete {
        /// The attribute's name.
        name: String,
        /// The index of the value to delete.
        index: i32,
    },
}

impl KmipObjectEdit {
    /// Describes the edit for the audit log. Attribute values are left out, because clients may put
    /// anything in them.
    #[must_use]
    pub fn summary(&self) -> String {
        match self {
            Self::Activate => "activate".to_owned(),
            Self::Revoke { compromised, .. } => {
                if compromised.is_some() { "mark as compromised" } else { "deactivate" }.to_owned()
            }
            Self::Add(attribute) => format!("add {}", attribute.name),
            Self::Modify(attribute) => format!("modify {}", attribute.name),
            Self::Delete { name, .. } => format!("delete {name}"),
        }
    }
}

impl KmipRequest {
    /// Parses the payload of the operation with this code, and refuses unsupported fields.
    pub(crate) fn read(operation: u32, mut fields: UnreadFields) -> Result<Self, KmipFailure> {
        let request = match operation {
            code::DISCOVER_VERSIONS => Self::DiscoverVersions(
                match fields.take_all(TtlvTag::PROTOCOL_VERSION).as_slice() {
                    [] => (0..=KmipVersion::LATEST.0).rev().map(KmipVersion).collect(),
                    offered => offered.iter().filter_map(KmipVersion::read).collect(),
                },
            ),
            code::QUERY => Self::Query(fields.take_all(TtlvTag::QUERY_FUNCTION)),
            code::CREATE | code::REGISTER => {
                Self::New(NewKmipObject::read(operation == code::REGISTER, &mut fields)?)
            }
            code::REKEY => {
                Self::Rekey(fields.text(TtlvTag::UNIQUE_IDENTIFIER)?, Rekey::read(&mut fields)?)
            }
            code::CHECK => {
                // No object has a usage limit or a lease, so any amount is allowed.
                fields.long(TtlvTag::USAGE_LIMITS_COUNT)?;
                fields.interval(TtlvTag::LEASE_TIME)?;
                let usage = fields.integer(TtlvTag::CRYPTOGRAPHIC_USAGE_MASK)?.unwrap_or(0);
                Self::Check(fields.text(TtlvTag::UNIQUE_IDENTIFIER)?, usage)
            }
            code::LOCATE => Self::Locate(LocateRequest::read(&mut fields)?),
            code::GET_ATTRIBUTE_LIST => {
                Self::Attributes(fields.text(TtlvTag::UNIQUE_IDENTIFIER)?, None)
            }
            code::GET_ATTRIBUTES => {
                let names = fields
                    .take_all(TtlvTag::ATTRIBUTE_NAME)
                    .into_iter()
                    .map(KmipAttribute::read_name);
                Self::Attributes(
                    fields.text(TtlvTag::UNIQUE_IDENTIFIER)?,
                    Some(names.collect::<Result<_, _>>()?),
                )
            }
            _ => Self::Action(
                fields.text(TtlvTag::UNIQUE_IDENTIFIER)?,
                KmipObjectAction::read(operation, &mut fields)?,
            ),
        };
        fields.finish().map(|()| request)
    }

    /// Builds the response payload of a `Query`. Only the functions for operations, object types
    /// and server information have anything to report.
    #[must_use]
    pub fn capabilities(functions: &[TtlvValue], version: KmipVersion) -> Vec<TtlvItem> {
        let (is_requested, mut items) =
            (|function| functions.contains(&TtlvValue::Enumeration(function)), Vec::new());
        if is_requested(1) {
            let last = [code::QUERY, code::DISCOVER_VERSIONS]
                .get(usize::from(version.0))
                .unwrap_or(&u32::MAX);
            items.extend(
                code::ALL.iter().filter(|it| *it <= last).map(|it| TtlvTag::OPERATION.choice(*it)),
            );
        }
        if is_requested(2) {
            items.extend([SYMMETRIC_KEY, SECRET_DATA].map(|it| TtlvTag::OBJECT_TYPE.choice(it)));
        }
        if is_requested(3) {
            items.push(TtlvTag::VENDOR_IDENTIFICATION.text("Strongroom"));
        }
        items
    }
}

impl KmipObjectAction {
    /// Parses the payload of an operation on an existing object. Fails for an unsupported operation
    /// code.
    fn read(operation: u32, fields: &mut UnreadFields) -> Result<Self, KmipFailure> {
        Ok(match operation {
            code::GET => {
                // Nothing is registered wrapped, so "as registered" and "not wrapped" are the same.
                if fields.choice(TtlvTag::KEY_WRAP_TYPE)?.is_some_and(|it| !(1..=2).contains(&it)) {
                    return Err(
                        KmipFailureCause::Invalid.because("KEY_WRAP_TYPE has an unknown value")
                    );
                }
                Self::Get(fields.choice(TtlvTag::KEY_FORMAT_TYPE)?)
            }
            code::ENCRYPT | code::DECRYPT => {
                Self::Cipher(CipherRequest::read(operation == code::ENCRYPT, fields)?)
            }
            code::DESTROY => Self::Destroy,
            code::ACTIVATE => Self::Edit(KmipObjectEdit::Activate),
            code::REVOKE => {
                let reason = fields.required(TtlvTag::REVOCATION_REASON, UnreadFields::one)?;
                let code =
                    UnreadFields::from_structure(TtlvTag::REVOCATION_REASON, reason.clone())?
                        .required(TtlvTag::REVOCATION_REASON_CODE, UnreadFields::choice)?;
                let occurred = fields.time(TtlvTag::COMPROMISE_OCCURRENCE_DATE)?;
                Self::Edit(KmipObjectEdit::Revoke {
                    reason,
                    compromised: matches!(code, 2 | 3).then_some(occurred),
                })
            }
            code::ADD_ATTRIBUTE | code::MODIFY_ATTRIBUTE => {
                let attribute =
                    KmipAttribute::read(fields.required(TtlvTag::ATTRIBUTE, UnreadFields::one)?)?;
                Self::Edit(if operation == code::ADD_ATTRIBUTE {
                    KmipObjectEdit::Add(attribute)
                } else {
                    KmipObjectEdit::Modify(attribute)
                })
            }
            code::DELETE_ATTRIBUTE => Self::Edit(KmipObjectEdit::Delete {
                name: KmipAttribute::read_name(
                    fields.required(TtlvTag::ATTRIBUTE_NAME, UnreadFields::one)?,
                )?,
                index: fields.integer(TtlvTag::ATTRIBUTE_INDEX)?.unwrap_or(0),
            }),
            _ => {
                return Err(KmipFailureCause::Operation
                    .because(format!("the operation {operation:#04x} is not supported")));
            }
        })
    }
}

impl NewKmipObject {
    /// Parses and validates the payload of a `Create` or `Register` request.
    fn read(is_registered: bool, fields: &mut UnreadFields) -> Result<Self, KmipFailure> {
        let mut attributes = KmipAttribute::read_template(fields)?;
        let mut content = match (fields.required(TtlvTag::OBJECT_TYPE, UnreadFields::choice)?, is_registered) {
            (SYMMETRIC_KEY, false) => return Self::random(KmipObjectMetadata::new(attributes, RAW_FORMAT, None)?),
            (SYMMETRIC_KEY, true) => (fields.required(TtlvTag::SYMMETRIC_KEY, UnreadFields::structure)?, None),
            (SECRET_DATA, true) => {
                let mut data = fields.required(TtlvTag::SECRET_DATA, UnreadFields::structure)?;
                let kind = data.required(TtlvTag::SECRET_DATA_TYPE, UnreadFields::choice)?;
                (data, Some(kind))
            }
            _ => return Err(KmipFailureCause::Unsupported.because("symmetric keys can be created and registered, and Secret Data registered; nothing else")),
        };
        let block = content.0.required(TtlvTag::KEY_BLOCK, UnreadFields::structure)?;
        content.0.finish()?;
        let (format, secret) = read_key_block(block, &mut attributes)?;
        let metadata = KmipObjectMetadata::new(attributes, format, content.1)?;
        if content.1.is_none() {
            let (bits, algorithm) =
                (metadata.attribute_value(LENGTH), metadata.attribute_value(ALGORITHM));
            if bits.is_none() || algorithm.is_none() {
                return Err(
                    KmipFailureCause::Missing.because("a key needs an algorithm and a length")
                );
            }
            // Rook declares 256 bits for an opaque passphrase of 128 bytes.
            if algorithm == Some(&TtlvValue::Enumeration(AES))
                && format != OPAQUE_FORMAT
                && !metadata.has_declared_length(&secret)
            {
                return Err(KmipFailureCause::Invalid
                    .because("the key has another length than the request says"));
            }
        } else if format == TRANSPARENT_FORMAT {
            return Err(KmipFailureCause::Format.because("Secret Data must be Opaque or Raw"));
        }
        Ok(Self { metadata, secret, is_registered })
    }

    /// Describes an AES key whose bytes the cluster will generate. Fails for another algorithm or
    /// an invalid length.
    pub(crate) fn random(metadata: KmipObjectMetadata) -> Result<Self, KmipFailure> {
        match (metadata.attribute_value(ALGORITHM), metadata.attribute_value(LENGTH)) {
            (
                Some(TtlvValue::Enumeration(AES)),
                Some(TtlvValue::Integer(bits @ (128 | 192 | 256))),
            ) => Ok(Self {
                secret: vec![0; bits.unsigned_abs() as usize / 8].into(),
                metadata,
                is_registered: false,
            }),
            _ => Err(KmipFailureCause::Invalid
                .because("a new key must have the algorithm AES, and a length of 128, 192 or 256")),
        }
    }
}

/// Parses a Key Block to its format and secret bytes. The block's other fields are appended to
/// `attributes`.
fn read_key_block(
    mut block: UnreadFields,
    attributes: &mut Vec<KmipAttribute>,
) -> Result<(u32, Zeroizing<Vec<u8>>), KmipFailure> {
    for (tag, name) in
        [(TtlvTag::CRYPTOGRAPHIC_ALGORITHM, ALGORITHM), (TtlvTag::CRYPTOGRAPHIC_LENGTH, LENGTH)]
    {
        attributes.extend(block.one(tag)?.map(|value| KmipAttribute::new(name, value)));
    }
    let (format, value) = (
        block.required(TtlvTag::KEY_FORMAT_TYPE, UnreadFields::choice)?,
        block.required(TtlvTag::KEY_VALUE, UnreadFields::one)?,
    );
    // Percona's library marks every key as "uncompressed".
    if block.choice(TtlvTag::KEY_COMPRESSION_TYPE)?.is_some_and(|it| it != 1) {
        return Err(
            KmipFailureCause::Unsupported.because("KEY_COMPRESSION_TYPE must be uncompressed")
        );
    }
    block.finish()?;
    let mut value = UnreadFields::from_structure(TtlvTag::KEY_VALUE, value)?;
    attributes.extend(KmipAttribute::read_all(&mut value)?);
    let secret = match format {
        RAW_FORMAT | OPAQUE_FORMAT => value.required(TtlvTag::KEY_MATERIAL, UnreadFields::bytes)?,
        TRANSPARENT_FORMAT => value
            .required(TtlvTag::KEY_MATERIAL, UnreadFields::structure)?
            .required(TtlvTag::KEY, UnreadFields::bytes)?,
        _ => {
            return Err(KmipFailureCause::Format
                .because("the format must be Raw, Opaque or Transparent Symmetric Key"));
        }
    };
    if !(1..=SECRET_BYTES_MAX).contains(&secret.len()) {
        return Err(KmipFailureCause::Invalid
            .because(format!("an object has 1 to {SECRET_BYTES_MAX} bytes")));
    }
    value.finish().map(|()| (format, secret))
}

/// A KMIP `Locate` request: a search among the objects of one client.
pub struct LocateRequest {
    /// The KMIP attributes that an object must have to be found.
    conditions: Vec<KmipAttribute>,
    /// How many matching KMIP objects to skip, if the client specified Offset Items.
    offset: Option<usize>,
    /// The maximum number of KMIP object ids in the response.
    limit: usize,
    /// False if the search is only for archived objects, of which there are none.
    includes_online: bool,
}

impl LocateRequest {
    /// Parses and validates the payload of a KMIP `Locate` request.
    fn read(fields: &mut UnreadFields) -> Result<Self, KmipFailure> {
        let mut conditions = KmipAttribute::read_all(fields)?;
        conditions.extend(KmipAttribute::read_template(fields)?);
        if conditions.iter().any(|it| it.name == DIGEST) {
            return Err(
                KmipFailureCause::Unsupported.because("a search by Digest is not supported")
            );
        }
        // MySQL sends the Storage Status Mask as an attribute.
        let masks =
            conditions.extract_if(.., |it| it.name == "Storage Status Mask").map(|it| it.value);
        let masks: Vec<_> = masks.chain(fields.take_all(TtlvTag::STORAGE_STATUS_MASK)).collect();
        let includes_online = masks
            .iter()
            .all(|it| !matches!(it, TtlvValue::Integer(mask) if *mask != 0 && mask & 1 == 0));
        // Percona's library searches for the default members of groups, and expects all members. So
        // here every member counts as a default one.
        if fields.choice(TtlvTag::OBJECT_GROUP_MEMBER)?.is_some_and(|it| it != 2) {
            return Err(
                KmipFailureCause::Unsupported.because("OBJECT_GROUP_MEMBER must be Default")
            );
        }
        if conditions.len() > CONDITIONS_MAX {
            return Err(KmipFailureCause::Limit
                .because(format!("a search can have {CONDITIONS_MAX} attributes")));
        }
        conditions.iter().try_for_each(|it| it.validated_setter().map(drop))?;
        let limit =
            fields.take_count(TtlvTag::MAXIMUM_ITEMS)?.filter(|it| *it > 0).unwrap_or(usize::MAX);
        Ok(Self {
            conditions,
            offset: fields.take_count(TtlvTag::OFFSET_ITEMS)?,
            limit,
            includes_online,
        })
    }

    /// Returns the unique name that the search requires, if any. At most one object can have it.
    #[must_use]
    pub fn unique_name(&self) -> Option<&str> {
        self.conditions
            .iter()
            .filter_map(KmipAttribute::as_name)
            .find(|name| KmipObjectMetadata::must_name_be_unique(name))
    }

    /// Whether an object meets all conditions of the search.
    #[must_use]
    pub fn matches(&self, id: &str, object: &KmipObjectMetadata, now: i64) -> bool {
        let present = object.attributes(id, now);
        let is_met = |wanted: &KmipAttribute| {
            present.iter().any(|it| it.name == wanted.name && self.value_matches(wanted, &it.value))
        };
        self.includes_online && self.conditions.iter().all(is_met)
    }

    /// Whether an attribute value of a KMIP object satisfies one search condition. Masks and
    /// structures match by inclusion, dates by range.
    fn value_matches(&self, wanted: &KmipAttribute, found: &TtlvValue) -> bool {
        match (&wanted.value, found) {
            (TtlvValue::Integer(bits), TtlvValue::Integer(mask)) if wanted.name == USAGE_MASK => {
                mask & bits == *bits
            }
            (TtlvValue::Structure(fields), TtlvValue::Structure(all)) => {
                fields.iter().all(|it| all.contains(it))
            }
            // A date attribute that is given twice specifies a range.
            (TtlvValue::Time(_), TtlvValue::Time(time)) => {
                let ends = self.conditions.iter().filter_map(|it| match it.value {
                    TtlvValue::Time(end) if it.name == wanted.name => Some(end),
                    _ => None,
                });
                ends.clone().any(|end| end <= *time) && ends.clone().any(|end| end >= *time)
            }
            (wanted, found) => wanted == found,
        }
    }

    /// Builds the response payload, applying the offset and the limit. `ids` must be the ids of all
    /// matches, the newest first.
    #[must_use]
    pub fn page(&self, ids: &[String], version: KmipVersion) -> Vec<TtlvItem> {
        let total = (version >= KmipVersion(3) || self.offset.is_some())
            .then(|| TtlvTag::LOCATED_ITEMS.count(ids.len()));
        let page = ids.iter().skip(self.offset.unwrap_or(0)).take(self.limit);
        total.into_iter().chain(page.map(|id| TtlvTag::UNIQUE_IDENTIFIER.text(id))).collect()
    }
}
