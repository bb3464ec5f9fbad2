//! Key material that was created and wrapped by OpenSSL alone, with the exact commands of
//! `docs/applications/importing-keys.md`, is imported, used, lost and restored.

use std::{collections::BTreeMap, fs, path::Path, process::Command, time::Duration};

use data_encoding::BASE64_MIME;
use strongroom_crypto::{KeyMaterial, KeySpec, MacAlgorithm, WrappingAlgorithm, generate_mac};
use strongroom_testkit::{
    Caller, Cluster, ExplainFailure as _, SkewedClock, StatusExt as _, skip, wait,
};
use strongroom_wire::v1::{
    CreateKeyRequest, DeleteImportedKeyMaterialRequest, ExpirationModel, GenerateMacRequest,
    GetParametersForImportRequest, GetParametersForImportResponse, GetPublicKeyRequest,
    ImportKeyMaterialRequest, ImportKeyMaterialResponse, KeyState,
};
use tonic::Status;

const PATIENCE: Duration = Duration::from_mins(1);
const DAY_SECONDS: i64 = 86_400;
const WRAPPING: [KeySpec; 3] = [KeySpec::Rsa2048, KeySpec::Rsa3072, KeySpec::Rsa4096];

/// The shell blocks in `docs/applications/importing-keys.md`, by the names in the first line of each.
fn documented() -> BTreeMap<String, String> {
    let page =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../docs/applications/importing-keys.md");
    let page = fs::read_to_string(page).unwrap();
    let mut blocks = BTreeMap::new();
    for block in page.split("```sh\n").skip(1) {
        let block = block.split("```").next().unwrap();
        let names = block.lines().next().and_then(|line| line.strip_prefix("# ")).unwrap();
        for name in names.split(", ") {
            assert!(blocks.insert(name.to_owned(), block.to_owned()).is_none(), "{name} twice");
        }
    }
    blocks
}

/// A folder in which a user follows the page.
struct Desk {
    folder: tempfile::TempDir,
    blocks: BTreeMap<String, String>,
}

impl Desk {
    fn new() -> Self {
        Self { folder: tempfile::tempdir().unwrap(), blocks: documented() }
    }

    fn follow(&self, name: &str) {
        let block = self.blocks.get(name).unwrap_or_else(|| panic!("nothing is said of {name}"));
        let mut shell = Command::new("sh");
        // A block serves several specs or algorithms, and reads which one is meant.
        shell.env("SPEC", name).env("ALGORITHM", name);
        let output = shell.args(["-e", "-c", block]).current_dir(self.folder.path()).output();
        let output = output.unwrap();
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{name}: {errors}");
    }

    fn read(&self, file: &str) -> Vec<u8> {
        fs::read(self.folder.path().join(file)).unwrap()
    }

    /// Writes the wrapping key there as `key import-parameters` does, and wraps.
    fn wrap(&self, parameters: &GetParametersForImportResponse, by: WrappingAlgorithm) -> Vec<u8> {
        let lines = BASE64_MIME.encode(&parameters.public_key).replace('\r', "");
        let pem = format!("-----BEGIN PUBLIC KEY-----\n{lines}-----END PUBLIC KEY-----\n");
        fs::write(self.folder.path().join("wrapping-key.pem"), pem).unwrap();
        self.follow(by.name());
        self.read("wrapped.bin")
    }
}

async fn external(administrator: &Caller, spec: KeySpec) -> String {
    let usage = match spec {
        KeySpec::SymmetricDefault => 1,
        spec if spec.is_asymmetric() => 2,
        _ => 3,
    };
    let request = CreateKeyRequest {
        key_spec: i32::try_from(spec.number()).unwrap(),
        key_usage: usage,
        origin: "EXTERNAL".to_owned(),
        ..CreateKeyRequest::default()
    };
    let made = administrator.keys().create_key(request).await.explain("CreateKey").unwrap();
    let made = made.into_inner().key_metadata.unwrap();
    assert_eq!(made.key_state(), KeyState::PendingImport);
    made.key_id
}

async fn parameters(
    administrator: &Caller,
    key_id: &str,
    algorithm: WrappingAlgorithm,
    wrapping_key: KeySpec,
) -> Result<GetParametersForImportResponse, Status> {
    let request = GetParametersForImportRequest {
        key_id: key_id.to_owned(),
        wrapping_algorithm: i32::try_from(algorithm.number()).unwrap(),
        wrapping_key_spec: i32::try_from(wrapping_key.number()).unwrap(),
    };
    let patient = administrator.clone().with_deadline(PATIENCE);
    patient.keys().get_parameters_for_import(request).await.map(tonic::Response::into_inner)
}

async fn import(
    administrator: &Caller,
    key_id: &str,
    token: &[u8],
    wrapped: Vec<u8>,
    valid_to_ms: u64,
) -> Result<ImportKeyMaterialResponse, Status> {
    let model = match valid_to_ms {
        0 => ExpirationModel::KeyMaterialDoesNotExpire,
        _ => ExpirationModel::KeyMaterialExpires,
    };
    let request = ImportKeyMaterialRequest {
        key_id: key_id.to_owned(),
        import_token: token.to_vec(),
        encrypted_key_material: wrapped,
        valid_to_ms,
        expiration_model: model.into(),
        ..ImportKeyMaterialRequest::default()
    };
    administrator.keys().import_key_material(request).await.map(tonic::Response::into_inner)
}

/// The cluster works with the very material that OpenSSL made.
async fn assert_used(administrator: &Caller, user: &Caller, key_id: &str, made: &KeyMaterial) {
    let spec = made.spec();
    if spec == KeySpec::SymmetricDefault {
        let blob = user.encrypt(key_id, b"of the customer", &[]).await.unwrap();
        assert_eq!(user.decrypt(&blob, &[]).await.unwrap(), b"of the customer");
    } else if spec.is_asymmetric() {
        let request = GetPublicKeyRequest { key_id: key_id.to_owned() };
        let public = administrator.keys().get_public_key(request).await.unwrap().into_inner();
        assert_eq!(Some(&public.public_key[..]), made.public_key(), "{spec:?}");
    } else {
        let algorithm = MacAlgorithm::ALL.iter().copied();
        let algorithm = { algorithm }.find(|one| generate_mac(made, *one, b"m").is_ok()).unwrap();
        let request = GenerateMacRequest {
            key_id: key_id.to_owned(),
            message: b"m".to_vec(),
            mac_algorithm: i32::try_from(algorithm.number()).unwrap(),
            ..GenerateMacRequest::default()
        };
        let mac = user.crypto().generate_mac(request).await.unwrap().into_inner().mac;
        assert_eq!(mac, generate_mac(made, algorithm, b"m").unwrap().expose(), "{spec:?}");
    }
}

mod extended {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn material_that_ended_or_was_deleted_is_restored_by_the_same_only() {
        let folder = tempfile::tempdir().unwrap();
        let mut builder = Cluster::builder("import-ends");
        let mut clocks = Vec::new();
        for node in 1..=3 {
            let clock = SkewedClock::create(folder.path().join(format!("clock-{node}"))).unwrap();
            let Some(clock) = clock else {
                skip("libfaketime is not installed");
                return;
            };
            for (name, value) in clock.environment() {
                builder = builder.environment(node, name, value);
            }
            clocks.push(clock);
        }
        let cluster = builder.serving().await.unwrap();
        let tenant = cluster.tenant().await.unwrap();
        let administrator = cluster.administrator(cluster.node(1));
        let user = cluster.node(2).caller().with_token(&tenant.user);
        let desk = Desk::new();
        let by = WrappingAlgorithm::RsaesOaepSha256;
        desk.follow("SYMMETRIC_DEFAULT");
        let key_id = external(&administrator, KeySpec::SymmetricDefault).await;
        let get = || parameters(&administrator, &key_id, by, KeySpec::Rsa2048);
        let [first, unused] = [get().await.unwrap(), get().await.unwrap()];
        // Half an hour more than a day from now: the unused wrapping key expires before that.
        let end = first.parameters_valid_to_ms + 30 * 60 * 1000;
        import(&administrator, &key_id, &first.import_token, desk.wrap(&first, by), end)
            .await
            .unwrap();
        let blob = user.encrypt(&key_id, b"old", &[]).await.unwrap();

        // One clock alone makes nothing expire, and does not advance cluster time.
        clocks[0].set(2 * DAY_SECONDS).unwrap();
        tokio::time::sleep(Duration::from_secs(5)).await;
        assert_eq!(user.decrypt(&blob, &[]).await.unwrap(), b"old");
        clocks.iter().for_each(|clock| clock.set(2 * DAY_SECONDS).unwrap());
        cluster.accept_time().await.unwrap();
        wait::until("the material ends", PATIENCE, || async {
            let state = administrator.key_state(&key_id).await?;
            anyhow::ensure!(state == KeyState::PendingImport, "{state:?}");
            Ok(())
        })
        .await
        .unwrap();
        let refusal = user.decrypt(&blob, &[]).await.unwrap_err();
        assert_eq!(refusal.reason(), "KEY_STATE_INVALID", "{refusal:?}");
        let late = import(&administrator, &key_id, &unused.import_token, vec![1; 256], 0).await;
        assert_eq!(late.unwrap_err().reason(), "EXPIRED_IMPORT_TOKEN");

        let restore = async |what: &str| {
            let other = Desk::new();
            other.follow("SYMMETRIC_DEFAULT");
            let asked = get().await.unwrap();
            let token = &asked.import_token;
            let wrong = import(&administrator, &key_id, token, other.wrap(&asked, by), 0).await;
            assert_eq!(wrong.unwrap_err().reason(), "INCORRECT_KEY_MATERIAL", "{what}");
            let mut tampered = desk.wrap(&asked, by);
            tampered[100] ^= 1;
            let tampered = import(&administrator, &key_id, token, tampered, 0).await;
            assert_eq!(tampered.unwrap_err().reason(), "INVALID_CIPHERTEXT", "{what}");
            let mut forged = token.clone();
            *forged.last_mut().unwrap() ^= 1;
            let forged = import(&administrator, &key_id, &forged, desk.wrap(&asked, by), 0).await;
            assert_eq!(forged.unwrap_err().reason(), "INVALID_IMPORT_TOKEN", "{what}");
            let short = Desk::new();
            short.follow("HMAC_224");
            let short = import(&administrator, &key_id, token, short.wrap(&asked, by), 0).await;
            assert_eq!(short.unwrap_err().reason(), "INCORRECT_KEY_MATERIAL", "{what}");
            import(&administrator, &key_id, token, desk.wrap(&asked, by), 0).await.unwrap();
            assert_eq!(user.decrypt(&blob, &[]).await.explain(what).unwrap(), b"old");
        };
        restore("after its end").await;
        let key_material_id = String::new();
        let request = DeleteImportedKeyMaterialRequest { key_id: key_id.clone(), key_material_id };
        administrator.keys().delete_imported_key_material(request).await.unwrap();
        assert_eq!(user.decrypt(&blob, &[]).await.unwrap_err().reason(), "KEY_STATE_INVALID");
        restore("after its deletion").await;
        cluster.finish().await.unwrap();
    }
}

mod long_command_line {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn every_kind_of_material_comes_in_by_the_documented_lines_of_openssl() {
        let cluster = Cluster::builder("imports").serving().await.unwrap();
        let tenant = cluster.tenant().await.unwrap();
        let administrators = cluster.callers(&tenant.administrator);
        let user = cluster.node(3).caller().with_token(&tenant.user);
        let (mut imports, mut refused) = (0, 0);
        for &spec in KeySpec::ALL.iter().filter(|spec| spec.is_importable()) {
            let desk = Desk::new();
            desk.follow(spec.name());
            let material = desk.read("material.bin");
            desk.follow(spec.name());
            assert_eq!(desk.read("material.bin"), material, "{spec:?}");
            let made = KeyMaterial::import(spec, &material).unwrap();
            let key_id = external(&administrators[0], spec).await;
            for &algorithm in WrappingAlgorithm::ALL {
                // Each comes under a wrapping key of a different length, created on a different node.
                let wrapping_key = WRAPPING[imports % WRAPPING.len()];
                let [here, there] = [0, 1].map(|node| &administrators[(imports + node) % 3]);
                let asked = parameters(here, &key_id, algorithm, wrapping_key).await;
                let Ok(asked) = asked else {
                    assert!(
                        !algorithm.can_wrap(spec, wrapping_key),
                        "{spec:?} {}",
                        algorithm.name()
                    );
                    refused += 1;
                    imports += 1;
                    continue;
                };
                let wrapped = desk.wrap(&asked, algorithm);
                let what = format!("{} by {}", spec.name(), algorithm.name());
                let done = import(there, &key_id, &asked.import_token, wrapped.clone(), 0).await;
                assert_eq!(done.explain(&what).unwrap().key_material_id, made.id().to_string());
                let again = import(here, &key_id, &asked.import_token, wrapped, 0).await;
                assert_eq!(again.unwrap_err().reason(), "INVALID_IMPORT_TOKEN", "{what}");
                imports += 1;
            }
            assert_used(&administrators[1], &user, &key_id, &made).await;
        }
        println!("{} imports, {refused} that no wrapping key takes", imports - refused);
        // RSA under RSA, and a key of P-521 under one of 2,048 bits.
        assert_eq!((imports, refused), (13 * 4, 7));
        cluster.finish().await.unwrap();
    }
}
