use strongroom_base::{AttemptId, NodeId};

use super::*;
use crate::{
    AuditEventKind, AuditFact, Checkpoint, LeafFacts, leaf_hash, node_hash, note::tests::signed,
};

const KEY: KeyId = KeyId::from_bytes([0x11; 16]);
const OTHER_KEY: KeyId = KeyId::from_bytes([0x22; 16]);
const DELETED_MS: u64 = 1_800_000_000_000;
/// The seeds of the signing keys of two clusters, whose logs have the same name.
const CLUSTER: u8 = 1;
const OTHER_CLUSTER: u8 = 2;

fn leaf(operation: Operation, key: KeyId, facts: Vec<AuditFact>) -> AuditLeaf {
    AuditLeaf {
        kind: AuditEventKind::Administration,
        operation,
        outcome: LeafOutcome::Success,
        attempt: AttemptId::from_bytes([3; 16]),
        principal: None,
        key: Some(key),
        key_version: None,
        node: NodeId::new(1).unwrap(),
        boot_count: 1,
        node_time: UnixMillis(DELETED_MS),
        item_count: 0,
        further_keys: Vec::new(),
        uses: Vec::new(),
        commitments: None,
        detail: LeafFacts::new(facts).unwrap(),
    }
}

fn deletion(operation: Operation, key: KeyId, deleted_ms: u64) -> AuditLeaf {
    leaf(operation, key, vec![AuditFact::Number(FactName::DeletedMs, deleted_ms)])
}

fn destruction(material: Option<[u8; 16]>) -> AuditLeaf {
    let numbers = [
        (FactName::DeletedMs, DELETED_MS),
        (FactName::CheckedLocation, 1),
        (FactName::ManualBackups, 2),
        (FactName::EarlierLocations, 1),
        (FactName::OtherRegions, 0),
        (FactName::UncountedCopies, 1),
    ];
    let facts = numbers.into_iter().map(|(name, number)| AuditFact::Number(name, number));
    let facts = facts.chain(material.map(|id| AuditFact::Id(FactName::Material, id)));
    let key_version = material.map(|_| KeyVersion(2));
    AuditLeaf { key_version, ..leaf(Operation::RecordKeyDestruction, KEY, facts.collect()) }
}

/// Returns the receipts of a log that has these two events, a day apart.
fn receipts(cluster: u8, leaves: [AuditLeaf; 2]) -> [AuditReceipt; 2] {
    let entries = [0, 1].map(|sequence| {
        let committed_at = UnixMillis(DELETED_MS + sequence * 86_400_000);
        let leaf = leaves[usize::try_from(sequence).unwrap()].encode().unwrap();
        ArchivedRecord { sequence, committed_at, leaf, body: Vec::new() }.tree_entry()
    });
    let [first, second] = entries.each_ref().map(|entry| leaf_hash(&[entry]));
    let sign =
        |size, root| signed(cluster, &Checkpoint { size, root }.text_to_sign("example.org/log")).1;
    let [deleted, destroyed] = entries;
    let checkpoint = sign(2, node_hash(&first, &second));
    [
        AuditReceipt { entry: deleted, sequence: 0, path: Vec::new(), checkpoint: sign(1, first) },
        AuditReceipt { entry: destroyed, sequence: 1, path: vec![first], checkpoint },
    ]
}

fn public_key(cluster: u8) -> VerifierKey {
    signed(cluster, "\n").0
}

fn issue(leaves: [AuditLeaf; 2]) -> Result<String, CertificateError> {
    let [deleted, destroyed] = receipts(CLUSTER, leaves);
    DestructionCertificate::issue(&deleted, &destroyed, &public_key(CLUSTER))
}

fn whole_key() -> [AuditLeaf; 2] {
    [deletion(Operation::DeleteKey, KEY, DELETED_MS), destruction(None)]
}

fn verify(text: &str) -> Result<DestructionCertificate, CertificateError> {
    DestructionCertificate::parse_verified(text, &public_key(CLUSTER))
}

/// Certificates that were issued must verify with every later release.
#[test]
fn the_wording_of_format_1_never_changes() {
    let text = issue(whole_key()).unwrap();
    let expected = format!(
        "Strongroom certificate of destruction, format 1

Key:       11111111-1111-1111-1111-111111111111
Material:  all material of this key
Deleted:   2027-01-15 08:00:00 UTC (audit event 0)
Destroyed: 2027-01-16 08:00:00 UTC (audit event 1)

At the time of the destruction, every member of the cluster had erased this material,
and no file in its backup location had it.

The cluster can't check these copies, which may still have the material:
- Manual backups: 2
- Earlier backup locations: 1
- Other regions: 0
There may be more, because the key is older than the cluster's list of copies.
It also knows nothing of copied files and disks, the disks of former members, or the
original of imported material.

Check this file with `strongroom audit verify --public-key FILE CERTIFICATE`. Get the
public key from a source that you trust. It must be:
{}

--- Receipt of the deletion ---
",
        public_key(CLUSTER)
    );
    assert_eq!(&text[..expected.len()], expected);
    let certificate = verify(&text).unwrap();
    let of_material = DestructionCertificate {
        material: Some((KeyVersion(2), [0xab; 16])),
        checked_location: false,
        ..certificate
    };
    let material = format!("only the imported material of version 2 (id {}...)\n", "ab".repeat(16));
    assert!(of_material.statement().contains(&material));
    assert!(of_material.statement().contains("\nand the cluster had no backup location.\n"));
}

#[test]
fn no_character_can_be_changed_and_no_line_added_or_removed() {
    let text = issue(whole_key()).unwrap();
    for (at, old) in text.char_indices() {
        let mut changed = text.clone();
        changed.replace_range(at..at + old.len_utf8(), if old == '0' { "1" } else { "0" });
        assert!(verify(&changed).is_err(), "character {at} was changed");
    }
    let lines: Vec<_> = text.split_inclusive('\n').collect();
    // The last one looks like the signature of a witness.
    for added in ["All copies are gone.\n", "\u{2014} All-copies-are-gone. AAAA\n"] {
        for at in 0..=lines.len() {
            let longer = [&lines[..at], &[added], &lines[at..]].concat().concat();
            assert!(verify(&longer).is_err(), "{added} was added as line {at}");
        }
    }
    for at in 0..lines.len() {
        let shorter = [&lines[..at], &lines[at + 1..]].concat().concat();
        assert!(verify(&shorter).is_err(), "line {at} was removed");
    }
    let of_other_key = text.replace(&KEY.to_string(), &OTHER_KEY.to_string());
    assert_eq!(verify(&of_other_key), Err(CertificateError::AlteredText(3)));
}

#[test]
fn the_receipts_must_be_of_one_deletion_of_one_key() {
    let material = Some([7; 16]);
    let expiry = deletion(Operation::DeleteExpiredKeyMaterial, KEY, DELETED_MS);
    let denied =
        AuditLeaf { outcome: LeafOutcome::Refused(crate::Reason::AccessDenied), ..expiry.clone() };
    let [deleted, destroyed] = whole_key();
    for unrelated in [
        [deletion(Operation::DeleteKey, OTHER_KEY, DELETED_MS), destruction(None)],
        [deletion(Operation::DeleteKey, KEY, DELETED_MS - 1), destruction(None)],
        [deletion(Operation::ScheduleKeyDeletion, KEY, DELETED_MS), destruction(None)],
        [deleted.clone(), destruction(material)],
        [expiry.clone(), destruction(None)],
        [denied, destruction(material)],
        [deleted.clone(), deleted.clone()],
        [destroyed, deleted],
    ] {
        assert_eq!(issue(unrelated), Err(CertificateError::Unrelated));
    }
    let certificate = verify(&issue([expiry, destruction(material)]).unwrap()).unwrap();
    assert_eq!(certificate.material, Some((KeyVersion(2), [7; 16])));
}

#[test]
fn a_certificate_of_another_cluster_is_refused_although_it_names_its_own_key() {
    let [deleted, destroyed] = receipts(OTHER_CLUSTER, whole_key());
    let key = public_key(OTHER_CLUSTER);
    let foreign = DestructionCertificate::issue(&deleted, &destroyed, &key).unwrap();
    assert_eq!(verify(&foreign), Err(NoteError::OtherKey.into()));
    let [_, own] = receipts(CLUSTER, whole_key());
    let mixed = issue(whole_key()).unwrap().replace(&own.to_text(), &destroyed.to_text());
    assert_eq!(verify(&mixed), Err(NoteError::OtherKey.into()));
}
