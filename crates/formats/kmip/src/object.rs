//! A KMIP object without its secret bytes: its attributes, its states, and what each state allows
//! (KMIP 1.4, sections 3.22 and 4).
//!
//! Times are Unix seconds.

mod replacement;
mod visible_attributes;

use crate::{
    KmipAttribute, KmipFailure, KmipFailureCause, KmipObjectEdit, TtlvItem, TtlvTag, TtlvValue,
    UnreadFields,
    attribute::{
        ACTIVATION_DATE, ALGORITHM, ALWAYS_SENSITIVE, AttributeSetter, COMPROMISE_DATE,
        COMPROMISE_OCCURRENCE_DATE, DEACTIVATION_DATE, DIGEST, EXTRACTABLE, ID, INITIAL_DATE,
        LAST_CHANGE_DATE, LENGTH, NEVER_EXTRACTABLE, OBJECT_TYPE, ORIGINAL_CREATION_DATE,
        PARAMETERS, PROCESS_START, PROTECT_STOP, REVOCATION_REASON, SENSITIVE, STATE, USAGE_MASK,
    },
};

pub use self::{replacement::Rekey, visible_attributes::AttributeQuery};

/// The code of the KMIP Object Type for a symmetric key.
pub(crate) const SYMMETRIC_KEY: u32 = 2;
/// The code of the KMIP Object Type for a secret that is not a key, such as a password.
pub(crate) const SECRET_DATA: u32 = 7;
/// The code of AES as a KMIP Cryptographic Algorithm.
pub(crate) const AES: u32 = 3;
/// The code of the KMIP Key Format Type in which the secret is plain bytes.
pub(crate) const RAW_FORMAT: u32 = 1;
/// The code of the KMIP Key Format Type for bytes whose encoding the server does not know.
pub(crate) const OPAQUE_FORMAT: u32 = 2;
/// The code of the KMIP Key Format Type in which a symmetric key is a TTLV structure.
pub(crate) const TRANSPARENT_FORMAT: u32 = 7;

/// The maximum size of all attributes of an object: half of what a row can hold.
const ATTRIBUTES_BYTES_MAX: usize = 32 * 1024;
/// The maximum number of names of an object. Each name takes a row.
const NAMES_MAX: usize = 16;
/// The names that PyKMIP gives to every unnamed object. They need not be unique.
const PLACEHOLDER_NAMES: [&str; 2] = ["Symmetric Key", "Secret Data"];

/// The lifecycle state of a KMIP object that is not destroyed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KmipObjectState {
    /// Not in use yet.
    PreActive = 1,
    /// Encrypts and decrypts.
    Active = 2,
    /// Only decrypts.
    Deactivated = 3,
    /// Only decrypts. Its secret may be known to others.
    Compromised = 4,
}

impl KmipObjectState {
    /// Returns the state's name in the KMIP specification.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::PreActive => "Pre-Active",
            Self::Active => "Active",
            Self::Deactivated => "Deactivated",
            Self::Compromised => "Compromised",
        }
    }
}

/// The attributes and format of a KMIP symmetric key or Secret Data, without its secret bytes.
#[derive(Clone, PartialEq, Eq)]
pub struct KmipObjectMetadata {
    /// The stored attribute values, without those that are computed, such as the state.
    attributes: Vec<KmipAttribute>,
    /// The Key Format Type in which the object was registered or created.
    format: u32,
    /// The Secret Data Type, or `None` for a symmetric key.
    secret_data_type: Option<u32>,
}

impl KmipObjectMetadata {
    /// Creates the metadata of a new object, and validates the attributes that the client supplied.
    pub(crate) fn new(
        attributes: Vec<KmipAttribute>,
        format: u32,
        secret_data_type: Option<u32>,
    ) -> Result<Self, KmipFailure> {
        let mut object = Self { attributes: Vec::new(), format, secret_data_type };
        object.set_attribute(
            OBJECT_TYPE,
            TtlvValue::Enumeration(secret_data_type.map_or(SYMMETRIC_KEY, |_| SECRET_DATA)),
        );
        for attribute in attributes {
            // Some clients send an attribute twice: in the template, and in the key block.
            if !object
                .attributes
                .iter()
                .any(|it| (&it.name, &it.value) == (&attribute.name, &attribute.value))
            {
                object.add_attribute(attribute, true)?;
            }
        }
        Ok(object)
    }

    /// Returns a copy whose Initial Date and Last Change Date are `now`.
    #[must_use]
    pub fn created_at(&self, now: i64) -> Self {
        let mut object = self.clone();
        object.set_attribute(INITIAL_DATE, TtlvValue::Time(now));
        object.update_last_change_date(now);
        object
    }

    /// Returns a copy for key material that the cluster generated at `now`. Also sets the Original
    /// Creation Date, unless the client supplied one.
    #[must_use]
    pub fn generated_at(&self, now: i64) -> Self {
        let mut object = self.created_at(now);
        if object.attribute_value(ORIGINAL_CREATION_DATE).is_none() {
            object.set_attribute(ORIGINAL_CREATION_DATE, TtlvValue::Time(now));
        }
        object
    }

    /// Returns a copy that is deactivated at `now` if the object is Active, and unchanged
    /// otherwise.
    #[must_use]
    pub fn deactivated(&self, now: i64) -> Self {
        let mut object = self.clone();
        if self.state(now) == KmipObjectState::Active {
            object.set_attribute(DEACTIVATION_DATE, TtlvValue::Time(now));
        }
        object
    }

    /// Encodes the object for storage: a TTLV structure with the format, the Secret Data Type, and
    /// the attributes.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let own = [TtlvTag::KEY_FORMAT_TYPE.choice(self.format)]
            .into_iter()
            .chain(self.secret_data_type.map(|it| TtlvTag::SECRET_DATA_TYPE.choice(it)));
        TtlvTag::TEMPLATE_ATTRIBUTE
            .structure(own.chain(self.attributes.iter().map(KmipAttribute::to_item)))
            .encode()
            .to_vec()
    }

    /// Decodes an object from its stored form.
    ///
    /// # Errors
    ///
    /// If the bytes contain anything that this version does not know.
    pub fn decode(bytes: &[u8]) -> Result<Self, KmipFailure> {
        let mut fields = UnreadFields::from_structure(
            TtlvTag::TEMPLATE_ATTRIBUTE,
            TtlvItem::decode(bytes)?.value,
        )?;
        let object = Self {
            attributes: KmipAttribute::read_all(&mut fields)?,
            format: fields.required(TtlvTag::KEY_FORMAT_TYPE, UnreadFields::choice)?,
            secret_data_type: fields.choice(TtlvTag::SECRET_DATA_TYPE)?,
        };
        object.attributes.iter().try_for_each(|it| it.validated_setter().map(drop))?;
        fields.finish().map(|()| object)
    }

    /// Returns the first value of the stored attribute with this name.
    pub(crate) fn attribute_value(&self, name: &str) -> Option<&TtlvValue> {
        self.attributes.iter().find(|it| it.name == name).map(|it| &it.value)
    }

    /// Returns the value of a date attribute, in Unix seconds.
    fn attribute_time(&self, name: &str) -> Option<i64> {
        if let TtlvValue::Time(time) = self.attribute_value(name)? { Some(*time) } else { None }
    }

    /// Whether the object has this date attribute, and that date has been reached.
    fn has_date_passed(&self, name: &str, now: i64) -> bool {
        // A client whose clock is slightly ahead means "now", so allow a minute for start dates.
        let slack = if matches!(name, ACTIVATION_DATE | PROCESS_START) { 60 } else { 0 };
        // Compare with the last change too, so that a node with a slower clock does not undo a
        // state change.
        self.attribute_time(name).is_some_and(|time| {
            time.saturating_sub(slack)
                <= now.max(self.attribute_time(LAST_CHANGE_DATE).unwrap_or(now))
        })
    }

    /// Replaces all values of an attribute with one, without checking who may set it.
    fn set_attribute(&mut self, name: &str, value: TtlvValue) {
        self.attributes.retain(|it| it.name != name);
        self.attributes.push(KmipAttribute::new(name, value));
    }

    fn update_last_change_date(&mut self, now: i64) {
        self.set_attribute(
            LAST_CHANGE_DATE,
            TtlvValue::Time(now.max(self.attribute_time(LAST_CHANGE_DATE).unwrap_or(now))),
        );
    }

    /// Returns the Initial Date, in Unix seconds.
    #[must_use]
    pub fn initial_date(&self) -> i64 {
        self.attribute_time(INITIAL_DATE).unwrap_or_default()
    }

    /// Returns the object's names, apart from placeholders. No other object of the same owner has
    /// any of them.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.attributes
            .iter()
            .filter_map(KmipAttribute::as_name)
            .filter(|name| Self::must_name_be_unique(name))
    }

    /// Returns a copy from which this name is removed.
    #[must_use]
    pub fn without_name(&self, name: &str, now: i64) -> Self {
        let mut after = self.clone();
        after.attributes.retain(|it| it.as_name() != Some(name));
        after.update_last_change_date(now);
        after
    }

    /// Whether no other object of the owner may have this name. Only PyKMIP's placeholder names may
    /// be shared.
    pub(crate) fn must_name_be_unique(name: &str) -> bool {
        !PLACEHOLDER_NAMES.contains(&name)
    }

    /// Describes the object's type for people, such as `AES-256` or `Secret Data`.
    #[must_use]
    pub fn type_description(&self) -> String {
        match (self.secret_data_type, self.attribute_value(ALGORITHM), self.attribute_value(LENGTH))
        {
            (Some(_), ..) => "Secret Data".to_owned(),
            (_, Some(TtlvValue::Enumeration(AES)), Some(TtlvValue::Integer(bits))) => {
                format!("AES-{bits}")
            }
            _ => "Symmetric Key".to_owned(),
        }
    }

    /// Returns the state at `now`, which follows from the object's dates.
    #[must_use]
    pub fn state(&self, now: i64) -> KmipObjectState {
        if self.attribute_value(COMPROMISE_DATE).is_some() {
            KmipObjectState::Compromised
        } else if self.has_date_passed(DEACTIVATION_DATE, now) {
            KmipObjectState::Deactivated
        } else if self.has_date_passed(ACTIVATION_DATE, now) {
            KmipObjectState::Active
        } else {
            KmipObjectState::PreActive
        }
    }

    /// Fails with `remedy` in the message unless the object is in one of these lifecycle states at
    /// `now`.
    fn require_state(
        &self,
        states: &[KmipObjectState],
        now: i64,
        remedy: &str,
    ) -> Result<(), KmipFailure> {
        let state = self.state(now);
        if states.contains(&state) {
            Ok(())
        } else {
            Err(KmipFailureCause::State
                .because(format!("the object is {}: {remedy}", state.name())))
        }
    }

    /// Whether `secret` is as long as the Cryptographic Length says. An opaque key need not be.
    pub(crate) fn has_declared_length(&self, secret: &[u8]) -> bool {
        self.attribute_value(LENGTH) == Some(&TtlvTag::KEY.count(8 * secret.len()).value)
    }

    /// Whether the Sensitive attribute is true, which forbids retrieving the secret bytes.
    fn is_sensitive(&self) -> bool {
        self.attribute_value(SENSITIVE) == Some(&TtlvValue::Boolean(true))
    }

    /// Whether the Extractable attribute allows retrieving the secret bytes, as it does by default.
    fn is_extractable(&self) -> bool {
        self.attribute_value(EXTRACTABLE) != Some(&TtlvValue::Boolean(false))
    }

    /// Requires that the Cryptographic Usage Mask has all these bits, as the operation `Check`
    /// does. An object without a mask allows everything.
    pub fn require_usage(&self, bits: i32) -> Result<(), KmipFailure> {
        if matches!(self.attribute_value(USAGE_MASK), Some(TtlvValue::Integer(mask)) if mask & bits != bits)
        {
            return Err(KmipFailureCause::Usage
                .because("the Cryptographic Usage Mask of the key forbids this"));
        }
        Ok(())
    }

    /// Returns the Object Type as a TTLV item.
    #[must_use]
    pub fn type_item(&self) -> TtlvItem {
        TtlvTag::OBJECT_TYPE.choice(self.secret_data_type.map_or(SYMMETRIC_KEY, |_| SECRET_DATA))
    }

    /// Returns the object together with its secret bytes, as the response to `Get` contains it.
    ///
    /// # Errors
    ///
    /// If the object is Sensitive or not Extractable, or is not available in this format.
    pub fn expose(&self, secret: &[u8], format: Option<u32>) -> Result<TtlvItem, KmipFailure> {
        if self.is_sensitive() || !self.is_extractable() {
            return Err(
                KmipFailureCause::Usage.because("the object is Sensitive or not Extractable")
            );
        }
        let format = format.unwrap_or(self.format);
        let material = match format {
            RAW_FORMAT | OPAQUE_FORMAT => TtlvTag::KEY_MATERIAL.bytes(secret),
            TRANSPARENT_FORMAT if self.secret_data_type.is_none() => {
                TtlvTag::KEY_MATERIAL.structure([TtlvTag::KEY.bytes(secret)])
            }
            _ => {
                return Err(KmipFailureCause::Format
                    .because("the object can't have this format: ask for Raw"));
            }
        };
        let mut block =
            vec![TtlvTag::KEY_FORMAT_TYPE.choice(format), TtlvTag::KEY_VALUE.structure([material])];
        for (tag, name) in
            [(TtlvTag::CRYPTOGRAPHIC_ALGORITHM, ALGORITHM), (TtlvTag::CRYPTOGRAPHIC_LENGTH, LENGTH)]
        {
            block.extend(self.attribute_value(name).map(|it| tag.with(it.clone())));
        }
        let block = TtlvTag::KEY_BLOCK.structure(block);
        Ok(match self.secret_data_type {
            Some(kind) => {
                TtlvTag::SECRET_DATA.structure([TtlvTag::SECRET_DATA_TYPE.choice(kind), block])
            }
            None => TtlvTag::SYMMETRIC_KEY.structure([block]),
        })
    }

    /// Requires that the key may encrypt (or decrypt) at `now`, and returns its Cryptographic
    /// Parameters.
    pub(crate) fn require_cipher_allowed(
        &self,
        encrypts: bool,
        now: i64,
    ) -> Result<Option<&TtlvValue>, KmipFailure> {
        if self.secret_data_type.is_some()
            || self.attribute_value(ALGORITHM) != Some(&TtlvValue::Enumeration(AES))
        {
            return Err(KmipFailureCause::Usage.because("only AES keys encrypt and decrypt"));
        }
        self.require_usage(if encrypts { 4 } else { 8 })?;
        let states: &[_] = if encrypts {
            &[KmipObjectState::Active]
        } else {
            &[KmipObjectState::Active, KmipObjectState::Deactivated, KmipObjectState::Compromised]
        };
        self.require_state(
            states,
            now,
            "only an activated key decrypts, and only an Active one encrypts",
        )?;
        let is_early = self.attribute_value(PROCESS_START).is_some()
            && !self.has_date_passed(PROCESS_START, now);
        if if encrypts { self.has_date_passed(PROTECT_STOP, now) } else { is_early } {
            return Err(KmipFailureCause::State
                .because("the Process Start Date or Protect Stop Date of the key forbids this"));
        }
        Ok(self.attribute_value(PARAMETERS))
    }

    /// Requires that the object's state lets its owner destroy it.
    ///
    /// # Errors
    ///
    /// If the object is Active.
    pub fn require_destroyable(&self, now: i64) -> Result<(), KmipFailure> {
        self.require_state(
            &[
                KmipObjectState::PreActive,
                KmipObjectState::Deactivated,
                KmipObjectState::Compromised,
            ],
            now,
            "revoke it first",
        )
    }

    /// Applies an edit to a copy of the object. Returns that copy, and the attribute to include in
    /// the response.
    ///
    /// # Errors
    ///
    /// If the object's state or the attribute's rules forbid the edit.
    pub fn with_edit(
        &self,
        edit: &KmipObjectEdit,
        now: i64,
    ) -> Result<(Self, Option<TtlvItem>), KmipFailure> {
        let (mut after, mut shown) = (self.clone(), None);
        match edit {
            KmipObjectEdit::Activate => {
                self.require_state(
                    &[KmipObjectState::PreActive],
                    now,
                    "only a Pre-Active one can be activated",
                )?;
                after.set_attribute(ACTIVATION_DATE, TtlvValue::Time(now));
            }
            KmipObjectEdit::Revoke { reason, compromised } => {
                if let Some(occurred) = compromised {
                    self.require_state(
                        &[
                            KmipObjectState::PreActive,
                            KmipObjectState::Active,
                            KmipObjectState::Deactivated,
                        ],
                        now,
                        "it is revoked already",
                    )?;
                    after.set_attribute(COMPROMISE_DATE, TtlvValue::Time(now));
                    after.set_attribute(
                        COMPROMISE_OCCURRENCE_DATE,
                        TtlvValue::Time(occurred.unwrap_or(self.initial_date())),
                    );
                } else {
                    self.require_state(
                        &[KmipObjectState::PreActive, KmipObjectState::Active],
                        now,
                        "it is revoked already",
                    )?;
                    after.set_attribute(DEACTIVATION_DATE, TtlvValue::Time(now));
                }
                after.set_attribute(REVOCATION_REASON, reason.clone());
            }
            KmipObjectEdit::Add(attribute) => {
                shown = Some(after.add_attribute(attribute.clone(), false)?)
            }
            KmipObjectEdit::Modify(attribute) => {
                attribute.validated_setter()?;
                let (at, setter) =
                    self.find_changeable_attribute(&attribute.name, attribute.index)?;
                if setter == AttributeSetter::Date && self.has_date_passed(&attribute.name, now) {
                    return Err(KmipFailureCause::State
                        .because(format!("the {} has passed", attribute.name)));
                }
                after.attributes[at] = attribute.clone();
                shown = Some(attribute.to_item());
            }
            KmipObjectEdit::Delete { name, index } => {
                match self.find_changeable_attribute(name, *index)? {
                    (_, AttributeSetter::Date) => {
                        return Err(
                            KmipFailureCause::Usage.because(format!("the {name} can't be deleted"))
                        );
                    }
                    (at, _) => shown = Some(after.attributes.remove(at).to_item()),
                }
            }
        }
        after.update_last_change_date(now);
        // Allow some extra space, so that a full object can still be activated and revoked.
        let reserve =
            if matches!(edit, KmipObjectEdit::Modify(_)) { 0 } else { ATTRIBUTES_BYTES_MAX / 8 };
        after.require_within_limits(ATTRIBUTES_BYTES_MAX + reserve)?;
        Ok((after, shown))
    }

    /// Returns the position of an attribute value and who may set it. Fails if it is missing, or if
    /// clients can't change it.
    fn find_changeable_attribute(
        &self,
        name: &str,
        index: i32,
    ) -> Result<(usize, AttributeSetter), KmipFailure> {
        let at = self.attributes.iter().position(|it| it.name == name && it.index == index);
        let fixed =
            || KmipFailureCause::Usage.because(format!("the attribute {name} can't be changed"));
        match at.map(|at| (at, self.attributes[at].validated_setter())) {
            None if [
                ID,
                STATE,
                DIGEST,
                SENSITIVE,
                ALWAYS_SENSITIVE,
                EXTRACTABLE,
                NEVER_EXTRACTABLE,
            ]
            .contains(&name) =>
            {
                Err(fixed())
            }
            None => Err(KmipFailureCause::NotFound
                .because(format!("the object has no attribute {name} with the index {index}"))),
            Some((
                at,
                Ok(
                    setter @ (AttributeSetter::Date
                    | AttributeSetter::Client
                    | AttributeSetter::Several),
                ),
            )) => Ok((at, setter)),
            Some(_) => Err(fixed()),
        }
    }

    /// Adds a client's attribute value under the next index, if clients may set it. `is_new` says
    /// that the object is being created.
    fn add_attribute(
        &mut self,
        mut attribute: KmipAttribute,
        is_new: bool,
    ) -> Result<TtlvItem, KmipFailure> {
        let (setter, name) = (attribute.validated_setter()?, &attribute.name);
        let last = self.attributes.iter().filter(|it| it.name == *name).map(|it| it.index).max();
        if setter == AttributeSetter::Server || (setter == AttributeSetter::Creator && !is_new) {
            return Err(
                KmipFailureCause::Usage.because(format!("the attribute {name} can't be set"))
            );
        } else if last.is_some() && setter != AttributeSetter::Several {
            return Err(
                KmipFailureCause::Invalid.because(format!("the object has another {name} already"))
            );
        }
        attribute.index = last.map_or(0, |last| last.saturating_add(1));
        let item = attribute.to_item();
        self.attributes.push(attribute);
        self.require_within_limits(ATTRIBUTES_BYTES_MAX).map(|()| item)
    }

    /// Fails if the object has too many names, or its attributes exceed `bytes_max`.
    fn require_within_limits(&self, bytes_max: usize) -> Result<(), KmipFailure> {
        let bytes: usize = self.attributes.iter().map(KmipAttribute::encoded_len).sum();
        if bytes > bytes_max || self.names().count() > NAMES_MAX {
            return Err(KmipFailureCause::Limit.because(format!("an object can have {NAMES_MAX} names, and {ATTRIBUTES_BYTES_MAX} bytes of attributes")));
        }
        Ok(())
    }
}
