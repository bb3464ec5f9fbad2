//! What keys of each spec and usage can do, and what they refuse.

mod matrix;

use std::{assert_matches, sync::Arc};

use strongroom_audit::{LeafOutcome, Operation, Reason};
use strongroom_base::{KeyId, UnixMillis, limits};
use strongroom_crypto::{
    EncryptionAlgorithm, Entropy, KeyPair, MacAlgorithm, MessageType, SecretBytes,
    SigningAlgorithm, TokenSecret,
};
use strongroom_model::{
    AuthenticatedCaller, CiphertextSide, CreateKey, DataKeyPairRequest, DecapsulateRequest,
    DecisionContext, DecisionOutcome, DecryptRequest, EncapsulateRequest, EncryptRequest, Key,
    KeyAlgorithm, KeySpec, KeyState, KeyUsage, MacRequest, ReEncryptRequest, ReadError, Refusal,
    Role, RowChange, RowId, RowTable, ScheduledDeletion, SharedSecretRequest, SignBatchRequest,
    SignRequest, TypedRow, VerifyBatchRequest, VerifyMacRequest, VerifyRequest, create_key,
    decapsulate, decrypt, derive_shared_secret, encapsulate, encrypt, generate_data_key_pair,
    generate_mac, get_public_key, re_encrypt, record_administrative_action, sign, sign_batch,
    supported_algorithms, verify, verify_batch, verify_mac,
};
use strongroom_state::TransactionVerdict;

use crate::world::{World, context, key_ref};

struct Scene {
    world: World,
    root: TokenSecret,
    user: TokenSecret,
}

impl Scene {
    fn new() -> Self {
        let (mut world, root) = World::new();
        let user = world.token(&root, "app", Role::User, 0);
        Self { world, root, user }
    }

    fn create(&mut self, spec: KeySpec, usage: KeyUsage) -> KeyId {
        let asked = CreateKey::new(String::new(), spec.number(), usage.number(), String::new());
        let caller = self.world.now.login(&self.root);
        let mut entropy = self.world.now.entropy.clone();
        let decided = create_key(&self.world.now.context(), &caller, &asked.unwrap(), &mut entropy);
        self.world.commit(decided).map(|view| view.id).unwrap_or_else(|refusal| panic!("{refusal}"))
    }

    /// Rewrites the row of a key to any state, whether or not an operation leads there.
    fn change(&mut self, key: KeyId, change: impl FnOnce(&mut Key)) {
        let caller = self.world.now.login(&self.root);
        let (ctx, id) = (self.world.now.context(), RowId::key(key));
        let mut decision =
            record_administrative_action(&ctx, &caller, Operation::TakeSnapshot, &[])
                .unwrap()
                .decision;
        let mut row = Key::clone(&decision.reads.find::<Key>(ctx.rows, id).unwrap().unwrap());
        change(&mut row);
        let row = Some(TypedRow::Key(row));
        decision.writes.push(RowChange { table: RowTable::Keys, id, row });
        assert_eq!(self.world.propose(&decision), TransactionVerdict::Admitted);
    }

    /// Puts a key into a state.
    fn put_into(&mut self, key: KeyId, state: KeyState) {
        self.change(key, |row| {
            row.state = state;
            let deletion = ScheduledDeletion { date: UnixMillis(1), announced: false };
            row.deletion = (state == KeyState::PendingDeletion).then_some(deletion);
        });
    }

    /// Decides and commits a use.
    fn use_key<R>(
        &mut self,
        decide: impl FnOnce(
            &DecisionContext<'_>,
            &AuthenticatedCaller,
            &mut dyn Entropy,
        ) -> Result<DecisionOutcome<R>, ReadError>,
    ) -> Result<R, Refusal> {
        let caller = self.world.now.login(&self.user);
        let mut entropy = self.world.now.entropy.clone();
        let decided = decide(&self.world.now.context(), &caller, &mut entropy);
        self.world.commit(decided)
    }

    fn sign(
        &mut self,
        key: KeyId,
        algorithm: SigningAlgorithm,
        message_type: MessageType,
        message: &[u8],
    ) -> Result<Vec<u8>, Refusal> {
        let asked = sign_request(key, algorithm, message_type, message);
        self.use_key(|ctx, by, entropy| sign(ctx, by, &asked, entropy))
            .map(|signed| signed.signature)
    }

    fn verify(
        &mut self,
        key: KeyId,
        algorithm: SigningAlgorithm,
        message_type: MessageType,
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), Refusal> {
        let asked = sign_request(key, algorithm, message_type, message);
        let asked = VerifyRequest::new(asked, signature.to_vec()).unwrap();
        self.use_key(|ctx, by, _| verify(ctx, by, &asked)).map(|_| ())
    }
}

fn sign_request(
    key: KeyId,
    algorithm: SigningAlgorithm,
    message_type: MessageType,
    message: &[u8],
) -> SignRequest {
    let numbers = (algorithm.number(), message_type.number());
    SignRequest::new(key_ref(key), numbers.0, numbers.1, message.to_vec()).unwrap()
}

/// A type of message that the algorithm takes.
fn taken(algorithm: SigningAlgorithm) -> MessageType {
    match algorithm {
        SigningAlgorithm::Ed25519PhSha512 => MessageType::Digest,
        _ => MessageType::Raw,
    }
}

#[test]
fn a_key_is_created_with_a_usage_of_its_spec_only() {
    let create = |spec: u32, usage: u32| {
        CreateKey::new(String::new(), spec, usage, String::new()).map(|_| ())
    };
    for spec in KeySpec::ALL {
        for usage in KeyUsage::ALL {
            let allowed = !supported_algorithms(*spec, *usage).is_empty();
            let outcome = create(spec.number(), usage.number());
            assert_eq!(outcome.is_ok(), allowed, "{spec:?} {usage:?}");
        }
        // Only the default spec has a default usage (AWS KMS API, `CreateKey`).
        let default = *spec == KeySpec::SymmetricDefault;
        assert_eq!(create(spec.number(), 0).is_ok(), default, "{spec:?}");
    }
    assert!(create(0, 0).is_ok() && create(0, 1).is_ok() && create(0, 2).is_err());
}

#[test]
fn signatures_verify_for_their_message_and_key_only() {
    let mut scene = Scene::new();
    let specs = [
        KeySpec::Rsa2048,
        KeySpec::EccNistP256,
        KeySpec::EccNistP384,
        KeySpec::EccNistP521,
        KeySpec::EccSecgP256k1,
        KeySpec::EccNistEdwards25519,
        KeySpec::MlDsa44,
        KeySpec::MlDsa65,
        KeySpec::MlDsa87,
    ];
    for spec in specs {
        let key = scene.create(spec, KeyUsage::SignVerify);
        for algorithm in supported_algorithms(spec, KeyUsage::SignVerify) {
            let KeyAlgorithm::Signing(algorithm) = *algorithm else { panic!("{algorithm:?}") };
            let message_type = taken(algorithm);
            let message = [7; 64];
            let signature = scene.sign(key, algorithm, message_type, &message).unwrap();
            let valid = scene.verify(key, algorithm, message_type, &message, &signature);
            assert_eq!(valid, Ok(()), "{spec:?} {algorithm:?}");
            let event = scene.world.newest_event();
            assert_eq!((event.operation, event.key), (Operation::Verify, Some(key)));
            let other = scene.verify(key, algorithm, message_type, &[8; 64], &signature);
            assert_eq!(other, Err(Refusal::InvalidSignature), "{spec:?} {algorithm:?}");
            let event = scene.world.newest_event();
            assert_eq!(event.outcome, LeafOutcome::Refused(Reason::InvalidSignature));
        }
    }
}

#[test]
fn rsa_keys_encrypt_what_they_can_hold_and_decrypt_it_by_name() {
    let mut scene = Scene::new();
    let key = scene.create(KeySpec::Rsa2048, KeyUsage::EncryptDecrypt);
    let symmetric = scene.create(KeySpec::SymmetricDefault, KeyUsage::EncryptDecrypt);
    let number = EncryptionAlgorithm::RsaesOaepSha256.number();
    let mut encrypted = |bytes: usize| {
        let plaintext = SecretBytes::init_with(bytes, |bytes| bytes.fill(5));
        let asked = EncryptRequest::new(key_ref(key), plaintext, context(&[])).unwrap();
        let asked = asked.with_algorithm(number).unwrap();
        scene.use_key(|ctx, by, entropy| encrypt(ctx, by, &asked, entropy))
    };
    let refusal = encrypted(191).map(|_| ()).unwrap_err();
    assert_eq!(refusal.to_string(), "plaintext must be at most 190 bytes long");
    let blob = encrypted(190).unwrap().blob;
    assert_eq!(blob.len(), 256);

    let named = |blob: &[u8]| {
        let asked = DecryptRequest::new(blob.to_vec(), context(&[]), Some(key_ref(key))).unwrap();
        asked.with_algorithm(number, CiphertextSide::Only).unwrap()
    };
    let opened = scene.use_key(|ctx, by, _| decrypt(ctx, by, &named(&blob)));
    assert_eq!(opened.map(|opened| opened.plaintext.expose().to_vec()), Ok(vec![5; 190]));
    assert_eq!(scene.world.newest_event().key, Some(key));
    let mut forged = blob.clone();
    forged[100] ^= 1;
    let refused = scene.use_key(|ctx, by, _| decrypt(ctx, by, &named(&forged)));
    assert_eq!(refused.map(|_| ()), Err(Refusal::InvalidCiphertext));

    // From an RSA key to a symmetric one: this is how old ciphertexts are migrated.
    let moving = ReEncryptRequest::new(named(&blob), key_ref(symmetric), context(&[("a", "b")]));
    let moved = scene.use_key(|ctx, by, entropy| re_encrypt(ctx, by, &moving, entropy));
    let moved = moved.unwrap();
    assert_eq!((moved.source.id, moved.destination.id), (key, symmetric));
    let asked = DecryptRequest::new(moved.blob, context(&[("a", "b")]), None).unwrap();
    let opened = scene.use_key(|ctx, by, _| decrypt(ctx, by, &asked));
    assert_eq!(opened.map(|opened| opened.plaintext.expose().to_vec()), Ok(vec![5; 190]));
}

#[test]
fn an_algorithm_of_rsa_needs_a_key_and_takes_no_context() {
    let number = EncryptionAlgorithm::RsaesOaepSha1.number();
    let field = |refusal: Refusal| match refusal {
        Refusal::InvalidArgument { field, .. } => field,
        other => panic!("{other:?}"),
    };
    let key = key_ref(KeyId::from_bytes([1; 16]));
    let nameless = DecryptRequest::new(vec![1], context(&[]), None).unwrap();
    let refused = nameless.clone().with_algorithm(number, CiphertextSide::Only).map(|_| ());
    assert_eq!(field(refused.unwrap_err()), "key_id");
    let refused = nameless.with_algorithm(number, CiphertextSide::Source).map(|_| ());
    assert_eq!(field(refused.unwrap_err()), "source_key_id");
    let bound = context(&[("a", "b")]);
    let plain = EncryptRequest::new(key.clone(), SecretBytes::copy_from(b"x"), bound.clone());
    let refused = plain.unwrap().with_algorithm(number).map(|_| ());
    assert_eq!(field(refused.unwrap_err()), "encryption_context");
    let blob = DecryptRequest::new(vec![1], bound, Some(key)).unwrap();
    let refused = blob.clone().with_algorithm(number, CiphertextSide::Only).map(|_| ());
    assert_eq!(field(refused.unwrap_err()), "encryption_context");
    assert_eq!(
        field(blob.with_algorithm(4, CiphertextSide::Only).map(|_| ()).unwrap_err()),
        "encryption_algorithm"
    );
}

#[test]
fn messages_of_a_wrong_type_or_length_are_refused_by_field() {
    let key = key_ref(KeyId::from_bytes([1; 16]));
    let field = |algorithm: u32, message_type: u32, bytes: usize| match SignRequest::new(
        key.clone(),
        algorithm,
        message_type,
        vec![1; bytes],
    )
    .map(|_| ())
    {
        Err(Refusal::InvalidArgument { field, .. }) => field,
        other => panic!("{other:?}"),
    };
    let rsa = SigningAlgorithm::RsassaPssSha384.number();
    assert_eq!(field(0, 0, 1), "signing_algorithm");
    assert_eq!(field(13, 0, 1), "signing_algorithm");
    assert_eq!(field(rsa, 4, 1), "message_type");
    assert_eq!(field(rsa, 0, 0), "message");
    assert_eq!(field(rsa, 0, limits::PLAINTEXT_BYTES_MAX + 1), "message");
    assert_eq!(field(rsa, MessageType::Digest.number(), 47), "message");
    assert_eq!(field(rsa, MessageType::ExternalMu.number(), 64), "message_type");
    assert!(SignRequest::new(key, rsa, MessageType::Digest.number(), vec![1; 48]).is_ok());
}

#[test]
fn macs_verify_for_their_message_and_key_only() {
    let mut scene = Scene::new();
    for (spec, algorithm) in [
        (KeySpec::Hmac224, MacAlgorithm::HmacSha224),
        (KeySpec::Hmac256, MacAlgorithm::HmacSha256),
        (KeySpec::Hmac384, MacAlgorithm::HmacSha384),
        (KeySpec::Hmac512, MacAlgorithm::HmacSha512),
    ] {
        let key = scene.create(spec, KeyUsage::GenerateVerifyMac);
        let asked = |message: &[u8]| {
            MacRequest::new(key_ref(key), algorithm.number(), message.to_vec()).unwrap()
        };
        let made = scene.use_key(|ctx, by, _| generate_mac(ctx, by, &asked(b"message")));
        let mac = made.map(|made| made.mac.expose().to_vec()).unwrap();
        assert_eq!(Some(mac.len()), spec.mac_key_bytes());
        let mut verified = |message: &[u8], mac: &[u8]| {
            let asked = VerifyMacRequest::new(asked(message), mac.to_vec()).unwrap();
            scene.use_key(|ctx, by, _| verify_mac(ctx, by, &asked)).map(|_| ())
        };
        assert_eq!(verified(b"message", &mac), Ok(()));
        assert_eq!(verified(b"Message", &mac), Err(Refusal::InvalidMac));
        assert_eq!(verified(b"message", &mac[..16]), Err(Refusal::InvalidMac));
        let event = scene.world.newest_event();
        assert_eq!(event.outcome, LeafOutcome::Refused(Reason::InvalidMac));
    }
}

#[test]
fn both_sides_of_an_agreement_derive_one_secret() {
    let mut scene = Scene::new();
    for spec in [KeySpec::EccNistP256, KeySpec::EccNistP384, KeySpec::EccNistP521] {
        let keys = [(); 2].map(|()| scene.create(spec, KeyUsage::KeyAgreement));
        let mut derive = |own: KeyId, peer: Vec<u8>| {
            let asked = SharedSecretRequest::new(key_ref(own), 1, peer).unwrap();
            let derived = scene.use_key(|ctx, by, _| derive_shared_secret(ctx, by, &asked));
            derived.map(|derived| derived.secret.expose().to_vec())
        };
        let refused = derive(keys[0], vec![1, 2, 3]).unwrap_err();
        assert_matches!(refused, Refusal::InvalidArgument { field: "public_key", .. });
        let public = keys.map(|key| public_key(&scene, key).unwrap());
        let mut derive = |own: KeyId, peer: &[u8]| {
            let asked = SharedSecretRequest::new(key_ref(own), 1, peer.to_vec()).unwrap();
            let derived = scene.use_key(|ctx, by, _| derive_shared_secret(ctx, by, &asked));
            derived.map(|derived| derived.secret.expose().to_vec()).unwrap()
        };
        assert_eq!(derive(keys[0], &public[1]), derive(keys[1], &public[0]), "{spec:?}");
        assert_ne!(derive(keys[0], &public[1]), derive(keys[0], &public[0]), "{spec:?}");
    }
}

fn public_key(scene: &Scene, key: KeyId) -> Result<Vec<u8>, Refusal> {
    let by = scene.world.now.login(&scene.user);
    let view = get_public_key(&scene.world.now.context(), &by, &key_ref(key)).unwrap();
    view.map(|view| view.public_key)
}

#[test]
fn a_public_key_is_told_of_enabled_key_pairs_only() {
    let mut scene = Scene::new();
    let symmetric = scene.create(KeySpec::Hmac256, KeyUsage::GenerateVerifyMac);
    let refusal =
        Refusal::UnsupportedOperation { key: symmetric, operation: Operation::GetPublicKey };
    assert_eq!(public_key(&scene, symmetric), Err(refusal));
    let key = scene.create(KeySpec::EccNistP256, KeyUsage::SignVerify);
    assert!(public_key(&scene, key).is_ok_and(|key| key.starts_with(&[0x30])));
    for state in KeyState::ALL {
        scene.put_into(key, state);
        let expected = match state {
            KeyState::Enabled => None,
            KeyState::Disabled => Some(Refusal::KeyDisabled { key }),
            _ => Some(Refusal::KeyStateInvalid { key, state }),
        };
        assert_eq!(public_key(&scene, key).err(), expected);
    }
}

#[test]
fn an_encapsulated_secret_is_found_again() {
    let mut scene = Scene::new();
    for spec in [KeySpec::MlKem512, KeySpec::MlKem768, KeySpec::MlKem1024] {
        let key = scene.create(spec, KeyUsage::EncapsulateDecapsulate);
        let asked = || EncapsulateRequest::new(key_ref(key), 1).unwrap();
        let made = scene.use_key(|ctx, by, _| encapsulate(ctx, by, &asked())).ok().unwrap();
        assert_eq!(Some(made.ciphertext.len()), spec.kem_ciphertext_bytes());
        let mut found = |ciphertext: &[u8]| {
            let asked = DecapsulateRequest::new(asked(), ciphertext.to_vec()).unwrap();
            let found = scene.use_key(|ctx, by, _| decapsulate(ctx, by, &asked));
            found.map(|found| found.secret.expose().to_vec())
        };
        assert_eq!(found(&made.ciphertext), Ok(made.secret.expose().to_vec()));
        // Implicit rejection: another secret, and no error.
        let other = found(&vec![0; made.ciphertext.len()]).unwrap();
        assert!(other.len() == 32 && other != made.secret.expose());
        assert_eq!(found(&made.ciphertext[1..]), Err(Refusal::InvalidCiphertext));
    }
}

#[test]
fn the_private_key_of_a_data_key_pair_comes_back_by_decrypt() {
    let mut scene = Scene::new();
    let key = scene.create(KeySpec::SymmetricDefault, KeyUsage::EncryptDecrypt);
    for spec in
        [KeySpec::EccNistP256, KeySpec::EccNistEdwards25519, KeySpec::MlKem768, KeySpec::MlDsa44]
    {
        let bound = context(&[("for", "tests")]);
        let asked = DataKeyPairRequest::new(key_ref(key), Arc::clone(&bound), spec.number());
        let asked = asked.unwrap();
        let made =
            scene.use_key(|ctx, by, entropy| generate_data_key_pair(ctx, by, &asked, entropy));
        let made = made.ok().unwrap();
        let private = made.private_key.as_ref().unwrap().expose().to_vec();
        let blob = DecryptRequest::new(made.blob, bound, None).unwrap();
        let opened = scene.use_key(|ctx, by, _| decrypt(ctx, by, &blob));
        assert_eq!(opened.map(|opened| opened.plaintext.expose().to_vec()), Ok(private));
        assert!(made.public_key.starts_with(&[0x30]));
    }
    for none in [0, 1, 10, 20] {
        assert!(DataKeyPairRequest::new(key_ref(key), context(&[]), none).is_err(), "{none}");
    }
}

#[test]
fn a_slow_key_is_made_once_however_often_it_is_decided() {
    let scene = Scene::new();
    let by = scene.world.now.login(&scene.root);
    let usage = KeyUsage::SignVerify.number();
    let asked = CreateKey::new(String::new(), KeySpec::EccNistP256.number(), usage, String::new());
    let asked = asked.unwrap();
    let mut entropy = scene.world.now.entropy.clone();
    let made = asked.generate_material(&mut entropy).id();
    let mut decide = || create_key(&scene.world.now.context(), &by, &asked, &mut entropy).unwrap();
    for decided in [decide(), decide()] {
        assert_eq!(decided.result.ok().map(|view| view.current_material), Some(Some(made)));
    }
}

#[test]
fn no_pair_is_made_ahead_of_a_refusal() {
    let mut scene = Scene::new();
    let good = scene.create(KeySpec::SymmetricDefault, KeyUsage::EncryptDecrypt);
    let off = scene.create(KeySpec::SymmetricDefault, KeyUsage::EncryptDecrypt);
    let other = scene.create(KeySpec::Hmac256, KeyUsage::GenerateVerifyMac);
    scene.put_into(off, KeyState::Disabled);
    let asked = |key| {
        DataKeyPairRequest::new(key_ref(key), context(&[]), KeySpec::Rsa4096.number()).unwrap()
    };
    let makes_one = |asked: DataKeyPairRequest, by| {
        let by = scene.world.now.login(by);
        asked.would_create_key(&scene.world.now.context(), &by).unwrap()
    };
    assert!(makes_one(asked(good), &scene.user));
    assert!(!makes_one(asked(good).dry_run(true), &scene.user));
    assert!(!makes_one(asked(good), &scene.root), "administrators use no key");
    for key in [off, other, KeyId::from_bytes([9; 16])] {
        assert!(!makes_one(asked(key), &scene.user), "{key}");
    }
}

#[test]
fn no_key_is_made_for_a_client_token_that_made_one() {
    let Scene { mut world, root, user } = Scene::new();
    let usage = KeyUsage::SignVerify.number();
    let asked = CreateKey::new(String::new(), KeySpec::EccNistP256.number(), usage, "once".into());
    let asked = asked.unwrap();
    let makes_one = |world: &World, by| {
        asked.would_create_key(&world.now.context(), &world.now.login(by)).unwrap()
    };
    assert!(makes_one(&world, &root));
    assert!(!makes_one(&world, &user));
    let made = world.administer(&root, |ctx, by, entropy| create_key(ctx, by, &asked, entropy));
    assert!(made.is_ok());
    assert!(!makes_one(&world, &root));
}

#[test]
fn each_item_of_a_batch_of_signatures_has_its_own_result_and_one_record_lists_all() {
    let mut scene = Scene::new();
    let good = scene.create(KeySpec::EccNistP256, KeyUsage::SignVerify);
    let off = scene.create(KeySpec::EccNistP256, KeyUsage::SignVerify);
    scene.put_into(off, KeyState::Disabled);
    let item = |key| sign_request(key, SigningAlgorithm::EcdsaSha256, MessageType::Raw, b"message");
    let asked = SignBatchRequest::new(vec![item(good), item(off)]).unwrap();
    let before = scene.world.events();
    let signed = scene.use_key(|ctx, by, entropy| sign_batch(ctx, by, &asked, entropy));
    let signed = signed.unwrap_or_else(|refusal| panic!("{refusal}"));
    assert_eq!(scene.world.events(), before + 1);
    assert_eq!(signed.items[1].as_ref().err(), Some(&Refusal::KeyDisabled { key: off }));
    let event = scene.world.newest_event();
    assert_eq!((event.operation, event.item_count), (Operation::SignBatch, 2));
    let reasons: Vec<_> =
        event.private.unwrap().items.iter().map(|item| item.reason.clone()).collect();
    assert_eq!(reasons, ["", "KEY_DISABLED"]);

    let signature = signed.items[0].as_ref().unwrap().signature.clone();
    let checked = |signature: Vec<u8>| VerifyRequest::new(item(good), signature).unwrap();
    let asked = VerifyBatchRequest::new(vec![checked(vec![1]), checked(signature)]).unwrap();
    let verified = scene.use_key(|ctx, by, _| verify_batch(ctx, by, &asked));
    let verified = verified.unwrap_or_else(|refusal| panic!("{refusal}"));
    assert_eq!(verified.items[0], Err(Refusal::InvalidSignature));
    assert!(verified.items[1].is_ok());
    assert_eq!(scene.world.newest_event().outcome, LeafOutcome::Success);
}

#[test]
fn a_data_key_pair_is_none_of_a_symmetric_key() {
    let mut entropy = Scene::new().world.now.entropy;
    for spec in KeySpec::ALL.iter().filter(|spec| spec.rsa_modulus_bytes().is_none()) {
        assert_eq!(KeyPair::generate(*spec, &mut entropy).is_some(), spec.is_asymmetric());
    }
}
