//! Values of condition keys: read only if a policy names them.

use std::{cell::RefCell, ops::ControlFlow};

use strongroom_policy::{self as policy, Caller, Value, Values};

use super::Ask;
use crate::{
    access::Authenticated,
    decision::Reading,
    keys::algorithms::Algorithm,
    rows::{Key, KeyAliases, KeyTags, read::ReadError, tables::RowId},
};

/// A decision that depends on the time is admitted within this time, or made again.
const PRESENT_MS: u64 = 2_000;

/// What is known about a request.
#[derive(Clone, Copy)]
pub(super) struct Known<'a, 'b, 'r> {
    pub(super) reading: &'a RefCell<&'b mut Reading<'r>>,
    pub(super) by: &'a Authenticated,
    pub(super) caller: Caller<'a>,
    pub(super) ask: Ask<'a>,
    /// `None`: the request is about no key, or about one that does not exist.
    pub(super) key: Option<&'a Key>,
    /// Why a row could not be read. Then there is no decision.
    pub(super) failure: &'a RefCell<Option<ReadError>>,
}

impl Known<'_, '_, '_> {
    fn pairs(&self) -> &[(String, String)] {
        self.ask.context.map_or(&[], |context| context.pairs())
    }

    /// Reads something that belongs to the key.
    fn read<R>(
        &self,
        read: impl FnOnce(&mut Reading<'_>, RowId) -> Result<Option<R>, ReadError>,
    ) -> Option<R> {
        let row = RowId::key(self.key?.id);
        read(&mut self.reading.borrow_mut(), row).unwrap_or_else(|error| {
            *self.failure.borrow_mut() = Some(error);
            None
        })
    }

    /// The value of a condition key that has at most one, and no name.
    fn value(&self, key: policy::Key) -> Option<Value<'_>> {
        use policy::Key as Of;
        if let Some(value) = self.caller.value(key) {
            return Some(value);
        }
        let cluster = self.reading.borrow().basis.cluster;
        let algorithm = |is: fn(&Algorithm) -> bool| self.ask.algorithm.filter(is);
        Some(match key {
            Of::CurrentTime | Of::EpochTime => {
                let mut reading = self.reading.borrow_mut();
                let now = reading.basis.cluster_time;
                reading.until(now.plus_ms(PRESENT_MS));
                Value::Time(now)
            }
            Of::SecureTransport => Value::Bool(true),
            Of::SourceIp => Value::Address(self.by.address?),
            Of::UserId => match self.by.session() {
                Some(session) => format!("{}:{}", self.by.principal_id(), session.name).into(),
                None => self.by.principal_id().to_string().into(),
            },
            Of::TokenIssueTime => Value::Time(self.by.session()?.issued),
            Of::ViaAwsService => Value::Bool(self.by.via.is_some()),
            Of::ViaService => self.by.via.as_deref()?.into(),
            Of::RequestedRegion => cluster.region.as_str().into(),
            Of::ResourceAccount => cluster.account.as_str().into(),
            Of::RequestAlias => self.ask.alias?.into(),
            Of::KeySpec | Of::CustomerMasterKeySpec => self.key?.spec.name().into(),
            Of::KeyUsage | Of::CustomerMasterKeyUsage => self.key?.usage.name().into(),
            Of::KeyOrigin => self.key?.origin.name().into(),
            Of::MultiRegion => Value::Bool(self.key?.multi_region.is_some()),
            Of::MultiRegionKeyType => {
                let regions = self.key?.multi_region.as_ref()?;
                if regions.is_primary() { "PRIMARY" } else { "REPLICA" }.into()
            }
            Of::EncryptionAlgorithm => {
                algorithm(|it| matches!(it, Algorithm::Encryption(_)))?.name().into()
            }
            Of::SigningAlgorithm => {
                algorithm(|it| matches!(it, Algorithm::Signing(_)))?.name().into()
            }
            Of::MacAlgorithm => algorithm(|it| matches!(it, Algorithm::Mac(_)))?.name().into(),
            Of::KeyAgreementAlgorithm => {
                algorithm(|it| matches!(it, Algorithm::KeyAgreement(_)))?.name().into()
            }
            _ => return None,
        })
    }
}

impl Values for Known<'_, '_, '_> {
    fn each_value(
        &self,
        key: policy::Key,
        name: &str,
        see: &mut dyn FnMut(&Value<'_>) -> ControlFlow<()>,
    ) {
        let of_name = |known: &str| known.eq_ignore_ascii_case(name);
        let details = self.ask.details.iter();
        let mut details = details.filter(|detail| detail.key == key && of_name(detail.name));
        if details.try_for_each(|detail| see(&detail.value)).is_break() {
            return;
        }
        let text = |text: &String| see(&text.as_str().into());
        let _done = match key {
            policy::Key::EncryptionContext => {
                let pairs = self.pairs().iter().filter(|(known, _)| of_name(known));
                pairs.map(|(_, value)| value).try_for_each(text)
            }
            policy::Key::EncryptionContextKeys => {
                self.pairs().iter().map(|(known, _)| known).try_for_each(text)
            }
            policy::Key::PrincipalTag => {
                let tags = self.by.principal.tags.iter().filter(|(known, _)| of_name(known));
                tags.map(|(_, value)| value).try_for_each(text)
            }
            policy::Key::ResourceTag => {
                let tags = self.read(|reading, row| reading.find::<KeyTags>(row));
                let tags = tags.iter().flat_map(|tags| &tags.0).filter(|(known, _)| of_name(known));
                tags.map(|(_, value)| value).try_for_each(text)
            }
            policy::Key::ResourceAliases => {
                let aliases = self.read(|reading, row| reading.find::<KeyAliases>(row));
                aliases.iter().flat_map(|aliases| &aliases.0).try_for_each(text)
            }
            _ => self.value(key).iter().try_for_each(see),
        };
    }

    fn context_value(&self, name: &str) -> Option<&str> {
        let found = self.pairs().iter().find(|(known, _)| known == name);
        found.map(|(_, value)| value.as_str())
    }

    fn context_len(&self) -> usize {
        self.pairs().len()
    }
}
