//! Public facts about ceremonies and administrative changes, stored unencrypted in the audit leaf.
//!
//! The facts are encoded one after another in strictly ascending order of number, and take at most
//! [`LeafFacts::BYTES_MAX`] bytes together:
//!
//! | number | fact |
//! |---|---|
//! | 1 to 127 | number (1) ‖ value (8, big endian) |
//! | 128 to 255 | number (1) ‖ id (16) |

use std::fmt;

macro_rules! facts {
    ($($(#[$doc:meta])* $name:ident = $number:literal, $text:literal;)*) => {
        /// Identifies a public fact in an audit leaf.
        ///
        /// The numbers are a stored format, and are never changed or reused. Below 128 the fact's
        /// value is an integer, and from 128 on it is a 16-byte id.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[repr(u8)]
        #[non_exhaustive]
        pub enum FactName {
            $($(#[$doc])* $name = $number,)*
        }

        impl FactName {
            /// Every name, ascending by number.
            pub const ALL: &[Self] = &[$(Self::$name,)*];

            const fn from_number(number: u8) -> Option<Self> {
                match number {
                    $($number => Some(Self::$name),)*
                    _ => None,
                }
            }

            /// Returns the fact's name as audit events show it.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$name => $text,)*
                }
            }
        }
    };
}

facts! {
    /// The index of a share.
    ShareIndex = 1, "share_index";
    /// The number of shares that were created.
    Shares = 2, "shares";
    /// The number of shares needed to unseal.
    Threshold = 3, "threshold";
    /// The number of shares entered so far.
    Progress = 4, "progress";
    /// The seal epoch, which counts root keys.
    SealEpoch = 5, "seal_epoch";
    /// A barrier epoch.
    BarrierEpoch = 6, "barrier_epoch";
    /// An audit epoch.
    AuditEpoch = 7, "audit_epoch";
    /// The node that was acted on, or that was named.
    Node = 8, "node";
    /// A fixed role, numbered as in `strongroom.v1.Role`.
    Role = 9, "role";
    /// The number of events that this one audit record represents.
    Count = 10, "count";
    /// A Raft log index.
    LogIndex = 11, "log_index";
    /// An expiry time, in Unix milliseconds.
    ExpiresMs = 12, "expires_ms";
    /// When something becomes due, Unix milliseconds of cluster time.
    DueMs = 13, "due_ms";
    /// The cluster version.
    ClusterVersion = 14, "cluster_version";
    /// The node that another node replaces.
    ReplacedNode = 15, "replaced_node";
    /// The sequence number of the first audit event in a range.
    FirstSequence = 16, "first_sequence";
    /// The sequence number of the last audit event in a range.
    LastSequence = 17, "last_sequence";
    /// 1 if the audit events in the range are in an archive, and 0 if they are lost.
    Archived = 18, "archived";
    /// The unseal method, if it was not shares: 1 for an unsealer, 2 for another member.
    UnsealedBy = 19, "unsealed_by";
    /// The id of the caller's certificate, in an audit record without a body. Since cluster version
    /// 16.
    Certificate = 20, "certificate";
    /// When key material was deleted, in Unix milliseconds. The events of its deletion and of its
    /// destruction have the same value. Since cluster version 25, like the next five.
    DeletedMs = 21, "deleted_ms";
    /// 1 if the cluster has examined its backup location, and 0 if it had none.
    CheckedLocation = 22, "checked_location";
    /// The number of manual backups that may still have destroyed key material.
    ManualBackups = 23, "manual_backups";
    /// The number of earlier backup locations that may still have destroyed key material.
    EarlierLocations = 24, "earlier_locations";
    /// The number of other regions that have had a destroyed key.
    OtherRegions = 25, "other_regions";
    /// 1 if destroyed key material is older than an upgrade or a restore, so that the cluster does not
    /// know all its copies.
    UncountedCopies = 26, "uncounted_copies";
    /// The principal that was acted on.
    Principal = 128, "principal";
    /// The token that was acted on.
    Token = 129, "token";
    /// A cluster's id.
    Cluster = 130, "cluster";
    /// The key that a ciphertext was encrypted under before it was re-encrypted.
    SourceKey = 131, "source_key";
    /// A change that needs a second person's approval.
    Change = 132, "change";
    /// Identifies the person who approved the change: a user, or the holder of an identity
    /// provider's token.
    Approver = 133, "approver";
    /// The history that ends. The origin of its audit log ends with it.
    History = 134, "history";
    /// The first bytes of the state hash of the backup that a key was restored from.
    SourceState = 135, "source_state";
    /// The first bytes of the id of key material. Since cluster version 25.
    Material = 136, "material";
}

impl FactName {
    /// Whether an audit leaf's fact with this name has a 16-byte id as its value, instead of an
    /// integer.
    pub(crate) const fn is_id(self) -> bool {
        self as u8 >= 128
    }
}

/// One public fact in an audit leaf: a name with an integer or an id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AuditFact {
    /// An integer value, for a name whose number is below 128.
    Number(FactName, u64),
    /// A 16-byte id, for a name whose number is 128 or higher.
    Id(FactName, [u8; 16]),
}

impl AuditFact {
    /// Returns which public fact of an audit leaf this is, such as the threshold or the node.
    #[must_use]
    pub const fn name(&self) -> FactName {
        match self {
            Self::Number(name, _) | Self::Id(name, _) => *name,
        }
    }

    /// Returns the length of the fact in an audit leaf: one byte for its name, then its value.
    const fn encoded_bytes(&self) -> usize {
        match self {
            Self::Number(..) => 9,
            Self::Id(..) => 17,
        }
    }
}

/// Formats the value as audit events show it: a decimal integer, a certificate id or a hyphenated
/// UUID.
impl fmt::Display for AuditFact {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Number(FactName::Certificate, id) => strongroom_base::CertificateId(*id).fmt(f),
            Self::Number(_, value) => value.fmt(f),
            Self::Id(FactName::Material, id) => data_encoding::HEXLOWER.encode_write(id, f),
            Self::Id(_, id) => strongroom_base::KeyId::from_bytes(*id).fmt(f),
        }
    }
}

/// Why a list of facts is not valid for an audit leaf.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum LeafFactsError {
    /// Two facts have the same name.
    #[error("a fact is given twice")]
    Repeated,
    /// A fact has an id where its name requires an integer, or the other way round.
    #[error("a fact has a value of the wrong kind")]
    WrongKind,
    /// The encoded facts exceed the size limit.
    #[error("the facts take more than {} bytes", LeafFacts::BYTES_MAX)]
    TooLong,
    /// The bytes are not an encoding of facts that this program knows.
    #[error("the bytes are no facts of a known kind")]
    Undecodable,
}

/// The public facts of one audit leaf, sorted by name, each at most once.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LeafFacts(Vec<AuditFact>);

impl LeafFacts {
    /// The maximum length of the encoded facts.
    pub const BYTES_MAX: usize = 256;

    /// Validates and sorts facts, which can be in any order.
    ///
    /// # Errors
    ///
    /// Any [`LeafFactsError`] except `Undecodable`.
    pub fn new(mut facts: Vec<AuditFact>) -> Result<Self, LeafFactsError> {
        if facts.iter().map(AuditFact::encoded_bytes).sum::<usize>() > Self::BYTES_MAX {
            return Err(LeafFactsError::TooLong);
        }
        facts.sort_by_key(AuditFact::name);
        if facts.windows(2).any(|pair| pair[0].name() == pair[1].name()) {
            return Err(LeafFactsError::Repeated);
        }
        if facts.iter().any(|fact| matches!(fact, AuditFact::Id(..)) != fact.name().is_id()) {
            return Err(LeafFactsError::WrongKind);
        }
        Ok(Self(facts))
    }

    /// Returns the facts, sorted by name.
    #[must_use]
    pub fn facts(&self) -> &[AuditFact] {
        &self.0
    }

    /// Returns the value of the integer fact with this name, if there is one.
    #[must_use]
    pub fn number(&self, name: FactName) -> Option<u64> {
        self.0.iter().find_map(|fact| match fact {
            AuditFact::Number(found, value) if *found == name => Some(*value),
            _ => None,
        })
    }

    /// Returns the value of the id fact with this name, if there is one.
    #[must_use]
    pub fn id(&self, name: FactName) -> Option<[u8; 16]> {
        self.0.iter().find_map(|fact| match fact {
            AuditFact::Id(found, value) if *found == name => Some(*value),
            _ => None,
        })
    }

    /// Encodes an audit leaf's public facts: for each, the number of its name and then its value.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(self.0.iter().map(AuditFact::encoded_bytes).sum());
        for fact in &self.0 {
            bytes.push(fact.name() as u8);
            match fact {
                AuditFact::Number(_, value) => bytes.extend(value.to_be_bytes()),
                AuditFact::Id(_, id) => bytes.extend(id),
            }
        }
        bytes
    }

    /// Decodes an audit leaf's public facts, which must be known and in strictly ascending order of
    /// name.
    pub(crate) fn decode(mut bytes: &[u8]) -> Result<Self, LeafFactsError> {
        let mut facts: Vec<AuditFact> = Vec::new();
        while let Some((number, rest)) = bytes.split_first() {
            let name = FactName::from_number(*number).ok_or(LeafFactsError::Undecodable)?;
            if facts.last().is_some_and(|last| last.name() >= name) {
                return Err(LeafFactsError::Undecodable);
            }
            let fact;
            if name.is_id() {
                let (id, rest) = rest.split_first_chunk().ok_or(LeafFactsError::Undecodable)?;
                (fact, bytes) = (AuditFact::Id(name, *id), rest);
            } else {
                let (value, rest) = rest.split_first_chunk().ok_or(LeafFactsError::Undecodable)?;
                (fact, bytes) = (AuditFact::Number(name, u64::from_be_bytes(*value)), rest);
            }
            facts.push(fact);
        }
        Self::new(facts)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_mixed_up_and_too_many_facts_are_refused() {
        let share = AuditFact::Number(FactName::ShareIndex, 3);
        assert_eq!(LeafFacts::new(vec![share, share]), Err(LeafFactsError::Repeated));
        let swapped =
            [AuditFact::Id(FactName::Shares, [1; 16]), AuditFact::Number(FactName::Token, 1)];
        for fact in swapped {
            assert_eq!(LeafFacts::new(vec![fact]), Err(LeafFactsError::WrongKind));
        }
        let most = LeafFacts::BYTES_MAX / share.encoded_bytes();
        assert_eq!(LeafFacts::new(vec![share; most + 1]), Err(LeafFactsError::TooLong));
        assert_eq!(LeafFacts::new(vec![share; most]), Err(LeafFactsError::Repeated));
    }

    #[test]
    fn descending_truncated_and_unknown_facts_are_refused() {
        let number = |name: u8| [&[name][..], &[0; 8]].concat();
        for bytes in [
            [number(2), number(1)].concat(),
            [number(2), number(2)].concat(),
            number(1)[..8].to_vec(),
            number(127),
            number(0),
        ] {
            assert_eq!(LeafFacts::decode(&bytes), Err(LeafFactsError::Undecodable));
        }
    }

    #[test]
    fn every_fact_is_shown_as_it_was_given() {
        let facts = FactName::ALL.iter().map(|name| match name.is_id() {
            false => AuditFact::Number(*name, 7),
            true => AuditFact::Id(*name, [7; 16]),
        });
        let facts: Vec<_> = facts.rev().collect();
        // All of them are too many for one leaf.
        let shown: Vec<_> = (facts.chunks(10))
            .map(|facts| LeafFacts::new(facts.to_vec()).unwrap())
            .inspect(|detail| assert_eq!(LeafFacts::decode(&detail.encode()).as_ref(), Ok(detail)))
            .collect();
        assert_eq!(shown.iter().find_map(|it| it.number(FactName::Progress)), Some(7));
        assert_eq!(shown.iter().find_map(|it| it.id(FactName::Token)), Some([7; 16]));
        let mut all = shown.iter().flat_map(LeafFacts::facts);
        let token = all.find(|fact| fact.name() == FactName::Token).unwrap();
        assert_eq!(token.to_string(), "07070707-0707-0707-0707-070707070707");
    }
}
