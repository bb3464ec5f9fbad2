//! Imported key material: what a key accepts, when the material expires, and the effect on uses.

mod deleted;
mod site;

use strongroom_audit::Operation;
use strongroom_base::{KeyId, KeyVersion, UnixMillis, limits};
use strongroom_crypto::{KeyMaterial, KeySpec, KeyUsage, TokenSecret, WrappingAlgorithm};
use strongroom_model::{
    AuthenticatedCaller, CreateKey, DecisionContext, DecryptRequest, EnableKeyRotation,
    GetParametersForImport, ImportKeyMaterial, KeyState, KeyStateRule, KeyTask, QuotaKind, Refusal,
    Role, RowTable, approve_change, cancel_key_deletion, decrypt, disable_key, enable_key,
    enable_key_rotation, import_key_material, set_approval_rule, state_after, state_rules,
};
use strongroom_state::TransactionVerdict;

use self::site::{DIRECT, FOREVER, How, Site, external, material, wrapped};
use crate::{
    approvals::rule,
    world::{Counter, context, key_ref},
};

const DAY_MS: u64 = 86_400_000;
const NEW: u32 = 1;
const EXISTING: u32 = 2;

#[test]
fn a_key_without_material_does_nothing_until_it_is_given_some() {
    let mut site = Site::new();
    let view = site.view();
    assert_eq!((view.state, view.current_material), (KeyState::PendingImport, None));
    assert_eq!(site.rows(RowTable::KeyMaterials), 0);
    assert_eq!(site.encrypt(), Err(site.waits()));
    assert_eq!(site.delete(""), Ok(None), "nothing is there to delete");

    let imported = site.import(1, &FOREVER).unwrap();
    assert_eq!(imported.material, material(1).id());
    let view = site.view();
    assert_eq!((view.state, view.current_material), (KeyState::Enabled, Some(material(1).id())));
    let blob = site.encrypt().unwrap();
    assert_eq!(site.decrypt(&blob), Ok(KeyVersion::FIRST));
    assert_eq!(site.rows(RowTable::ImportParameters), 0, "the wrapping key is gone");
}

#[test]
fn a_wrong_used_or_foreign_token_is_refused() {
    let mut site = Site::new();
    let other =
        external(&mut site.world, &site.root, KeySpec::SymmetricDefault, KeyUsage::EncryptDecrypt);
    let invalid = Err(Refusal::InvalidImportToken);
    let of_other = site.parameters_of(other, DIRECT).unwrap().token;
    let bytes = wrapped(DIRECT, &material(1));
    assert_eq!(site.send(&of_other, bytes.clone(), &FOREVER), invalid);
    assert_eq!(site.world.newest_event().operation, Operation::ImportKeyMaterial);
    assert_eq!(site.send(&[1; 73], bytes.clone(), &FOREVER), invalid);

    let token = site.parameters().unwrap().token;
    let mut forged = token.clone();
    forged[40] ^= 1;
    assert_eq!(site.send(&forged, bytes.clone(), &FOREVER), invalid);
    site.send(&token, bytes.clone(), &FOREVER).unwrap();
    assert_eq!(site.send(&token, bytes, &FOREVER), invalid, "it is good for one import");
}

#[test]
fn an_import_that_fails_leaves_the_token_good() {
    let mut site = Site::new();
    let token = site.parameters().unwrap().token;
    let mut tampered = wrapped(DIRECT, &material(1));
    tampered[9] ^= 1;
    assert_eq!(site.send(&token, tampered, &FOREVER), Err(Refusal::InvalidCiphertext));
    for spec in [KeySpec::Hmac224, KeySpec::Hmac384, KeySpec::EccNistP256] {
        let other = KeyMaterial::generate(spec, &mut Counter::default());
        let sent = site.send(&token, wrapped(DIRECT, &other), &FOREVER);
        assert_eq!(sent, Err(Refusal::IncorrectKeyMaterial), "{spec:?}");
    }
    // Under another algorithm than the one that was asked for.
    let other = wrapped(WrappingAlgorithm::RsaesOaepSha1, &material(1));
    assert_eq!(site.send(&token, other, &FOREVER), Err(Refusal::InvalidCiphertext));
    assert_eq!(site.view().state, KeyState::PendingImport);
    site.send(&token, wrapped(DIRECT, &material(1)), &FOREVER).unwrap();
}

#[test]
fn a_token_ends_after_a_day_and_its_wrapping_key_leaves() {
    let mut site = Site::new();
    let parameters = site.parameters().unwrap();
    let left = parameters.valid_to.0 - site.world.stamp;
    assert!((limits::IMPORT_PARAMETERS_MS - 9..=limits::IMPORT_PARAMETERS_MS).contains(&left));
    site.world.stamp = parameters.valid_to.0;
    let bytes = wrapped(DIRECT, &material(1));
    // Admitted at a later time than it was decided: not admitted.
    let request =
        ImportKeyMaterial::new(key_ref(site.key), parameters.token.clone(), bytes.clone(), 2, 0);
    let by = site.world.now.login(&site.root);
    let decided = import_key_material(&site.world.now.context(), &by, &request.unwrap()).unwrap();
    assert!(decided.result.is_ok());
    assert_eq!(site.world.propose(&decided.decision), TransactionVerdict::TooLate);

    let refused = site.send(&parameters.token, bytes.clone(), &FOREVER);
    assert_eq!(refused, Err(Refusal::ExpiredImportToken));
    assert_eq!(site.world.schedule()[0].task, KeyTask::DeleteExpired);
    assert_eq!(site.world.carry_out_first(), Some(TransactionVerdict::Admitted));
    let event = site.world.newest_event();
    assert_eq!(event.operation, Operation::DeleteExpiredImportParameters);
    assert_eq!((site.rows(RowTable::ImportParameters), site.world.schedule().len()), (0, 0));
    let refused = site.send(&parameters.token, bytes, &FOREVER);
    assert_eq!(refused, Err(Refusal::ExpiredImportToken), "it is still told from a used one");
}

#[test]
fn wrapping_keys_of_a_key_are_bounded_and_the_oldest_ends() {
    let mut site = Site::new();
    let mut made = || site.parameters().unwrap().token;
    let tokens: Vec<_> = (0..=limits::IMPORTS_OPEN_MAX).map(|_| made()).collect();
    assert_eq!(site.rows(RowTable::ImportParameters), limits::IMPORTS_OPEN_MAX);
    let bytes = wrapped(DIRECT, &material(1));
    let oldest = site.send(&tokens[0], bytes.clone(), &FOREVER);
    assert_eq!(oldest, Err(Refusal::InvalidImportToken));
    site.send(&tokens[1], bytes, &FOREVER).unwrap();
}

#[test]
fn uses_end_with_the_material_and_come_back_with_the_same() {
    let mut site = Site::new();
    let end = site.world.stamp + 5 * DAY_MS;
    site.import(1, &How { valid_to: end, ..FOREVER }).unwrap();
    assert_eq!(site.view().valid_to, Some(UnixMillis(end)));
    let blob = site.encrypt().unwrap();

    // Decided in time, and committed too late.
    let request = DecryptRequest::new(blob.clone(), context(&[]), None).unwrap();
    let by = site.world.now.login(&site.user);
    let decided = decrypt(&site.world.now.context(), &by, &request).unwrap();
    assert!(decided.result.is_ok());
    site.world.stamp = end - 1;
    assert_eq!(site.world.propose(&decided.decision), TransactionVerdict::TooLate);
    assert_eq!(site.decrypt(&blob), Err(site.waits()), "before the schedule comes by");
    assert_eq!(site.world.carry_out_first(), Some(TransactionVerdict::Admitted));
    assert_eq!(site.world.newest_event().operation, Operation::DeleteExpiredKeyMaterial);
    assert_eq!(site.rows(RowTable::KeyMaterials), 0);
    assert_eq!(site.view().state, KeyState::PendingImport);
    assert_eq!(site.decrypt(&blob), Err(site.waits()));

    assert_eq!(site.import(2, &FOREVER), Err(Refusal::IncorrectKeyMaterial));
    site.import(1, &FOREVER).unwrap();
    assert_eq!((site.view().state, site.view().valid_to), (KeyState::Enabled, None));
    assert_eq!(site.decrypt(&blob), Ok(KeyVersion::FIRST));
    assert!(site.world.schedule().is_empty() || site.rows(RowTable::ImportParameters) > 0);
}

#[test]
fn material_never_ends_early_nor_by_a_later_end_of_its_own() {
    let mut site = Site::new();
    let end = site.world.stamp + DAY_MS / 2;
    site.import(1, &How { valid_to: end, ..FOREVER }).unwrap();
    site.world.stamp = end - 3;
    assert_eq!(site.world.carry_out_first(), Some(TransactionVerdict::TooEarly));
    // Imported again, it lives on.
    let later = end + DAY_MS / 4;
    site.import(1, &How { valid_to: later, ..FOREVER }).unwrap();
    assert_eq!(site.world.schedule()[0].due, UnixMillis(later));
    assert!(site.encrypt().is_ok());
    assert_eq!(site.world.carry_out_first(), Some(TransactionVerdict::TooEarly));
}

/// Otherwise, whoever has a copy of the material could delete the cluster's, or have the key encrypt with a known one.
#[test]
fn another_end_or_a_further_material_needs_a_second_person() {
    let mut site = Site::with(1);
    let ann = site.world.token(&site.root, "ann", Role::Administrator, 0);
    let ann = site.world.renew(&ann);
    let turn_on = |ctx: &DecisionContext<'_>, by: &AuthenticatedCaller, _: &mut Counter| {
        set_approval_rule(ctx, by, rule())
    };
    site.world.with_approval(&site.root, &ann, turn_on).unwrap();
    let soon = How { valid_to: site.world.stamp + DAY_MS, ..FOREVER };
    let Err(Refusal::ApprovalRequired { change }) = site.import(1, &soon) else {
        panic!("one person was enough");
    };
    site.world.administer(&ann, |ctx, by, _| approve_change(ctx, by, change)).unwrap();
    site.import(1, &soon).unwrap();
    site.import(1, &soon).expect("nothing changes");
    for (material, how) in [(1, FOREVER), (2, How { import_type: NEW, ..FOREVER })] {
        assert!(matches!(site.import(material, &how), Err(Refusal::ApprovalRequired { .. })));
    }
}

#[test]
fn ends_outside_their_bounds_are_refused() {
    let mut site = Site::new();
    let now = site.world.stamp;
    let year = u64::from(limits::IMPORTED_DAYS_MAX) * DAY_MS;
    for valid_to in [1, now, now + year + DAY_MS] {
        let refused = site.import(1, &How { valid_to, ..FOREVER });
        let field = "valid_to_ms";
        assert!(
            matches!(refused, Err(Refusal::InvalidArgument { field: of, .. }) if of == field),
            "{valid_to}"
        );
    }
    let new = |expiration, end| {
        ImportKeyMaterial::new(key_ref(site.key), vec![1], vec![1], expiration, end).map(drop)
    };
    assert!(new(0, 0).is_err(), "material expires by default, and somebody must say when");
    assert!(new(2, now).is_err());
    assert!(new(3, 0).is_err());
    site.import(1, &How { valid_to: now + year, ..FOREVER }).unwrap();
}

#[test]
fn deleted_material_is_restored_by_the_same_only() {
    let mut site = Site::with(1);
    let blob = site.encrypt().unwrap();
    let id = material(1).id().to_string();
    assert_eq!(site.delete(&material(2).id().to_string()).unwrap_err(), {
        Refusal::MaterialNotFound { key: site.key }
    });
    assert_eq!(site.delete(""), Ok(Some(id.clone())));
    assert_eq!(site.delete(&id), Ok(Some(id.clone())), "once more changes nothing");
    assert_eq!((site.rows(RowTable::KeyMaterials), site.view().state), {
        (0, KeyState::PendingImport)
    });
    assert_eq!(site.view().current_material, Some(material(1).id()), "which one it waits for");
    assert_eq!(site.decrypt(&blob), Err(site.waits()));
    for import_type in [0, EXISTING] {
        let refused = site.import(2, &How { import_type, ..FOREVER });
        assert_eq!(refused, Err(Refusal::IncorrectKeyMaterial));
    }
    site.import(1, &How { id, import_type: EXISTING, ..FOREVER }).unwrap();
    assert_eq!(site.decrypt(&blob), Ok(KeyVersion::FIRST));
}

#[test]
fn new_material_waits_for_a_rotation_and_then_every_material_is_needed() {
    let mut site = Site::with(1);
    let first = site.encrypt().unwrap();
    assert_eq!(site.rotate(), Err(Refusal::NoNewMaterial { key: site.key }));
    let new = How { import_type: NEW, description: "of 2026", ..FOREVER };
    assert_eq!(site.import(1, &new), Err(Refusal::IncorrectKeyMaterial), "it is known");
    site.import(2, &new).unwrap();
    assert_eq!(site.import(3, &new), Err(Refusal::MaterialWaits { key: site.key }));
    let pages = (site.versions(false).versions.len(), site.versions(true).versions);
    assert_eq!((pages.0, pages.1.len()), (0, 2));
    let waiting = pages.1[1].import.clone().unwrap();
    assert!(waiting.is_pending_rotation && waiting.imported && waiting.description == "of 2026");
    assert_eq!(site.view().current_version, KeyVersion(1));

    // Waiting material may be replaced: nothing was encrypted under it.
    site.delete(&material(2).id().to_string()).unwrap();
    assert_eq!(site.view().state, KeyState::Enabled);
    site.import(3, &new).unwrap();
    site.rotate().unwrap();
    assert_eq!(site.view().current_material, Some(material(3).id()));
    let second = site.encrypt().unwrap();
    assert_eq!(site.decrypt(&first), Ok(KeyVersion(1)));
    assert_eq!(site.decrypt(&second), Ok(KeyVersion(2)));
    assert_eq!(site.versions(false).versions.len(), 1);

    site.delete(&material(1).id().to_string()).unwrap();
    assert_eq!(site.decrypt(&second), Err(site.waits()), "the key needs all of them");
    site.delete("").unwrap();
    site.import(3, &FOREVER).unwrap();
    assert_eq!(site.view().state, KeyState::PendingImport);
    site.import(1, &FOREVER).unwrap();
    assert_eq!(site.decrypt(&first), Ok(KeyVersion(1)));
    assert_eq!(site.decrypt(&second), Ok(KeyVersion(2)));
    let descriptions = site.versions(true).versions.into_iter().map(|view| view.import);
    let descriptions: Vec<_> = descriptions.map(|import| import.unwrap().description).collect();
    assert_eq!(descriptions, ["", "of 2026"], "an import that says nothing keeps what was said");
}

#[test]
fn a_blob_under_material_that_waits_for_its_rotation_is_none() {
    let mut site = Site::with(1);
    site.import(2, &How { import_type: NEW, ..FOREVER }).unwrap();
    let mut rotated = Site { world: site.world.clone(), key: site.key, ..Site::new() };
    (rotated.root, rotated.user) = (copy(&site.root), copy(&site.user));
    rotated.rotate().unwrap();
    let blob = rotated.encrypt().unwrap();
    assert_eq!(site.decrypt(&blob), Err(Refusal::InvalidCiphertext));
    site.rotate().unwrap();
    assert_eq!(site.decrypt(&blob), Ok(KeyVersion(2)));
}

fn copy(token: &TokenSecret) -> TokenSecret {
    TokenSecret::parse(token.expose_text().expose()).unwrap_or_else(|error| panic!("{error}"))
}

#[test]
fn a_key_takes_as_many_materials_as_rotations_are_allowed() {
    let mut site = Site::with(1);
    let most = u8::try_from(limits::IMPORTED_MATERIALS_MAX).unwrap();
    let new = How { import_type: NEW, ..FOREVER };
    for byte in 2..=most {
        site.import(byte, &new).unwrap();
        site.rotate().unwrap();
    }
    let refused = site.import(most + 1, &new);
    assert_eq!(refused, Err(Refusal::LimitExceeded(QuotaKind::Materials)));
}

#[test]
fn a_key_that_comes_back_from_its_deletion_waits_for_what_it_lacks() {
    let mut site = Site::with(1);
    let end = site.world.stamp + DAY_MS;
    site.import(1, &How { valid_to: end, ..FOREVER }).unwrap();
    site.schedule_deletion();
    assert_eq!(site.world.schedule()[0].task, KeyTask::DeleteExpired, "the earliest comes first");
    site.world.stamp = end;
    assert_eq!(site.world.carry_out_first(), Some(TransactionVerdict::Admitted));
    assert_eq!(site.view().state, KeyState::PendingDeletion);
    assert_eq!(site.world.schedule()[0].task, KeyTask::AnnounceKeyDeletion);
    let key = key_ref(site.key);
    site.world.administer(&site.root, |ctx, by, _| cancel_key_deletion(ctx, by, &key)).unwrap();
    assert_eq!(site.view().state, KeyState::PendingImport);
    let enabled = site.world.administer(&site.root, |ctx, by, _| enable_key(ctx, by, &key));
    assert_eq!(enabled, Err(site.waits()));
}

#[test]
fn a_deleted_key_takes_all_that_was_imported_with_it() {
    let mut site = Site::with(1);
    site.import(2, &How { import_type: NEW, ..FOREVER }).unwrap();
    site.parameters().unwrap();
    site.schedule_deletion();
    while let Some(first) = site.world.schedule().first().copied() {
        site.world.stamp = site.world.stamp.max(first.due.0);
        assert_eq!(site.world.carry_out_first(), Some(TransactionVerdict::Admitted));
    }
    for table in [RowTable::Keys, RowTable::KeyMaterials, RowTable::KeyImports] {
        assert_eq!(site.rows(table), 0, "{}", table.name());
    }
    assert_eq!(site.rows(RowTable::ImportParameters), 0);
}

#[test]
fn only_keys_for_import_are_given_material_and_none_of_them_rotates_by_itself() {
    let mut site = Site::with(1);
    let own = site.world.key(&site.root);
    let operation = Operation::GetParametersForImport;
    let refused = site.parameters_of(own, DIRECT).unwrap_err();
    assert_eq!(refused, Refusal::UnsupportedOperation { key: own, operation });
    let request = EnableKeyRotation::new(key_ref(site.key), 0).unwrap();
    let refused =
        site.world.administer(&site.root, |ctx, by, _| enable_key_rotation(ctx, by, &request));
    let operation = Operation::EnableKeyRotation;
    assert_eq!(refused, Err(Refusal::UnsupportedOperation { key: site.key, operation }));

    let request = CreateKey::new(String::new(), KeySpec::MlKem512.number(), 5, String::new());
    assert!(request.unwrap().with_origin("EXTERNAL").is_err());
    let request = CreateKey::new(String::new(), 0, 0, String::new()).unwrap();
    assert!(request.with_origin("AWS_CLOUDHSM").is_err());
}

#[test]
fn pairs_and_macs_have_one_material_for_good() {
    let algorithm = WrappingAlgorithm::RsaAesKeyWrapSha256;
    for (spec, usage) in [
        (KeySpec::EccNistP521, KeyUsage::SignVerify),
        (KeySpec::Rsa2048, KeyUsage::EncryptDecrypt),
        (KeySpec::Hmac512, KeyUsage::GenerateVerifyMac),
    ] {
        let mut site = Site::of(spec, usage);
        let mut entropy = Counter::default();
        let [one, other] = [(); 2].map(|()| KeyMaterial::generate(spec, &mut entropy));
        let mut import = |material: &KeyMaterial, how: &How| {
            let token = site.parameters_of(site.key, algorithm).unwrap().token;
            site.send(&token, wrapped(algorithm, material), how)
        };
        assert_eq!(import(&one, &FOREVER).unwrap().material, one.id());
        assert_eq!(import(&other, &FOREVER), Err(Refusal::IncorrectKeyMaterial), "{spec:?}");
        let refused = import(&one, &How { import_type: EXISTING, ..FOREVER });
        assert!(matches!(refused, Err(Refusal::InvalidArgument { field: "import_type", .. })));
        import(&one, &FOREVER).unwrap();
    }
    // No RSA key is short enough to go under another one.
    let mut site = Site::of(KeySpec::Rsa2048, KeyUsage::SignVerify);
    let refused = site.parameters_of(site.key, DIRECT);
    assert!(matches!(refused, Err(Refusal::InvalidArgument { field: "wrapping_algorithm", .. })));
}

#[test]
fn every_state_answers_imports_as_the_table_says() {
    for operation in [
        Operation::GetParametersForImport,
        Operation::ImportKeyMaterial,
        Operation::DeleteImportedKeyMaterial,
    ] {
        let rules = state_rules(operation).unwrap();
        for (state, rule) in KeyState::ALL.into_iter().zip(rules) {
            let mut site = Site::with(1);
            let token = site.parameters().unwrap().token;
            let key = key_ref(site.key);
            match state {
                KeyState::Enabled => {}
                KeyState::Disabled => site
                    .world
                    .administer(&site.root, |ctx, by, _| disable_key(ctx, by, &key))
                    .unwrap(),
                KeyState::PendingDeletion => site.schedule_deletion(),
                KeyState::PendingImport => drop(site.delete("").unwrap()),
                // No operation leads there.
                KeyState::Unavailable => continue,
            }
            let answer = match operation {
                Operation::GetParametersForImport => site.parameters().map(drop),
                Operation::ImportKeyMaterial => {
                    site.send(&token, wrapped(DIRECT, &material(1)), &FOREVER).map(drop)
                }
                _ => site.delete("").map(drop),
            };
            let invalid = Refusal::KeyStateInvalid { key: site.key, state };
            let allowed = rule == KeyStateRule::Allowed;
            assert_eq!(answer, if allowed { Ok(()) } else { Err(invalid) }, "{operation}");
            let after = state_after(operation, state).filter(|_| allowed);
            assert_eq!(site.view().state, after.unwrap_or(state), "{operation} {}", state.name());
        }
    }
}

/// As in AWS KMS. Only an administrator can enable a key that an administrator disabled.
#[test]
fn a_disabled_key_takes_material_and_stays_disabled() {
    let mut site = Site::with(1);
    let blob = site.encrypt().unwrap();
    let key = key_ref(site.key);
    site.world.administer(&site.root, |ctx, by, _| disable_key(ctx, by, &key)).unwrap();

    let end = site.world.stamp + 5 * DAY_MS;
    site.import(1, &How { valid_to: end, ..FOREVER }).unwrap();
    let view = site.view();
    assert_eq!((view.state, view.valid_to), (KeyState::Disabled, Some(UnixMillis(end))));
    assert_eq!(site.decrypt(&blob), Err(Refusal::KeyDisabled { key: site.key }));

    site.world.administer(&site.root, |ctx, by, _| enable_key(ctx, by, &key)).unwrap();
    assert_eq!(site.decrypt(&blob), Ok(KeyVersion::FIRST));
}

#[test]
fn wrapping_keys_are_made_once_for_all_decisions() {
    let key = key_ref(KeyId::from_bytes([1; 16]));
    let request = GetParametersForImport::new(key.clone(), 1, KeySpec::Rsa2048.number()).unwrap();
    let mut entropy = Counter::default();
    let first = request.generate_wrapping_key(&mut entropy).id();
    assert_eq!(request.generate_wrapping_key(&mut entropy).id(), first);
    for (algorithm, spec) in [(0, 2), (9, 2), (1, 0), (1, KeySpec::EccNistP256.number())] {
        assert!(GetParametersForImport::new(key.clone(), algorithm, spec).is_err());
    }
}

#[test]
fn no_rotation_takes_material_that_has_ended_and_is_not_deleted_yet() {
    let mut site = Site::with(1);
    let blob = site.encrypt().unwrap();
    let end = site.world.stamp + DAY_MS;
    site.import(2, &How { import_type: NEW, valid_to: end, ..FOREVER }).unwrap();
    site.world.stamp = end;
    let root = copy(&site.root);
    site.world.key(&root);
    assert_eq!(site.rotate(), Err(Refusal::NoNewMaterial { key: site.key }));
    assert_eq!(site.world.carry_out_first(), Some(TransactionVerdict::Admitted));
    assert_eq!(site.decrypt(&blob), Ok(KeyVersion(1)));
}
