//! Every state of a key with every operation: the table, the actual behaviour, and the page that
//! shows it.

use std::{fmt::Write as _, fs, path::Path};

use strongroom_audit::Operation;
use strongroom_base::KeyId;
use strongroom_crypto::{SecretBytes, TokenSecret};
use strongroom_model::{
    AuthenticatedCaller, DataKeysRequest, DecisionContext, DecryptBatchRequest, DecryptRequest,
    EnableKeyRotation, EncryptRequest, KeyDescription, KeyReference, KeyState, KeyStateRule,
    ListKeyRotations, ReEncryptRequest, Refusal, Role, ScheduleKeyDeletion, TagKeys, TypedRow,
    aliases_of_key, cancel_key_deletion, create_alias, decrypt, decrypt_batch, delete_alias,
    describe_key, disable_key, disable_key_rotation, enable_key, enable_key_rotation, encrypt,
    generate_data_keys, inapplicable_operations, key_for_last_usage, key_rotation_status,
    list_key_rotations, list_resource_tags, re_encrypt, rotate_key_on_demand,
    schedule_key_deletion, state_after, state_rules, tag_resource, untag_resource, update_alias,
    update_key_description,
};
use strongroom_state::TransactionVerdict;

use crate::world::{World, alias, context, key_ref, tags, whole_list};

/// Puts a key into a state, including those that no call leads to yet.
fn put_into(world: &mut World, root: &TokenSecret, key: KeyId, state: KeyState) {
    if state == KeyState::PendingDeletion {
        let request = ScheduleKeyDeletion::new(key_ref(key), 7).unwrap();
        world.administer(root, |ctx, by, _| schedule_key_deletion(ctx, by, &request)).unwrap();
    } else if state != KeyState::Enabled {
        let by = world.now.login(root);
        let mut decided = disable_key(&world.now.context(), &by, &key_ref(key)).unwrap();
        let Some(TypedRow::Key(row)) = &mut decided.decision.writes[0].row else { panic!() };
        row.state = state;
        assert_eq!(world.propose(&decided.decision), TransactionVerdict::Admitted);
    }
}

/// An alias of the key, and one that is free.
const OWN: &str = "alias/own";
const NEW: &str = "alias/new";

/// A key in a state, one of its blobs, and the caller.
struct Case {
    world: World,
    root: TokenSecret,
    user: TokenSecret,
    key: KeyId,
    blob: Vec<u8>,
}

impl Case {
    fn new(state: KeyState) -> Self {
        let (mut world, root) = World::new();
        let user = world.token(&root, "app", Role::User, 0);
        let key = world.key(&root);
        let request =
            EncryptRequest::new(key_ref(key), SecretBytes::take_from(vec![7]), context(&[]))
                .unwrap();
        let encrypted =
            world.administer(&user, |ctx, by, entropy| encrypt(ctx, by, &request, entropy));
        let blob = encrypted.unwrap().blob;
        world
            .administer(&root, |ctx, by, _| create_alias(ctx, by, &alias(OWN), &key_ref(key)))
            .unwrap();
        put_into(&mut world, &root, key, state);
        Self { world, root, user, key, blob }
    }

    fn source(&self) -> DecryptRequest {
        DecryptRequest::new(self.blob.clone(), context(&[]), None).unwrap()
    }

    /// Calls an operation; `None`: this test does not know how.
    fn ask(&mut self, operation: Operation) -> Option<Result<(), Refusal>> {
        use Operation as Op;
        let (key, source) = (key_ref(self.key), self.source());
        let Self { world, root, user, .. } = self;
        let by = world.now.login(root);
        let ctx = world.now.context();
        Some(match operation {
            Op::DescribeKey => describe_key(&ctx, &by, &key).unwrap().map(drop),
            Op::GetKeyLastUsage => key_for_last_usage(&ctx, &by, &key).unwrap().map(drop),
            Op::GetKeyRotationStatus => key_rotation_status(&ctx, &by, &key).unwrap().map(drop),
            Op::ListKeyRotations => {
                let after = strongroom_base::KeyVersion(0);
                let request = ListKeyRotations { key, include_all_versions: true, after, limit: 9 };
                list_key_rotations(&ctx, &by, &request).unwrap().map(drop)
            }
            Op::ListAliases => list_aliases(&ctx, &by, &key),
            Op::ListResourceTags => list_resource_tags(&ctx, &by, &key).unwrap().map(drop),
            Op::CreateAlias => {
                world.administer(root, |ctx, by, _| create_alias(ctx, by, &alias(NEW), &key))
            }
            Op::UpdateAlias => {
                world.administer(root, |ctx, by, _| update_alias(ctx, by, &alias(OWN), &key))
            }
            Op::DeleteAlias => {
                world.administer(root, |ctx, by, _| delete_alias(ctx, by, &alias(OWN)))
            }
            Op::TagResource => {
                let new = tags(&[("env", "prod")]);
                world.administer(root, |ctx, by, _| tag_resource(ctx, by, &key, &new, None))
            }
            Op::UntagResource => {
                let gone = TagKeys::new("tag_keys", ["env".to_owned()]).unwrap();
                world.administer(root, |ctx, by, _| untag_resource(ctx, by, &key, &gone))
            }
            Op::UpdateKeyDescription => {
                let text = KeyDescription::new("another".into()).unwrap();
                world.administer(root, |ctx, by, _| update_key_description(ctx, by, &key, &text))
            }
            Op::EnableKey => world.administer(root, |ctx, by, _| enable_key(ctx, by, &key)),
            Op::DisableKey => world.administer(root, |ctx, by, _| disable_key(ctx, by, &key)),
            Op::ScheduleKeyDeletion => {
                let request = ScheduleKeyDeletion::new(key, 7).unwrap();
                let done =
                    world.administer(root, |ctx, by, _| schedule_key_deletion(ctx, by, &request));
                done.map(drop)
            }
            Op::CancelKeyDeletion => {
                world.administer(root, |ctx, by, _| cancel_key_deletion(ctx, by, &key)).map(drop)
            }
            Op::EnableKeyRotation => {
                let request = EnableKeyRotation::new(key, 90).unwrap();
                world.administer(root, |ctx, by, _| enable_key_rotation(ctx, by, &request))
            }
            Op::DisableKeyRotation => {
                world.administer(root, |ctx, by, _| disable_key_rotation(ctx, by, &key))
            }
            Op::RotateKeyOnDemand => world
                .administer(root, |ctx, by, entropy| rotate_key_on_demand(ctx, by, &key, entropy))
                .map(drop),
            Op::GenerateDataKey | Op::GenerateDataKeyWithoutPlaintext | Op::GenerateDataKeys => {
                let request = match operation {
                    Op::GenerateDataKey => DataKeysRequest::one(key, context(&[]), 1, 0),
                    Op::GenerateDataKeys => DataKeysRequest::many(key, context(&[]), 1, 0, 2),
                    _ => DataKeysRequest::without_plaintext(key, context(&[]), 1, 0),
                };
                let request = request.unwrap();
                let made = world.administer(user, |ctx, by, entropy| {
                    generate_data_keys(ctx, by, &request, entropy)
                });
                made.map(drop)
            }
            Op::Encrypt => {
                let request =
                    EncryptRequest::new(key, SecretBytes::take_from(vec![7]), context(&[]))
                        .unwrap();
                let done =
                    world.administer(user, |ctx, by, entropy| encrypt(ctx, by, &request, entropy));
                done.map(drop)
            }
            Op::Decrypt => world.administer(user, |ctx, by, _| decrypt(ctx, by, &source)).map(drop),
            Op::DecryptBatch => {
                let request = DecryptBatchRequest::new(vec![source]).unwrap();
                let done = world.administer(user, |ctx, by, _| decrypt_batch(ctx, by, &request));
                done.unwrap().items.remove(0).map(drop)
            }
            Op::ReEncrypt => {
                let request = ReEncryptRequest::new(source, key, context(&[]));
                let done = world
                    .administer(user, |ctx, by, entropy| re_encrypt(ctx, by, &request, entropy));
                done.map(drop)
            }
            _ => return None,
        })
    }
}

#[test]
fn every_operation_is_answered_in_every_state_as_the_table_says() {
    let mut asked = 0;
    for operation in Operation::ALL {
        let Some(rules) = state_rules(*operation) else { continue };
        for (state, rule) in KeyState::ALL.into_iter().zip(rules) {
            let mut case = Case::new(state);
            let key = case.key;
            let predicted =
                inapplicable_operations(&case.world.now.context(), &[*operation], &key_ref(key));
            let predicted = predicted.unwrap().pop().map(|(_, refusal)| refusal);
            let Some(answer) = case.ask(*operation) else { continue };
            assert_eq!(predicted.as_ref(), answer.as_ref().err(), "{operation} is predicted");
            let expected = match rule {
                KeyStateRule::Allowed => Ok(()),
                KeyStateRule::Disabled => Err(Refusal::KeyDisabled { key }),
                KeyStateRule::Invalid => Err(Refusal::KeyStateInvalid { key, state }),
            };
            assert_eq!(answer, expected, "{operation} of a key in state {}", state.name());
            asked += 1;
        }
    }
    assert!(asked >= 26 * KeyState::ALL.len(), "{asked}");
}

#[test]
fn operations_lead_to_the_state_that_the_table_names() {
    let mut led = 0;
    for operation in Operation::ALL {
        let Some(rules) = state_rules(*operation) else { continue };
        for (state, rule) in KeyState::ALL.into_iter().zip(rules) {
            let mut case = Case::new(state);
            let Some(answer) = case.ask(*operation) else { continue };
            let after = state_after(*operation, state).filter(|_| rule == KeyStateRule::Allowed);
            assert_eq!(answer.is_ok(), rule == KeyStateRule::Allowed);
            let by = case.world.now.login(&case.root);
            let view = describe_key(&case.world.now.context(), &by, &key_ref(case.key)).unwrap();
            assert_eq!(view.unwrap().state, after.unwrap_or(state), "{operation}");
            led += usize::from(after.is_some());
        }
    }
    assert!(led > 8, "{led}");
}

/// The table of the page, as it must be. Operations with the same rules share a row.
fn tables() -> String {
    let mut text = String::from("| operation |");
    KeyState::ALL.iter().for_each(|state| write!(text, " `{}` |", state.name()).unwrap());
    text.push_str("\n|---|---|---|---|---|---|\n");
    let mut rows: Vec<(String, String)> = Vec::new();
    for operation in Operation::ALL {
        let Some(rules) = state_rules(*operation) else { continue };
        let mut cells = String::new();
        for (state, rule) in KeyState::ALL.into_iter().zip(rules) {
            cells.push_str(match (rule, state_after(*operation, state)) {
                (KeyStateRule::Allowed, Some(KeyState::Enabled)) => " → `Enabled` |",
                (KeyStateRule::Allowed, Some(KeyState::Disabled)) => " → `Disabled` |",
                (KeyStateRule::Allowed, Some(KeyState::PendingImport)) => " → `PendingImport` |",
                (KeyStateRule::Allowed, Some(_)) => " → `PendingDeletion` |",
                (KeyStateRule::Allowed, None) => " yes |",
                (KeyStateRule::Disabled, _) => " `KEY_DISABLED` |",
                (KeyStateRule::Invalid, _) => " `KEY_STATE_INVALID` |",
            });
        }
        match rows.iter_mut().find(|(_, other)| *other == cells) {
            Some((names, _)) => write!(names, ", `{operation}`").unwrap(),
            None => rows.push((format!("`{operation}`"), cells)),
        }
    }
    for (names, cells) in rows {
        writeln!(text, "| {names} |{cells}").unwrap();
    }
    text
}

#[test]
fn the_page_shows_the_table() {
    let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../docs/reference/key-states.md");
    let page = fs::read_to_string(page).unwrap();
    let table = tables();
    assert!(page.contains(&table), "docs/reference/key-states.md must have this table:\n{table}");
}

fn list_aliases(
    ctx: &DecisionContext<'_>,
    by: &AuthenticatedCaller,
    key: &KeyReference,
) -> Result<(), Refusal> {
    aliases_of_key(ctx, &whole_list(ctx, by, Operation::ListAliases), key).unwrap().map(drop)
}
