//! What a recovery from a compromise makes of each type of row. There is no default, so the author of
//! a new type must decide.

use std::collections::BTreeSet;

use strongroom_base::{CertificateId, KeyId, KeyVersion, PrincipalId, Revision, UnixMillis};
use strongroom_crypto::Entropy;

use super::{KeyCounts, keys::KeyConverter};
use crate::{
    AuditFeed, AuditSettings, BackupCopies, ClusterInfo, DeletedCredential, ExposedCredentials,
    FixedRoleState, IdentityProvider, Key, NameIndex, ObjectStoreAccess, Principal, Row as _,
    RowId, RowTable, ScheduledKeyTask, TypedRow,
};

/// The most CAs that are taken from the rows of callers' certificates, which can be planted.
const ISSUERS_MAX: usize = 32;
/// The most bytes of descriptions of exposed credentials, so that they fit into a row.
const DESCRIPTIONS_BYTES_MAX: usize = 48 << 10;

/// Converts the rows of a compromised cluster, in the order of [`RowConverter::tables`].
pub struct RowConverter<'a> {
    cluster: &'a ClusterInfo,
    index: &'a dyn NameIndex,
    now: UnixMillis,
    keys: KeyConverter,
    /// The users that had an unexpired token.
    token_holders: BTreeSet<PrincipalId>,
    findings: Findings,
}

/// What people, and the new cluster record, must know about the converted rows.
#[derive(Default)]
pub struct Findings {
    /// How many keys have got a new version.
    pub keys: KeyCounts,
    /// The credentials that must be revoked at other systems.
    pub credentials: ExposedCredentials,
    /// The manual backups and earlier backup locations, now with the location of the lost schedule.
    pub copies: Option<BackupCopies>,
    /// The DER certificate of the cluster's own CA, if it had one.
    pub adopted_ca: Option<Vec<u8>>,
    /// The CAs that issued the certificates with which the cluster was called.
    pub issuers: BTreeSet<CertificateId>,
}

impl<'a> RowConverter<'a> {
    /// Starts a conversion. The numbers of the `lost` key versions, which only a later state has, will
    /// not be used again.
    #[must_use]
    pub fn new(
        cluster: &'a ClusterInfo,
        index: &'a dyn NameIndex,
        now: UnixMillis,
        lost: &[(KeyId, KeyVersion)],
    ) -> Self {
        let (keys, token_holders) = (KeyConverter::new(now, lost), BTreeSet::new());
        Self { cluster, index, now, keys, token_holders, findings: Findings::default() }
    }

    /// Returns all tables, each after those that its conversion depends on.
    #[must_use]
    pub fn tables() -> [RowTable; RowTable::ALL.len()] {
        let mut tables = RowTable::ALL;
        tables.sort_by_key(|table| {
            !matches!(table, RowTable::Tokens | RowTable::KeyImports | RowTable::BackupCopies)
        });
        tables
    }

    /// Returns the rows that take the place of a row in the new state.
    #[expect(clippy::too_many_lines, reason = "one match names every type of row")]
    pub fn convert(
        &mut self,
        id: RowId,
        row: TypedRow,
        entropy: &mut dyn Entropy,
    ) -> Vec<(RowId, TypedRow)> {
        let mut rows = Vec::new();
        let kept = match row {
            TypedRow::Key(key) => {
                self.note_regions(&key);
                let key = self.keys.convert_key(key, entropy, &mut rows);
                rows.extend(self.task_row(key.next_scheduled_task()));
                Some(key.into_typed())
            }
            TypedRow::KmipObject(object) => {
                let object = self.keys.convert_kmip_object(object);
                rows.extend(self.task_row(object.next_scheduled_task()));
                Some(object.into_typed())
            }
            TypedRow::DeletedKey(record) => {
                rows.extend(record.rows_after_recovery());
                None
            }
            TypedRow::KeyImports(it) => Some(self.keys.convert_imports(id, it).into_typed()),

            // The credentials for this cluster end. Reports about earlier events still find their users.
            TypedRow::Token(token) => {
                self.token_holders.extend((!token.is_expired(self.now)).then_some(token.principal));
                rows.extend([id, RowId::token_id(token.id)].map(|id| self.ended(id, token.principal)));
                None
            }
            TypedRow::AccessKey(key) => {
                rows.push(self.ended(id, key.principal));
                None
            }
            TypedRow::Principal(principal) => Some(self.without_credentials(principal).into_typed()),
            // No token is left to revoke, and a planted revision would refuse all new ones.
            TypedRow::Role(role) => Some(
                FixedRoleState { tokens_revoked_through: Revision::ABSENT, ..role }.into_typed(),
            ),
            TypedRow::IdentityProvider(provider) => {
                Some(IdentityProvider { unconfirmed: true, ..provider }.into_typed())
            }
            TypedRow::CertificateAuthority(ca) => {
                self.findings.adopted_ca = Some(ca.certificate);
                None
            }
            TypedRow::CallerCertificate(certificate) => {
                let has_room = self.findings.issuers.len() < ISSUERS_MAX;
                self.findings.issuers.extend(certificate.issuer.filter(|_| has_room));
                None
            }

            // The credentials for other systems leave the state.
            TypedRow::BackupSchedule(it) => {
                self.note_store("the backups in", &it.destination, it.store.as_ref());
                if self.cluster.is_migrated() {
                    let copies = self.findings.copies.take().unwrap_or_default();
                    self.findings.copies = Some(copies.with_left_location(self.index, &it, self.now));
                }
                None
            }
            TypedRow::BackupCopies(copies) => {
                self.findings.copies = Some(copies);
                None
            }
            TypedRow::AuditFeed(feed) => {
                self.note_feed(&feed);
                None
            }
            TypedRow::AuditSettings(it) => Some(self.without_store_access(it).into_typed()),
            TypedRow::ExposedCredentials(earlier) => {
                earlier.0.into_iter().for_each(|it| self.note_credential(it));
                None
            }

            // These belong to credentials, or are consent that the attacker can have forged.
            TypedRow::TokenById(_)
            | TypedRow::AccessKeyUse(_)
            | TypedRow::Invitation(_)
            | TypedRow::ImportParameters(_)
            | TypedRow::ClientToken(_)
            | TypedRow::PendingChange(_)
            | TypedRow::PendingChanges(_)
            | TypedRow::PendingSteps(_)
            | TypedRow::AcceptedRisks(_)
            // The schedule and the queue follow from the converted rows, and the runs describe the old location.
            | TypedRow::Scheduled(_)
            | TypedRow::QueuedDeletion(_)
            | TypedRow::BackupRuns(_) => None,

            row @ (TypedRow::Material(_)
            | TypedRow::KeyVersion(_)
            | TypedRow::KeyTags(_)
            | TypedRow::Alias(_)
            | TypedRow::KeyAliases(_)
            | TypedRow::DeletedAlias(_)
            | TypedRow::KeyDeletedAliases(_)
            | TypedRow::DeletedKeyTags(_)
            | TypedRow::DeletedKeyNotes(_)
            | TypedRow::ServiceKeys(_)
            | TypedRow::KmipSecret(_)
            | TypedRow::KmipName(_)
            | TypedRow::KmipCount(_)
            | TypedRow::KeyPolicy(_)
            | TypedRow::KeyGrants(_)
            | TypedRow::Grantee(_)
            | TypedRow::PrincipalByName(_)
            | TypedRow::NameGeneration(_)
            | TypedRow::Attachments(_)
            | TypedRow::RoleTokens(_)
            | TypedRow::RoleTrust(_)
            | TypedRow::Group(_)
            | TypedRow::Users(_)
            | TypedRow::Policy(_)
            | TypedRow::PolicyDetails(_)
            | TypedRow::PolicyVersion(_)
            | TypedRow::InlinePolicy(_)
            | TypedRow::ApprovalRule(_)
            | TypedRow::StrictPermissions(_)
            | TypedRow::IamPermissions(_)
            | TypedRow::Lock(_)
            | TypedRow::EndedCredential(_)
            | TypedRow::JournalEntry(_)) => Some(row),
        };
        rows.extend(kept.map(|row| (id, row)));
        rows
    }

    /// Ends the conversion. The caller must store [`Findings::credentials`] and [`Findings::copies`] as
    /// rows, too.
    #[must_use]
    pub fn finish(self) -> Findings {
        Findings { keys: self.keys.counts, ..self.findings }
    }

    fn task_row(&self, task: Option<ScheduledKeyTask>) -> Option<(RowId, TypedRow)> {
        task.map(|task| (task.row_id(self.index), task.into_typed()))
    }

    fn ended(&self, id: RowId, principal: PrincipalId) -> (RowId, TypedRow) {
        let account = self.cluster.account.clone();
        (id, DeletedCredential { account, principal, deleted_at: self.now }.into_typed())
    }

    fn without_credentials(&self, principal: Principal) -> Principal {
        let had_credentials = self.token_holders.contains(&principal.id)
            || !principal.access_keys.is_empty()
            || principal.certificate_login;
        Principal {
            access_keys: BTreeSet::new(),
            certificate_login: false,
            lost_credentials: principal.lost_credentials || had_credentials,
            ..principal
        }
    }

    /// Keeps the place of the archive, whose events must stay readable, without its credentials.
    fn without_store_access(&mut self, mut settings: AuditSettings) -> AuditSettings {
        let current = settings.archive.iter_mut().map(|(archive, _)| archive);
        for archive in current.chain(&mut settings.earlier_archives) {
            let store = archive.store.take();
            self.note_store("the audit archive in", &archive.destination, store.as_ref());
        }
        settings
    }

    fn note_store(&mut self, purpose: &str, place: &str, store: Option<&ObjectStoreAccess>) {
        if let Some(ObjectStoreAccess { access_key_id, .. }) = store {
            self.note_credential(format!("the access key {access_key_id} for {purpose} {place}"));
        }
    }

    fn note_feed(&mut self, AuditFeed { target, .. }: &AuditFeed) {
        let name = &target.name;
        if !target.access.access_key_id.is_empty() {
            let purpose = format!("the feed {name} to");
            self.note_store(&purpose, &target.destination, Some(&target.access));
        } else if target.destination.contains("://") {
            // The URL is left out, because it can be the secret.
            self.note_credential(format!("the URL, header or certificate of the feed {name}"));
        }
    }

    fn note_regions(&mut self, key: &Key) {
        for other in key.multi_region.iter().flat_map(|regions| &regions.others) {
            self.note_credential(format!("the token for the region {}", other.region));
        }
    }

    fn note_credential(&mut self, description: String) {
        let all = &mut self.findings.credentials.0;
        let bytes = all.iter().map(|it| it.len() + 4).sum::<usize>() + description.len();
        all.insert(if bytes <= DESCRIPTIONS_BYTES_MAX || all.contains(&description) {
            description
        } else {
            "further credentials, for which this list has no room".to_owned()
        });
    }
}
