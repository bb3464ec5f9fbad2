//! Rows of grants.

use std::collections::BTreeSet;

use strongroom_base::{GrantId, KeyId, PrincipalId, UnixMillis};
use strongroom_policy::{self as policy, GrantContextConstraint};
use strongroom_store_proto::{self as format, store};

use super::{Principal, decode_row_id, invalid_field};
use crate::rows::{cluster::RecordError, tables::RowId};

/// The row ids of all `GranteeGrants` rows of one key.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct KeyGrants(pub BTreeSet<RowId>);

impl KeyGrants {
    /// Encodes the index row that lists the grantees of one key.
    pub(super) fn encode(&self) -> Vec<u8> {
        let grantees = self.0.iter().map(|row| row.as_bytes().to_vec()).collect();
        format::encode(&store::KeyGrantsRow { grantees })
    }

    /// Decodes the index row that lists the grantees of one key, which must be sorted.
    pub(super) fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        const ROW: &str = "KeyGrantsRow";
        let row: store::KeyGrantsRow = format::decode(ROW, bytes)?;
        if !row.grantees.is_sorted_by(|one, next| one < next) {
            return Err(invalid_field(ROW, "grantees"));
        }
        let grantees = row.grantees.iter().map(|id| decode_row_id(ROW, "grantees", id));
        Ok(Self(grantees.collect::<Result<_, _>>()?))
    }
}

/// All grants that one grantee has for one key. Has no `Debug`, so that names stay out of traces.
#[derive(Clone, PartialEq, Eq)]
pub struct GranteeGrants {
    /// The key that all these grants are for.
    pub key: KeyId,
    /// An ARN, or the name of a service.
    pub grantee: String,
    /// The grants in ascending order of id. Never empty.
    pub grants: Vec<Grant>,
}

/// A stored grant, which allows its grantee certain operations on one key.
#[derive(Clone, PartialEq, Eq)]
pub struct Grant {
    pub id: GrantId,
    /// The name that the creator chose. May be empty.
    pub name: String,
    /// The principal that can retire the grant, in addition to the grantee.
    pub retiring_principal: Option<String>,
    /// The allowed operations, named as in `CreateGrant`.
    pub operations: BTreeSet<String>,
    /// Constraint on the encryption context.
    pub constraint: Option<GrantContextConstraint>,
    /// Creation time.
    pub created: UnixMillis,
    /// The user or role that called `CreateGrant`.
    pub created_by: PrincipalId,
    /// The grant in the form that the policy engine evaluates.
    pub rule: policy::Grant,
    /// The name generation at the time when the grant was created.
    pub name_generation: u64,
}

impl GranteeGrants {
    /// Returns the grants that apply to `principal`, omitting those made for an earlier principal
    /// with the same name.
    pub(crate) fn grants_applying_to<'a>(
        &'a self,
        principal: &'a Principal,
    ) -> impl Iterator<Item = &'a Grant> {
        self.grants.iter().filter(|grant| {
            grant.name_generation >= principal.name_generation || self.grantee.ends_with(":root")
        })
    }

    /// Encodes the row of one grantee's grants for one key.
    pub(super) fn encode(&self) -> Vec<u8> {
        format::encode(&store::GranteeRow {
            key_id: self.key.as_bytes().to_vec(),
            grantee: self.grantee.clone(),
            grants: self.grants.iter().map(Grant::to_stored).collect(),
        })
    }

    /// Decodes the row of one grantee's grants for one key, which must be sorted by id and not
    /// empty.
    pub(super) fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        const ROW: &str = "GranteeRow";
        let row: store::GranteeRow = format::decode(ROW, bytes)?;
        let grants = row.grants.into_iter().map(|grant| Grant::from_stored(&row.grantee, grant));
        let grants = grants.collect::<Result<Vec<_>, _>>()?;
        if grants.is_empty() || !grants.is_sorted_by(|one, next| one.id < next.id) {
            return Err(invalid_field(ROW, "grants"));
        }
        Ok(Self { key: format::key_id("key_id", &row.key_id)?, grantee: row.grantee, grants })
    }

    /// Returns the size of the encoded row in bytes, before encryption.
    pub(crate) fn encoded_len(&self) -> usize {
        self.encode().len()
    }
}

impl Grant {
    /// Converts the grant to the protobuf message in its grantee's row.
    fn to_stored(&self) -> store::StoredGrant {
        let (constraint, pairs) = match &self.constraint {
            None => (0, None),
            Some(GrantContextConstraint::Equals(pairs)) => (1, Some(pairs)),
            Some(GrantContextConstraint::Subset(pairs)) => (2, Some(pairs)),
        };
        let pair = |(key, value): &(Box<str>, Box<str>)| store::ContextPair {
            key: key.to_string(),
            value: value.to_string(),
        };
        store::StoredGrant {
            grant_id: self.id.as_bytes().to_vec(),
            name: self.name.clone(),
            retiring_principal: self.retiring_principal.clone().unwrap_or_default(),
            operations: self.operations.iter().cloned().collect(),
            constraint,
            context: pairs.into_iter().flatten().map(pair).collect(),
            created_ms: self.created.0,
            name_generation: self.name_generation,
            created_by: self.created_by.as_bytes().to_vec(),
        }
    }

    /// Reads a grant from its grantee's row, and builds the rule that the policy engine evaluates.
    fn from_stored(grantee: &str, stored: store::StoredGrant) -> Result<Self, RecordError> {
        const ROW: &str = "StoredGrant";
        let pairs = stored.context.into_iter().map(|pair| (pair.key.into(), pair.value.into()));
        let constraint = match stored.constraint {
            0 => None,
            1 => Some(GrantContextConstraint::Equals(pairs.collect())),
            2 => Some(GrantContextConstraint::Subset(pairs.collect())),
            _ => return Err(invalid_field(ROW, "constraint")),
        };
        let id = format::grant_id("grant_id", &stored.grant_id)?;
        let retiring_principal = Some(stored.retiring_principal)
            .filter(|retiring_principal| !retiring_principal.is_empty());
        let operations =
            super::policies::decode_sorted_names(ROW, "operations", stored.operations)?;
        let rule = policy::Grant::new(
            &id.to_string(),
            grantee,
            retiring_principal.as_deref(),
            operations.iter().map(String::as_str),
            constraint.clone(),
        );
        Ok(Self {
            id,
            name: stored.name,
            retiring_principal,
            operations,
            constraint,
            created: UnixMillis(stored.created_ms),
            name_generation: stored.name_generation,
            created_by: format::principal_id("created_by", &stored.created_by)?,
            rule: rule.map_err(|_| invalid_field(ROW, "operations"))?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stored(id: u8) -> store::StoredGrant {
        store::StoredGrant {
            grant_id: vec![id; 16],
            operations: vec!["Decrypt".into(), "Encrypt".into()],
            constraint: 2,
            context: vec![store::ContextPair { key: "a".into(), value: "1".into() }],
            created_by: vec![9; 16],
            ..store::StoredGrant::default()
        }
    }

    fn row(grants: Vec<store::StoredGrant>) -> Result<GranteeGrants, RecordError> {
        let grantee = "arn:aws:iam::000000000000:user/app".to_owned();
        GranteeGrants::decode(&format::encode(&store::GranteeRow {
            key_id: vec![1; 16],
            grantee,
            grants,
        }))
    }

    #[test]
    fn grants_are_read_as_they_were_written() {
        let read = row(vec![stored(1), stored(2)]).unwrap_or_else(|error| panic!("{error}"));
        assert!(GranteeGrants::decode(&read.encode()).is_ok_and(|again| again == read));
        assert_eq!(read.encoded_len(), read.encode().len());
    }

    #[test]
    fn grants_that_mean_nothing_are_refused() {
        assert!(row(vec![]).is_err());
        assert!(row(vec![stored(2), stored(1)]).is_err());
        type Change = fn(&mut store::StoredGrant);
        let changes: [(&str, Change); 3] = [
            ("constraint", |grant| grant.constraint = 3),
            ("operations", |grant| grant.operations = vec!["DisableKey".into()]),
            ("operations", |grant| grant.operations.reverse()),
        ];
        for (name, change) in changes {
            let mut grant = stored(1);
            change(&mut grant);
            assert_eq!(row(vec![grant]).err(), Some(invalid_field("StoredGrant", name)));
        }
    }
}
