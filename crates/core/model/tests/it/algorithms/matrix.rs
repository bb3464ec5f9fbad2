//! Every spec, usage and state, with every operation and algorithm: as a real call, and as a dry
//! run.

use strongroom_audit::{LeafOutcome, Operation};
use strongroom_base::KeyId;
use strongroom_crypto::{EncryptionAlgorithm, SecretBytes, SigningAlgorithm};
use strongroom_model::{
    BatchResults, CiphertextSide, DataKeyPairRequest, DataKeysRequest, DecapsulateRequest,
    DecisionOutcome, DecryptBatchRequest, DecryptRequest, EncapsulateRequest, EncryptBatchRequest,
    EncryptRequest, KeyAlgorithm, KeySpec, KeyState, KeyUsage, MacBatchRequest, MacRequest,
    ReEncryptBatchRequest, ReEncryptRequest, ReadError, Refusal, SharedSecretRequest,
    SignBatchRequest, VerifyBatchRequest, VerifyMacRequest, VerifyRequest, decapsulate, decrypt,
    decrypt_batch, derive_shared_secret, encapsulate, encrypt, encrypt_batch,
    generate_data_key_pair, generate_data_keys, generate_mac, generate_mac_batch,
    operation_supports_algorithm, re_encrypt, re_encrypt_batch, sign, sign_batch,
    supported_algorithms, verify, verify_batch, verify_mac,
};

use super::{Scene, public_key, sign_request, taken};
use crate::world::{context, key_ref, operations};

/// The reported result of a use, and the recorded one.
type Answer = (Result<(), Refusal>, LeafOutcome);

/// One cell: a use of a key.
struct Cell<'a> {
    scene: &'a Scene,
    operation: Operation,
    key: KeyId,
    /// The input of the operation that another operation created: a ciphertext, a signature, a MAC,
    /// a public key.
    made: &'a [u8],
    dry_run: bool,
}

impl Cell<'_> {
    fn answer(&self, algorithm: KeyAlgorithm) -> Answer {
        match (self.operation, algorithm) {
            (
                Operation::GenerateDataKey
                | Operation::GenerateDataKeyWithoutPlaintext
                | Operation::GenerateDataKeys
                | Operation::GenerateDataKeysWithoutPlaintext
                | Operation::GenerateDataKeyPair
                | Operation::GenerateDataKeyPairWithoutPlaintext,
                _,
            ) => self.data_keys(),
            (_, KeyAlgorithm::Encryption(algorithm)) => self.encryption(algorithm),
            (_, KeyAlgorithm::Signing(algorithm)) => self.signatures(algorithm),
            (_, KeyAlgorithm::Mac(algorithm)) => self.macs(algorithm.number()),
            (_, KeyAlgorithm::KeyAgreement(_) | KeyAlgorithm::Encapsulation(_)) => self.secrets(),
            (_, KeyAlgorithm::SshCertificate) => unreachable!("no role allows it"),
        }
    }

    fn data_keys(&self) -> Answer {
        let (ctx, by) =
            (self.scene.world.now.context(), self.scene.world.now.login(&self.scene.user));
        let mut entropy = self.scene.world.now.entropy.clone();
        let (name, empty) = (key_ref(self.key), context(&[]));
        let asked = match self.operation {
            Operation::GenerateDataKey => DataKeysRequest::one(name, empty, 1, 0),
            Operation::GenerateDataKeyWithoutPlaintext => {
                DataKeysRequest::without_plaintext(name, empty, 1, 0)
            }
            Operation::GenerateDataKeys => DataKeysRequest::many(name, empty, 1, 0, 2),
            Operation::GenerateDataKeysWithoutPlaintext => {
                DataKeysRequest::many(name, empty, 1, 0, 2).map(DataKeysRequest::wrapped_only)
            }
            operation => {
                let spec = KeySpec::EccNistP256.number();
                let asked = DataKeyPairRequest::new(name, empty, spec).unwrap();
                let asked = asked.dry_run(self.dry_run);
                let without = operation == Operation::GenerateDataKeyPairWithoutPlaintext;
                let asked = if without { asked.without_plaintext() } else { asked };
                return told(generate_data_key_pair(&ctx, &by, &asked, &mut entropy));
            }
        };
        let asked = asked.unwrap().dry_run(self.dry_run);
        told(generate_data_keys(&ctx, &by, &asked, &mut entropy))
    }

    fn encryption(&self, algorithm: EncryptionAlgorithm) -> Answer {
        let (ctx, by) =
            (self.scene.world.now.context(), self.scene.world.now.login(&self.scene.user));
        let mut entropy = self.scene.world.now.entropy.clone();
        let (name, empty) = (key_ref(self.key), context(&[]));
        let number = algorithm.number();
        let source = DecryptRequest::new(self.made.to_vec(), empty.clone(), Some(name.clone()));
        let source = source.unwrap().with_algorithm(number, CiphertextSide::Only).unwrap();
        let plain = EncryptRequest::new(name.clone(), SecretBytes::copy_from(b"x"), empty.clone());
        let plain = plain.unwrap().with_algorithm(number).unwrap().dry_run(self.dry_run);
        match self.operation {
            Operation::Encrypt => told(encrypt(&ctx, &by, &plain, &mut entropy)),
            Operation::EncryptBatch => {
                let asked = EncryptBatchRequest::new(vec![plain]).unwrap();
                told_first(encrypt_batch(&ctx, &by, &asked, &mut entropy))
            }
            Operation::Decrypt => told(decrypt(&ctx, &by, &source.dry_run(self.dry_run))),
            Operation::DecryptBatch => {
                let asked = DecryptBatchRequest::new(vec![source.dry_run(self.dry_run)]).unwrap();
                told_first(decrypt_batch(&ctx, &by, &asked))
            }
            _ => {
                let asked = ReEncryptRequest::new(source, name, empty);
                let asked = asked.with_algorithm(number).unwrap().dry_run(self.dry_run);
                if self.operation == Operation::ReEncryptBatch {
                    let asked = ReEncryptBatchRequest::new(vec![asked]).unwrap();
                    return told_first(re_encrypt_batch(&ctx, &by, &asked, &mut entropy));
                }
                told(re_encrypt(&ctx, &by, &asked, &mut entropy))
            }
        }
    }

    fn signatures(&self, algorithm: SigningAlgorithm) -> Answer {
        let (ctx, by) =
            (self.scene.world.now.context(), self.scene.world.now.login(&self.scene.user));
        let mut entropy = self.scene.world.now.entropy.clone();
        let asked = sign_request(self.key, algorithm, taken(algorithm), &MESSAGE);
        let asked = asked.dry_run(self.dry_run);
        let checked = VerifyRequest::new(asked.clone(), self.made.to_vec()).unwrap();
        match self.operation {
            Operation::Sign => told(sign(&ctx, &by, &asked, &mut entropy)),
            Operation::Verify => told(verify(&ctx, &by, &checked)),
            Operation::SignBatch => {
                let asked = SignBatchRequest::new(vec![asked]).unwrap();
                told_first(sign_batch(&ctx, &by, &asked, &mut entropy))
            }
            _ => {
                let asked = VerifyBatchRequest::new(vec![checked]).unwrap();
                told_first(verify_batch(&ctx, &by, &asked))
            }
        }
    }

    fn macs(&self, algorithm: u32) -> Answer {
        let (ctx, by) =
            (self.scene.world.now.context(), self.scene.world.now.login(&self.scene.user));
        let asked = MacRequest::new(key_ref(self.key), algorithm, MESSAGE.to_vec()).unwrap();
        let asked = asked.dry_run(self.dry_run);
        match self.operation {
            Operation::GenerateMac => told(generate_mac(&ctx, &by, &asked)),
            Operation::GenerateMacBatch => {
                let asked = MacBatchRequest::new(vec![asked]).unwrap();
                told_first(generate_mac_batch(&ctx, &by, &asked))
            }
            _ => {
                let asked = VerifyMacRequest::new(asked, self.made.to_vec()).unwrap();
                told(verify_mac(&ctx, &by, &asked))
            }
        }
    }

    fn secrets(&self) -> Answer {
        let (ctx, by) =
            (self.scene.world.now.context(), self.scene.world.now.login(&self.scene.user));
        let name = key_ref(self.key);
        if self.operation == Operation::DeriveSharedSecret {
            let asked = SharedSecretRequest::new(name, 1, self.made.to_vec()).unwrap();
            return told(derive_shared_secret(&ctx, &by, &asked.dry_run(self.dry_run)));
        }
        let asked = EncapsulateRequest::new(name, 1).unwrap().dry_run(self.dry_run);
        if self.operation == Operation::Encapsulate {
            return told(encapsulate(&ctx, &by, &asked));
        }
        told(decapsulate(&ctx, &by, &DecapsulateRequest::new(asked, self.made.to_vec()).unwrap()))
    }
}

/// As long as a digest by SHA-512, which one algorithm wants.
const MESSAGE: [u8; 64] = [7; 64];

fn told<R>(decided: Result<DecisionOutcome<R>, ReadError>) -> Answer {
    let decided = decided.unwrap();
    (decided.result.map(|_| ()), decided.decision.event.outcome())
}

fn told_first<R>(decided: Result<DecisionOutcome<BatchResults<R>>, ReadError>) -> Answer {
    let decided = decided.unwrap();
    let batch = decided.result.unwrap_or_else(|refusal| panic!("{refusal}"));
    let first = batch.items.into_iter().next().unwrap();
    (first.map(|_| ()), decided.decision.event.outcome())
}

/// The output of the algorithm's opposite operation, with a key that supports it.
fn made(scene: &mut Scene, key: KeyId, algorithm: KeyAlgorithm) -> Vec<u8> {
    let name = key_ref(key);
    match algorithm {
        KeyAlgorithm::Encryption(algorithm) => {
            let asked = EncryptRequest::new(name, SecretBytes::copy_from(b"x"), context(&[]));
            let asked = asked.unwrap().with_algorithm(algorithm.number()).unwrap();
            scene.use_key(|ctx, by, entropy| encrypt(ctx, by, &asked, entropy)).unwrap().blob
        }
        KeyAlgorithm::Signing(algorithm) => {
            scene.sign(key, algorithm, taken(algorithm), &MESSAGE).unwrap()
        }
        KeyAlgorithm::Mac(algorithm) => {
            let asked = MacRequest::new(name, algorithm.number(), MESSAGE.to_vec()).unwrap();
            let made = scene.use_key(|ctx, by, _| generate_mac(ctx, by, &asked));
            made.map(|made| made.mac.expose().to_vec()).unwrap()
        }
        KeyAlgorithm::SshCertificate => Vec::new(),
        KeyAlgorithm::KeyAgreement(_) => public_key(scene, key).unwrap(),
        KeyAlgorithm::Encapsulation(algorithm) => {
            let asked = EncapsulateRequest::new(name, algorithm.number()).unwrap();
            let made = scene.use_key(|ctx, by, _| encapsulate(ctx, by, &asked));
            made.map(|made| made.ciphertext).unwrap()
        }
    }
}

/// An input that is not examined further: a blob that only names this key.
fn unseen(key: KeyId) -> Vec<u8> {
    [&[0x71, 1][..], key.as_bytes(), &[0, 0, 0, 1], &[0; 60]].concat()
}

fn all_algorithms() -> Vec<KeyAlgorithm> {
    let mut all = Vec::new();
    for (spec, usage) in kinds() {
        let new = supported_algorithms(spec, usage).iter().filter(|one| !all.contains(*one));
        all.extend(new.copied().collect::<Vec<_>>());
    }
    all
}

/// Specs with their usages.
fn kinds() -> impl Iterator<Item = (KeySpec, KeyUsage)> {
    let all =
        KeySpec::ALL.iter().flat_map(|spec| KeyUsage::ALL.iter().map(|usage| (*spec, *usage)));
    all.filter(|(spec, usage)| !supported_algorithms(*spec, *usage).is_empty())
}

/// The rule, written a second time: usage, algorithm, state.
fn expected(
    key: KeyId,
    (spec, usage): (KeySpec, KeyUsage),
    state: KeyState,
    algorithm: KeyAlgorithm,
) -> Result<(), Refusal> {
    if algorithm.usage() != usage {
        return Err(Refusal::KeyUsageInvalid { key, usage });
    }
    if !supported_algorithms(spec, usage).contains(&algorithm) {
        return Err(Refusal::AlgorithmInvalid { key, spec });
    }
    match state {
        KeyState::Enabled => Ok(()),
        KeyState::Disabled => Err(Refusal::KeyDisabled { key }),
        _ => Err(Refusal::KeyStateInvalid { key, state }),
    }
}

#[test]
fn each_cell_has_its_answer_and_its_record() {
    let mut scene = Scene::new();
    let all = all_algorithms();
    let mut cells = 0;
    for (spec, usage) in kinds() {
        let key = scene.create(spec, usage);
        let made: Vec<_> = all
            .iter()
            .map(|one| match supported_algorithms(spec, usage).contains(one) {
                true => made(&mut scene, key, *one),
                false => unseen(key),
            })
            .collect();
        for state in KeyState::ALL {
            scene.put_into(key, state);
            for operation in operations() {
                for (algorithm, made) in all.iter().zip(&made) {
                    // No role allows certificates of SSH.
                    if !operation_supports_algorithm(operation, *algorithm)
                        || *algorithm == KeyAlgorithm::SshCertificate
                    {
                        continue;
                    }
                    let cell = format!("{spec:?} {usage:?} {state:?} {operation} {algorithm:?}");
                    for dry_run in [false, true] {
                        let expected = expected(key, (spec, usage), state, *algorithm);
                        let expected = match expected {
                            Ok(()) if dry_run => Err(Refusal::DryRun),
                            expected => expected,
                        };
                        let outcome = match &expected {
                            Ok(()) => LeafOutcome::Success,
                            Err(refusal) => LeafOutcome::Refused(refusal.reason()),
                        };
                        let cell_of = Cell { scene: &scene, operation, key, made, dry_run };
                        let answer = cell_of.answer(*algorithm);
                        assert_eq!(answer, (expected, outcome), "{cell}, dry run {dry_run}");
                        cells += 1;
                    }
                }
            }
        }
    }
    assert!(cells > 10_000, "only {cells} cells");
}
