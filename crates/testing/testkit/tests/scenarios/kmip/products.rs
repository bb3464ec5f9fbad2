//! The requests of products that can't be installed for a test, written down from their source.

use strongroom_testkit::kmip::TtlvItem;

use super::*;

const RAW: u32 = 1;
const OPAQUE: u32 = 2;
const SYMMETRIC_KEY: u32 = 2;
const AES: u32 = 3;
/// Values of the Cryptographic Usage Mask.
const EXPORT: i32 = 0x40;
const ENCRYPT_AND_DECRYPT: i32 = 0x0c;

/// Sends one operation in KMIP 1.`minor`, with the optional fields that these products set.
async fn send(
    client: &KmipTestClient,
    minor: usize,
    operation: u32,
    payload: Vec<TtlvItem>,
) -> Result<TtlvValue, KmipCallFailure> {
    let header =
        [version(minor), TtlvTag::MAXIMUM_RESPONSE_SIZE.count(8192), TtlvTag::BATCH_COUNT.count(1)];
    let item = [
        TtlvTag::OPERATION.choice(operation),
        TtlvTag::UNIQUE_BATCH_ITEM_ID.bytes(&[1; 16]),
        TtlvTag::REQUEST_PAYLOAD.structure(payload),
    ];
    let message = [TtlvTag::REQUEST_HEADER.structure(header), TtlvTag::BATCH_ITEM.structure(item)];
    client.send(&TtlvTag::REQUEST_MESSAGE.structure(message).encode()).await?.remove(0)
}

fn version(minor: usize) -> TtlvItem {
    TtlvTag::PROTOCOL_VERSION.structure([
        TtlvTag::PROTOCOL_VERSION_MAJOR.count(1),
        TtlvTag::PROTOCOL_VERSION_MINOR.count(minor),
    ])
}

fn named(name: &str, value: TtlvValue) -> TtlvItem {
    attribute(KmipAttribute::new(name, value))
}

fn usage(mask: i32) -> TtlvItem {
    named("Cryptographic Usage Mask", TtlvValue::Integer(mask))
}

fn id_of(payload: &TtlvValue) -> TtlvItem {
    TtlvTag::UNIQUE_IDENTIFIER.text(&text_field(payload, TtlvTag::UNIQUE_IDENTIFIER))
}

/// The payload of `Register` for a key that is declared as AES with 256 bits.
fn registration(attributes: Vec<TtlvItem>, format: Vec<TtlvItem>, key: &[u8]) -> Vec<TtlvItem> {
    let block = format.into_iter().chain([
        TtlvTag::KEY_VALUE.structure([TtlvTag::KEY_MATERIAL.bytes(key)]),
        TtlvTag::CRYPTOGRAPHIC_ALGORITHM.choice(AES),
        TtlvTag::CRYPTOGRAPHIC_LENGTH.count(256),
    ]);
    vec![
        TtlvTag::OBJECT_TYPE.choice(SYMMETRIC_KEY),
        TtlvTag::TEMPLATE_ATTRIBUTE.structure(attributes),
        TtlvTag::SYMMETRIC_KEY.structure([TtlvTag::KEY_BLOCK.structure(block)]),
    ]
}

/// The payload with which ceph-csi encrypts and decrypts the passphrase of a volume.
fn padded_cbc(id: &TtlvItem, data: TtlvValue) -> Vec<TtlvItem> {
    let parameters = [
        TtlvTag::BLOCK_CIPHER_MODE.choice(1),
        TtlvTag::PADDING_METHOD.choice(3),
        TtlvTag::CRYPTOGRAPHIC_ALGORITHM.choice(AES),
    ];
    vec![
        id.clone(),
        TtlvTag::CRYPTOGRAPHIC_PARAMETERS.structure(parameters),
        TtlvTag::DATA.with(data),
        TtlvTag::IV_COUNTER_NONCE.bytes(&[9; 16]),
    ]
}

#[tokio::test(flavor = "multi_thread")]
async fn rook_noobaa_and_ceph_csi_get_their_keys_back() {
    let cluster = Cluster::builder("kmip-rook").nodes(1).kmip().serving().await.unwrap();
    let client = KmipTestClient::create(&cluster, "rook").await.unwrap();
    let call = async |operation, payload| send(&client, 4, operation, payload).await;
    let format = |code| vec![TtlvTag::KEY_FORMAT_TYPE.choice(code)];
    // Each of them requires exactly this answer on every connection.
    let versions = call(code::DISCOVER_VERSIONS, vec![version(4)]).await.unwrap();
    assert!(versions == TtlvValue::Structure(vec![version(4)]));

    // Rook stores a disk's passphrase, and NooBaa its root key.
    for (code, key) in [(OPAQUE, &[1; 128][..]), (RAW, &[2; 32])] {
        let stored = call(code::REGISTER, registration(vec![usage(EXPORT)], format(code), key));
        let id = id_of(&stored.await.unwrap());
        let fetched = call(code::GET, vec![id.clone()]).await.unwrap();
        let block =
            fetched.field(TtlvTag::SYMMETRIC_KEY).unwrap().field(TtlvTag::KEY_BLOCK).unwrap();
        assert_eq!(key_material(&fetched), key);
        assert!(block.field(TtlvTag::KEY_FORMAT_TYPE) == Some(&TtlvValue::Enumeration(code)));
        assert!(block.field(TtlvTag::CRYPTOGRAPHIC_LENGTH) == Some(&TtlvValue::Integer(256)));
        assert!(id_of(&call(code::DESTROY, vec![id.clone()]).await.unwrap()) == id);
    }

    // ceph-csi encrypts with an existing key. One with a wrong length must never serve for that,
    // even if AES could use its bytes.
    let passphrase = TtlvTag::DATA.bytes(b"a passphrase").value;
    for key in [&[3; 32][..], &[3; 16], &[3; 128]] {
        let stored = call(code::REGISTER, registration(Vec::new(), format(OPAQUE), key));
        let id = id_of(&stored.await.unwrap());
        call(code::ACTIVATE, vec![id.clone()]).await.unwrap();
        let encrypted = call(code::ENCRYPT, padded_cbc(&id, passphrase.clone())).await;
        if key.len() == 32 {
            let data = encrypted.unwrap().field(TtlvTag::DATA).unwrap().clone();
            let decrypted = call(code::DECRYPT, padded_cbc(&id, data)).await.unwrap();
            assert!(decrypted.field(TtlvTag::DATA) == Some(&passphrase));
            continue;
        }
        let block = TtlvTag::DATA.bytes(&[0; 16]).value;
        for result in [encrypted, call(code::DECRYPT, padded_cbc(&id, block)).await] {
            refused(result, PERMISSION_DENIED, "its declared length");
        }
        let raw = call(code::REGISTER, registration(Vec::new(), format(RAW), key)).await;
        refused(raw, 7, "another length");
    }
    cluster.finish().await.unwrap();
}

/// Percona's servers and `pg_tde` share one library, which reads in KMIP 1.0.
#[tokio::test(flavor = "multi_thread")]
async fn perconas_servers_and_pg_tde_find_their_keys() {
    let cluster = Cluster::builder("kmip-percona").nodes(1).kmip().serving().await.unwrap();
    let client = KmipTestClient::create(&cluster, "db").await.unwrap();
    let call = async |operation, payload| send(&client, 0, operation, payload).await.unwrap();
    let algorithm = named("Cryptographic Algorithm", TtlvValue::Enumeration(AES));
    let length = named("Cryptographic Length", TtlvValue::Integer(256));
    let common = [algorithm.clone(), length, usage(ENCRYPT_AND_DECRYPT)];
    let raw = TtlvTag::KEY_FORMAT_TYPE.choice(RAW);

    // pg_tde finds a key by its name, and MySQL by its group. They register in KMIP 1.4.
    let name = |name| attribute(KmipAttribute::name_attribute(name));
    let group = named("Object Group", TtlvValue::Text("mysql".to_owned()));
    for (byte, labels) in [(1, vec![name("pg_tde")]), (2, vec![name("INNODBKey-1"), group])] {
        let format = vec![raw.clone(), TtlvTag::KEY_COMPRESSION_TYPE.choice(1)];
        let payload = registration([&common[..], &labels].concat(), format, &[byte; 32]);
        let id = id_of(&send(&client, 4, code::REGISTER, payload).await.unwrap());
        let kind = named("Object Type", TtlvValue::Enumeration(SYMMETRIC_KEY));
        let filter = vec![
            algorithm.clone(),
            kind,
            usage(ENCRYPT_AND_DECRYPT),
            labels.last().unwrap().clone(),
        ];
        assert!(id_of(&call(code::LOCATE, filter).await) == id);
        assert_eq!(key_material(&call(code::GET, vec![id]).await), [byte; 32]);
    }

    // MongoDB keeps the id, and stops unless its key stays active.
    let id = id_of(&call(code::REGISTER, registration(common.into(), vec![raw], &[3; 32])).await);
    assert!(id_of(&call(code::ACTIVATE, vec![id.clone()]).await) == id);
    assert_eq!(key_material(&call(code::GET, vec![id.clone()]).await), [3; 32]);
    let state = call(code::GET_ATTRIBUTES, vec![id, TtlvTag::ATTRIBUTE_NAME.text("State")]).await;
    let state = state.field(TtlvTag::ATTRIBUTE).unwrap().field(TtlvTag::ATTRIBUTE_VALUE);
    assert!(state == Some(&TtlvValue::Enumeration(2)));
    cluster.finish().await.unwrap();
}
