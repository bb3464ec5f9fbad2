//! A retired key version does not decrypt, until somebody undoes that.

use std::assert_matches;

use strongroom_base::{KeyId, KeyVersion};
use strongroom_crypto::{SecretBytes, TokenSecret};
use strongroom_model::{
    DecryptBatchRequest, DecryptRequest, EncryptRequest, Refusal, Role, ServiceName, decrypt,
    decrypt_batch, encrypt, retire_key_versions, rotate_key_on_demand, service_key,
};
use strongroom_state::TransactionVerdict;

use crate::world::{World, context, key_ref};

/// A key with three versions, and a ciphertext of each.
struct Scene {
    world: World,
    root: TokenSecret,
    user: TokenSecret,
    key: KeyId,
    ciphertexts: Vec<DecryptRequest>,
}

impl Scene {
    fn new(of_service: bool) -> Self {
        let (mut world, root) = World::new();
        let user = world.token(&root, "app", Role::User, 0);
        let key = if of_service {
            let name = ServiceName::new("service", "s3").unwrap();
            world
                .administer(&user, |ctx, by, entropy| service_key(ctx, by, &name, entropy))
                .unwrap()
                .id
        } else {
            world.key(&root)
        };
        let mut ciphertexts = Vec::new();
        for version in 1..=3 {
            if version > 1 {
                let rotated = world.administer(&root, |ctx, by, entropy| {
                    rotate_key_on_demand(ctx, by, &key_ref(key), entropy)
                });
                rotated.unwrap();
            }
            let plaintext = SecretBytes::take_from(vec![version]);
            let request = EncryptRequest::new(key_ref(key), plaintext, context(&[])).unwrap();
            let encrypted =
                world.administer(&user, |ctx, by, entropy| encrypt(ctx, by, &request, entropy));
            ciphertexts
                .push(DecryptRequest::new(encrypted.unwrap().blob, context(&[]), None).unwrap());
        }
        Self { world, root, user, key, ciphertexts }
    }

    fn retire_before(&mut self, version: u32) -> Result<(), Refusal> {
        let key = key_ref(self.key);
        self.world.administer(&self.root, |ctx, by, _| {
            retire_key_versions(ctx, by, &key, KeyVersion(version))
        })
    }

    /// Returns the versions that decrypt. The others must be refused as retired, alone and in a batch.
    fn decrypting_versions(&mut self) -> Vec<u8> {
        let batch = DecryptBatchRequest::new(self.ciphertexts.clone()).unwrap();
        let in_batch =
            self.world.administer(&self.user, |ctx, by, _| decrypt_batch(ctx, by, &batch));
        let mut versions = Vec::new();
        for ((request, in_batch), version) in
            self.ciphertexts.iter().zip(in_batch.unwrap().items).zip(1..)
        {
            let alone = self.world.administer(&self.user, |ctx, by, _| decrypt(ctx, by, request));
            assert_eq!(alone.as_ref().err(), in_batch.as_ref().err());
            match alone {
                Ok(decrypted) => versions.extend(decrypted.plaintext.expose()),
                Err(refusal) => {
                    assert_eq!(
                        refusal,
                        Refusal::VersionRetired { key: self.key, version: KeyVersion(version) }
                    );
                }
            }
        }
        versions
    }
}

#[test]
fn retired_versions_decrypt_again_once_the_limit_is_lowered() {
    for of_service in [false, true] {
        let mut scene = Scene::new(of_service);
        for (lowest, decrypting) in [(3, &[3][..]), (2, &[2, 3]), (1, &[1, 2, 3])] {
            scene.retire_before(lowest).unwrap();
            assert_eq!(scene.decrypting_versions(), decrypting);
        }
    }
}

#[test]
fn the_current_version_is_never_retired() {
    let mut scene = Scene::new(false);
    for lowest in [0, 4, u32::MAX] {
        let refused = scene.retire_before(lowest).unwrap_err();
        assert_matches!(refused, Refusal::InvalidArgument { field: "min_decryption_version", .. });
    }
    assert_eq!(scene.decrypting_versions(), [1, 2, 3]);
}

#[test]
fn a_decryption_that_was_decided_before_the_retirement_is_superseded() {
    let mut scene = Scene::new(false);
    let user = scene.world.now.login(&scene.user);
    let early = decrypt(&scene.world.now.context(), &user, &scene.ciphertexts[0]).unwrap();
    assert!(early.result.is_ok());
    scene.retire_before(2).unwrap();
    let verdict = scene.world.propose(&early.decision);
    assert_eq!(verdict, TransactionVerdict::Superseded);
}

#[test]
fn a_user_of_the_key_can_not_undo_a_retirement() {
    let mut scene = Scene::new(false);
    scene.retire_before(3).unwrap();
    let key = key_ref(scene.key);
    let undone = scene.world.administer(&scene.user, |ctx, by, _| {
        retire_key_versions(ctx, by, &key, KeyVersion::FIRST)
    });
    assert!(undone.unwrap_err().is_denial());
    assert_eq!(scene.decrypting_versions(), [3]);
}
