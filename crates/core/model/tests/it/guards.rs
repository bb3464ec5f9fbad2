//! Every decision's guards: everything that is written was read, and any change of what was read
//! supersedes the decision.

use strongroom_base::{BarrierEpoch, KeyId};
use strongroom_crypto::{Entropy, SecretBytes, TokenSecret};
use strongroom_model::{
    CreateKey, CreateToken, DataKeyPairRequest, DataKeysRequest, Decision, DecryptBatchRequest,
    DecryptRequest, EncryptRequest, KeyDescription, KeyReference, MacRequest, PrincipalReference,
    RandomRequest, ReEncryptRequest, RevokeToken, Role, RotatedKeyring, RowTable, SignBatchRequest,
    SignRequest, TagKeys, VerifyRequest, attach_role, create_alias, create_key, create_token,
    decide_denied_read, decrypt, decrypt_batch, delete_alias, detach_role, disable_key, drop_epoch,
    enable_key, encrypt, generate_data_key_pair, generate_data_keys, generate_mac, generate_random,
    re_encrypt, record_administrative_action, revoke_token, rotate_barrier, service_key, sign,
    sign_batch, tag_resource, untag_resource, update_alias, update_key_description, verify,
};
use strongroom_state::{MapTables, StateTable, Tables, TablesReader, TransactionVerdict};
use strongroom_store_proto::store::{self, EpochKind, guard::Expect};

use crate::{
    services::service,
    world::{World, alias, context, key_ref, tags, token_of},
};

/// A cluster with a key, a blob under it, and a token of each role.
struct Scene {
    world: World,
    root: TokenSecret,
    user: TokenSecret,
    key: KeyId,
    signing: KeyId,
    /// Another key; `alias/named` names the first.
    other: KeyId,
    blob: Vec<u8>,
}

fn scene() -> Scene {
    let (mut world, root) = World::new();
    let user = world.token(&root, "app", Role::User, 86_400);
    let (key, other) = (world.key(&root), world.key(&root));
    let by = world.now.login(&root);
    let named = create_alias(&world.now.context(), &by, &alias("alias/named"), &key_ref(key));
    world.commit(named).unwrap();
    let tagged =
        tag_resource(&world.now.context(), &by, &key_ref(key), &tags(&[("team", "a")]), None);
    world.commit(tagged).unwrap();
    let caller = world.now.login(&root);
    let mut entropy = world.now.entropy.clone();
    let creation = CreateKey::new(String::new(), 5, 2, String::new()).unwrap();
    let decided = create_key(&world.now.context(), &caller, &creation, &mut entropy);
    let signing = world.commit(decided).map(|view| view.id).ok().unwrap();
    let request =
        EncryptRequest::new(key_ref(key), SecretBytes::copy_from(b"plain"), context(&[])).unwrap();
    let caller = world.now.login(&user);
    let mut entropy = world.now.entropy.clone();
    let decided = encrypt(&world.now.context(), &caller, &request, &mut entropy);
    let blob = world.commit(decided).unwrap().blob;
    world.service_key(&user, "gateway").ok().unwrap();
    Scene { world, root, user, key, other, signing, blob }
}

/// One decision of each kind, including allowed, refused and denied ones.
fn decisions(scene: &Scene) -> Vec<(&'static str, Decision)> {
    let mut all = administration(scene);
    all.extend(uses(scene));
    all
}

fn administration(scene: &Scene) -> Vec<(&'static str, Decision)> {
    let ctx = scene.world.now.context();
    let (root, user) = (scene.world.now.login(&scene.root), scene.world.now.login(&scene.user));
    let mut entropy = scene.world.now.entropy.clone();
    let entropy: &mut dyn Entropy = &mut entropy;
    let creation = || CreateKey::new("d".into(), 0, 0, "once".into()).unwrap();
    let app = PrincipalReference::parse("principal", "app").unwrap();
    let absent = PrincipalReference::parse("principal", "absent").unwrap();
    let new = CreateToken::new("new", Role::Auditor.number(), 0).unwrap();
    let known = CreateToken::new("app", Role::User.number(), 0).unwrap();
    let rotated = |_| {
        let (barrier, audit) = (BarrierEpoch(2), BarrierEpoch(2));
        Ok(RotatedKeyring { wrapped: vec![9; 40], barrier, audit, renewal: None })
    };
    let key = key_ref(scene.key);
    let tagged = creation().with_tags(tags(&[("env", "prod")]));
    let (named, free) = (alias("alias/named"), alias("alias/free"));
    let other = key_ref(scene.other);
    let described = KeyDescription::new("another".into()).unwrap();
    let untag = TagKeys::new("tag_keys", ["team".to_owned()]).unwrap();
    let names = vec![
        ("create tagged", create_key(&ctx, &root, &tagged, entropy).unwrap().decision),
        ("describe anew", update_key_description(&ctx, &root, &key, &described).unwrap().decision),
        ("create alias", create_alias(&ctx, &root, &free, &key).unwrap().decision),
        ("create alias again", create_alias(&ctx, &root, &named, &other).unwrap().decision),
        ("denied alias", create_alias(&ctx, &user, &free, &key).unwrap().decision),
        ("update alias", update_alias(&ctx, &root, &named, &other).unwrap().decision),
        ("update no alias", update_alias(&ctx, &root, &free, &other).unwrap().decision),
        ("delete alias", delete_alias(&ctx, &root, &named).unwrap().decision),
        ("tag", tag_resource(&ctx, &root, &key, &tags(&[("env", "test")]), None).unwrap().decision),
        ("untag", untag_resource(&ctx, &root, &key, &untag).unwrap().decision),
    ];
    let mut all = vec![
        ("create key", create_key(&ctx, &root, &creation(), entropy).unwrap().decision),
        ("denied creation", create_key(&ctx, &user, &creation(), entropy).unwrap().decision),
        ("disable", disable_key(&ctx, &root, &key).unwrap().decision),
        ("enable the enabled", enable_key(&ctx, &root, &key).unwrap().decision),
        (
            "disable the unknown",
            disable_key(&ctx, &root, &key_ref(KeyId::from_bytes([9; 16]))).unwrap().decision,
        ),
        ("new principal", create_token(&ctx, &root, &new, entropy).unwrap().decision),
        ("known principal", create_token(&ctx, &root, &known, entropy).unwrap().decision),
        (
            "revoke one",
            revoke_token(&ctx, &root, RevokeToken::One(token_of(&user))).unwrap().decision,
        ),
        (
            "revoke users",
            revoke_token(&ctx, &root, RevokeToken::Role(Role::User)).unwrap().decision,
        ),
        (
            "revoke administrators",
            revoke_token(&ctx, &root, RevokeToken::Role(Role::Administrator)).unwrap().decision,
        ),
        ("attach", attach_role(&ctx, &root, &app, Role::Auditor).unwrap().decision),
        ("detach", detach_role(&ctx, &root, &app, Role::User).unwrap().decision),
        ("attach to nobody", attach_role(&ctx, &root, &absent, Role::User).unwrap().decision),
        ("rotate", rotate_barrier(&ctx, &root, rotated).unwrap().decision),
        (
            "drop",
            drop_epoch(&ctx, &root, EpochKind::Barrier, BarrierEpoch(7), (0, 0), |_| {
                Ok(vec![9; 40])
            })
            .unwrap()
            .decision,
        ),
        (
            "transfer",
            record_administrative_action(
                &ctx,
                &root,
                strongroom_audit::Operation::TransferLeader,
                &[],
            )
            .unwrap()
            .decision,
        ),
        (
            "denied look",
            decide_denied_read(&ctx, &user, strongroom_audit::Operation::ListEvents, None)
                .unwrap()
                .unwrap()
                .decision,
        ),
    ];
    all.extend(names);
    all
}

fn uses(scene: &Scene) -> Vec<(&'static str, Decision)> {
    let ctx = scene.world.now.context();
    let (root, user) = (scene.world.now.login(&scene.root), scene.world.now.login(&scene.user));
    let mut entropy = scene.world.now.entropy.clone();
    let entropy: &mut dyn Entropy = &mut entropy;
    let key = key_ref(scene.key);
    let empty = context(&[]);
    let data = DataKeysRequest::many(key.clone(), empty.clone(), 1, 0, 3).unwrap();
    let plaintext = SecretBytes::copy_from(b"x");
    let plain = EncryptRequest::new(key.clone(), plaintext, empty.clone()).unwrap();
    let blob = DecryptRequest::new(scene.blob.clone(), empty.clone(), None).unwrap();
    let mut forged = scene.blob.clone();
    forged[20] ^= 1; // the key's version
    let forged = DecryptRequest::new(forged, empty.clone(), None).unwrap();
    let batch = DecryptBatchRequest::new(vec![blob.clone(), forged.clone()]).unwrap();
    let again = ReEncryptRequest::new(blob.clone(), key, empty);
    let random = RandomRequest::new(8).unwrap();
    let signing = key_ref(scene.signing);
    let asked = SignRequest::new(signing.clone(), 7, 0, vec![1]).unwrap();
    let signature = VerifyRequest::new(asked.clone(), vec![1]).unwrap();
    let many = SignBatchRequest::new(vec![asked.clone(), asked.clone()]).unwrap();
    let wrong = MacRequest::new(signing, 1, vec![1]).unwrap();
    let pair = DataKeyPairRequest::new(key_ref(scene.key), context(&[]), 5).unwrap();
    let by_alias = DataKeysRequest::one(
        KeyReference::parse("key_id", "alias/named").unwrap(),
        context(&[]),
        1,
        0,
    )
    .unwrap();
    let known = service("gateway");
    let unknown = service("another");
    vec![
        ("service key", service_key(&ctx, &user, &known, entropy).unwrap().decision),
        ("new service key", service_key(&ctx, &user, &unknown, entropy).unwrap().decision),
        ("denied service key", service_key(&ctx, &root, &known, entropy).unwrap().decision),
        ("by alias", generate_data_keys(&ctx, &user, &by_alias, entropy).unwrap().decision),
        ("sign", sign(&ctx, &user, &asked, entropy).unwrap().decision),
        ("a signature that is none", verify(&ctx, &user, &signature).unwrap().decision),
        ("sign batch", sign_batch(&ctx, &user, &many, entropy).unwrap().decision),
        ("a MAC of a key pair", generate_mac(&ctx, &user, &wrong).unwrap().decision),
        ("key pair", generate_data_key_pair(&ctx, &user, &pair, entropy).unwrap().decision),
        ("data keys", generate_data_keys(&ctx, &user, &data, entropy).unwrap().decision),
        ("denied use", generate_data_keys(&ctx, &root, &data, entropy).unwrap().decision),
        ("encrypt", encrypt(&ctx, &user, &plain, entropy).unwrap().decision),
        ("decrypt", decrypt(&ctx, &user, &blob).unwrap().decision),
        ("decrypt the forged", decrypt(&ctx, &user, &forged).unwrap().decision),
        ("decrypt batch", decrypt_batch(&ctx, &user, &batch).unwrap().decision),
        ("re-encrypt", re_encrypt(&ctx, &user, &again, entropy).unwrap().decision),
        ("random", generate_random(&ctx, &user, random, entropy).unwrap().decision),
    ]
}

/// Changes what a guard relies on, like a committed write of another caller.
fn change(tables: &mut MapTables, guard: &store::Guard) {
    match guard.expect.as_ref().unwrap() {
        Expect::Row(version) => {
            bump(tables, StateTable::Rows, &row(version.table, &version.row_id))
        }
        Expect::Absent(absent) => {
            let newly = [&1u64.to_be_bytes()[..], &[0x11; 64]].concat();
            tables.put(StateTable::Rows, &row(absent.table, &absent.row_id), &newly).unwrap();
        }
        Expect::Plain(plain) => {
            bump(tables, StateTable::Plain, &[u8::try_from(plain.name).unwrap()])
        }
        Expect::EpochUnused(unused) => {
            let kind = u8::try_from(unused.kind).unwrap();
            let key = [&[kind][..], &unused.epoch.to_be_bytes()].concat();
            tables.put(StateTable::Epochs, &key, &1u64.to_be_bytes()).unwrap();
        }
        Expect::KeyLastUse(_) => unreachable!("only a policy makes a decision rely on it"),
    }
}

fn row(table: u32, row_id: &[u8]) -> Vec<u8> {
    [&[u8::try_from(table).unwrap()], row_id].concat()
}

/// Raises the revision in the first eight bytes of a stored value.
fn bump(tables: &mut MapTables, table: StateTable, key: &[u8]) {
    let mut stored = tables.get(table, key).unwrap().expect("a guard names what is there");
    let (revision, _) = stored.split_first_chunk_mut::<8>().unwrap();
    *revision = (u64::from_be_bytes(*revision) + 1).to_be_bytes();
    tables.put(table, key, &stored).unwrap();
}

#[test]
fn nothing_is_written_that_was_not_read() {
    let scene = scene();
    for (what, decision) in decisions(&scene) {
        decision.assert_invariants();
        let guards = decision.reads.guards();
        for change in &decision.writes {
            let guarded = guards.iter().any(|guard| match guard.expect.as_ref().unwrap() {
                Expect::Row(version) => {
                    (version.table, version.row_id.as_slice())
                        == (change.table.number(), change.id.as_bytes())
                }
                Expect::Absent(absent) => {
                    (absent.table, absent.row_id.as_slice())
                        == (change.table.number(), change.id.as_bytes())
                }
                _ => false,
            });
            assert!(guarded, "{what}: {:?} is written unread", change.table);
        }
    }
}

#[test]
fn every_decision_on_behalf_of_a_caller_relies_on_its_rights_and_the_keyring() {
    let scene = scene();
    for (what, decision) in decisions(&scene) {
        assert!(decision.reads.has_plain(store::PlainName::Keyring), "{what}");
        let guards = decision.reads.guards();
        for table in
            [RowTable::Tokens, RowTable::Principals, RowTable::PrincipalRoles, RowTable::Roles]
        {
            let read = guards.iter().any(|guard| {
                matches!(&guard.expect, Some(Expect::Row(row)) if row.table == table.number())
            });
            assert!(read, "{what} does not rely on {}", table.name());
        }
    }
}

#[test]
fn unchanged_every_decision_is_admitted() {
    let scene = scene();
    for (what, decision) in decisions(&scene) {
        let mut world = scene.world.clone();
        assert_eq!(world.propose(&decision), TransactionVerdict::Admitted, "{what}");
    }
}

#[test]
fn any_change_of_anything_read_supersedes_the_decision() {
    let scene = scene();
    let mut tried = 0;
    for (what, decision) in decisions(&scene) {
        for guard in decision.reads.guards() {
            let mut world = scene.world.clone();
            change(&mut world.now.tables, &guard);
            let before = world.events();
            let verdict = world.propose(&decision);
            assert_eq!(verdict, TransactionVerdict::Superseded, "{what}: {guard:?}");
            assert_eq!(world.events(), before, "{what} left a record");
            tried += 1;
        }
    }
    assert!(tried > 150, "only {tried} guards");
}

#[test]
fn a_decision_taken_twice_is_admitted_once_where_it_writes() {
    let scene = scene();
    for (what, decision) in decisions(&scene) {
        let verdicts = scene.world.clone().propose_all(&[&decision, &decision]);
        let second = if decision.writes.is_empty() && decision.plain_writes.is_empty() {
            TransactionVerdict::Admitted
        } else {
            TransactionVerdict::Superseded
        };
        assert_eq!(verdicts, [TransactionVerdict::Admitted, second], "{what}");
    }
}
