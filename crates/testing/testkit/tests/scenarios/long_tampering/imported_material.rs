//! Imported key material is in no file, log or core file of a node, and disappears from the memory
//! of running nodes when it is deleted.

mod parsed_keys;

use std::{sync::Arc, time::Duration};

use strongroom_client::Material;
use strongroom_crypto::{Entropy, KeyMaterial, KeySpec};
use strongroom_state::StateTable;
use strongroom_testkit::{
    Caller, Cluster, ExplainFailure as _, Node,
    scan::{Canary, CanaryScanner},
    skip, wait,
};
use strongroom_wire::v1::{
    self, CreateKeyRequest, DeleteImportedKeyMaterialRequest, EraseDeletedRequest, ExpirationModel,
    GenerateMacRequest, GetParametersForImportRequest, GetParametersForImportResponse,
    ImportKeyMaterialRequest, SignRequest,
};

use crate::canaries::places;
use crate::disk::Disk;

const PATIENCE: Duration = Duration::from_mins(3);
/// Tables of key materials and of wrapping keys (crate `model`).
const SECRET_TABLES: [u8; 2] = [2, 22];
/// Each with its usage.
const SPECS: [(KeySpec, v1::KeyUsage); 4] = [
    (KeySpec::SymmetricDefault, v1::KeyUsage::EncryptDecrypt),
    (KeySpec::Hmac512, v1::KeyUsage::GenerateVerifyMac),
    (KeySpec::EccNistP384, v1::KeyUsage::SignVerify),
    (KeySpec::Rsa2048, v1::KeyUsage::SignVerify),
];

struct Random;

impl Entropy for Random {
    fn fill(&mut self, bytes: &mut [u8]) {
        bytes.fill_with(rand::random);
    }
}

/// The bytes that distinguish this material from all others: for a private key, the part without
/// the common frame.
fn secret_part(material: &KeyMaterial) -> &[u8] {
    let bytes = material.expose();
    match material.spec() {
        // PKCS #8: version and algorithm, then version and scalar.
        KeySpec::EccNistP256 | KeySpec::EccNistP384 => {
            let length_at = bytes.windows(4).position(|part| part == [2, 1, 1, 4]).unwrap() + 4;
            &bytes[length_at + 1..][..bytes[length_at].into()]
        }
        // Within the private exponent.
        KeySpec::Rsa2048 => &bytes[350..414],
        _ => bytes,
    }
}

fn canary(material: &KeyMaterial) -> Canary {
    Canary::new(material.spec().name(), secret_part(material))
}

async fn parameters(
    administrator: &Caller,
    key_id: &str,
    algorithm: v1::WrappingAlgorithm,
) -> GetParametersForImportResponse {
    let request = GetParametersForImportRequest {
        key_id: key_id.to_owned(),
        wrapping_algorithm: algorithm.into(),
        wrapping_key_spec: v1::KeySpec::Rsa2048.into(),
    };
    let asked = administrator.keys().get_parameters_for_import(request).await;
    asked.explain("GetParametersForImport").unwrap().into_inner()
}

async fn send(
    administrator: &Caller,
    key_id: &str,
    local: &Material,
    asked: GetParametersForImportResponse,
) {
    let request = ImportKeyMaterialRequest {
        key_id: key_id.to_owned(),
        import_token: asked.import_token,
        encrypted_key_material: local.wrap(&asked.public_key, local.algorithm()).unwrap(),
        expiration_model: ExpirationModel::KeyMaterialDoesNotExpire.into(),
        ..ImportKeyMaterialRequest::default()
    };
    administrator.keys().import_key_material(request).await.explain("ImportKeyMaterial").unwrap();
}

fn local(material: &KeyMaterial) -> Material {
    Material::read(spec_of(material), material.expose()).unwrap()
}

fn spec_of(material: &KeyMaterial) -> v1::KeySpec {
    v1::KeySpec::from_str_name(&format!("KEY_SPEC_{}", material.spec().name())).unwrap()
}

/// Creates a key for this material, and imports the material.
async fn import(administrator: &Caller, material: &KeyMaterial, usage: v1::KeyUsage) -> String {
    let request = CreateKeyRequest {
        key_spec: spec_of(material).into(),
        key_usage: usage.into(),
        origin: "EXTERNAL".to_owned(),
        ..CreateKeyRequest::default()
    };
    let made = administrator.keys().create_key(request).await.explain("CreateKey").unwrap();
    let key_id = made.into_inner().key_metadata.unwrap().key_id;
    let local = local(material);
    let asked = parameters(administrator, &key_id, local.algorithm()).await;
    send(administrator, &key_id, &local, asked).await;
    key_id
}

async fn make_use(user: &Caller, key_id: &str, spec: KeySpec) {
    let (key_id, message) = (key_id.to_owned(), b"message".to_vec());
    match spec {
        KeySpec::SymmetricDefault => drop(user.encrypt(&key_id, &message, &[]).await.unwrap()),
        KeySpec::Hmac512 => {
            let mac_algorithm = v1::MacAlgorithm::HmacSha512.into();
            let request = GenerateMacRequest { key_id, message, mac_algorithm, dry_run: false };
            user.crypto().generate_mac(request).await.explain("GenerateMac").unwrap();
        }
        _ => {
            let signing_algorithm = match spec {
                KeySpec::Rsa2048 => v1::SigningAlgorithm::RsassaPssSha256,
                KeySpec::EccNistP256 => v1::SigningAlgorithm::EcdsaSha256,
                _ => v1::SigningAlgorithm::EcdsaSha384,
            };
            let request = SignRequest {
                key_id,
                message,
                signing_algorithm: signing_algorithm.into(),
                ..SignRequest::default()
            };
            user.crypto().sign(request).await.explain("Sign").unwrap();
        }
    }
}

/// The sealed rows of all materials and wrapping keys, as stored on a node's disk.
async fn sealed_rows(cluster: &Cluster, node: &Arc<Node>) -> Vec<Canary> {
    cluster.wait_caught_up().await.unwrap();
    node.stop(PATIENCE).await.unwrap();
    let disk = Disk::open(node, cluster.pki()).unwrap();
    let rows = disk.entries(StateTable::Rows).unwrap();
    let secret = rows.iter().filter(|(key, _)| SECRET_TABLES.contains(&key[0]));
    // The bytes before the seal are the row's revision.
    let sealed = secret.map(|(_, value)| Canary::new("a sealed row", &value[8..])).collect();
    drop(disk);
    node.start().await.unwrap();
    node.unseal(cluster.init_secrets().threshold_shares()).await.unwrap();
    sealed
}

#[tokio::test(flavor = "multi_thread")]
async fn imported_material_is_in_no_file_and_leaves_memory_when_it_is_deleted() {
    let cluster = Cluster::builder("imported-material")
        .snapshot_every(50, 20)
        .set("log", "level", "debug")
        .serving()
        .await
        .unwrap();
    let tenant = cluster.tenant().await.unwrap();
    let materials = SPECS.map(|(spec, _)| KeyMaterial::generate(spec, &mut Random));
    let plain = CanaryScanner::new(&materials.iter().map(canary).collect::<Vec<_>>());
    let administrator = cluster.administrator(cluster.node(1)).with_deadline(PATIENCE);
    let mut keys = Vec::new();
    for (material, (spec, usage)) in materials.iter().zip(SPECS) {
        let key_id = import(&administrator, material, usage).await;
        for node in cluster.nodes() {
            make_use(&node.caller().with_token(&tenant.user), &key_id, spec).await;
        }
        keys.push(key_id);
    }
    // A wrapping key is a secret, too: this one is used below.
    let again = local(&materials[0]);
    let asked = parameters(&administrator, &keys[0], again.algorithm()).await;

    let image = cluster.folder().join("memory");
    let in_memory = |node: &Node| {
        places::memory_image(node.pid().unwrap(), &image)?;
        let found = plain.file(&image)?;
        std::fs::remove_file(&image)?;
        Ok::<_, anyhow::Error>(found)
    };
    let readable = match in_memory(cluster.node(1)) {
        Ok(found) => {
            // Material in use is found: this proves that the search works.
            let seen = |spec: KeySpec| found.iter().any(|one| one.canary == spec.name());
            assert!(SPECS.iter().all(|(spec, _)| seen(*spec)), "the scan is blind: {found:?}");
            true
        }
        Err(error) => {
            skip(format_args!("the memory of a process can't be read here: {error:#}"));
            false
        }
    };
    // A node that is aborted while the material is in use.
    let cores = places::core_files(&cluster, 3).await;
    for core in cores {
        assert!(plain.file(&core).unwrap().is_empty(), "in {}", core.display());
    }
    cluster.node(3).start().await.unwrap();
    cluster.node(3).unseal(cluster.init_secrets().threshold_shares()).await.unwrap();
    let sealed = sealed_rows(&cluster, cluster.node(3)).await;
    assert_eq!(sealed.len(), 1 + SPECS.len() + 1, "the tenant's, the imported, a wrapping key");
    // Before anything is deleted: a node erases by itself, at a time of its choice.
    holds_rows(cluster.node(1), &sealed, sealed.len()).await;
    send(&administrator, &keys[0], &again, asked).await;
    for key_id in &keys {
        let key_material_id = String::new();
        let request = DeleteImportedKeyMaterialRequest { key_id: key_id.clone(), key_material_id };
        administrator.keys().delete_imported_key_material(request).await.unwrap();
    }
    cluster.wait_caught_up().await.unwrap();
    for node in cluster.nodes().iter().filter(|_| readable) {
        let found = in_memory(node).unwrap();
        assert!(found.is_empty(), "node {} remembers: {found:?}", node.id);
    }
    for node in cluster.nodes() {
        let (found, files) = plain.folder(node.folder()).unwrap();
        assert!(found.is_empty() && files > 10, "node {}: {found:?}", node.id);
    }
    erased(&cluster, &sealed).await;
    cluster.finish().await.unwrap();
}

/// Deleted sealed rows disappear from every file; the row that is in use proves that the search
/// works.
async fn erased(cluster: &Cluster, sealed: &[Canary]) {
    for node in cluster.nodes() {
        let administrator = cluster.administrator(node).with_deadline(PATIENCE);
        let erased = administrator.cluster().erase_deleted(EraseDeletedRequest {}).await;
        erased.explain("EraseDeleted").unwrap();
    }
    for node in cluster.nodes() {
        // The tenant's own key stays.
        holds_rows(node, sealed, 1).await;
    }
}

/// Waits until exactly `expected` of the rows are in the node's files.
async fn holds_rows(node: &Node, sealed: &[Canary], expected: usize) {
    wait::until("the files have the expected rows", PATIENCE, || async {
        let mut found = 0;
        for one in sealed {
            let scanner = CanaryScanner::new(std::slice::from_ref(one));
            found += usize::from(!scanner.folder(node.data_dir())?.0.is_empty());
        }
        anyhow::ensure!(found == expected, "node {}: {found} instead of {expected}", node.id);
        Ok(())
    })
    .await
    .unwrap();
}
