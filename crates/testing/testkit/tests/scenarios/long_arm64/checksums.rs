//! Checksums and ciphers have code for each kind of processor. All of it gives the results of this machine.

use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, SHA256, digest};
use data_encoding::BASE64;
use strongroom_testkit::{
    AwsClient, Cluster, GatewayProcess, Sse, create_access_key, server_binary,
};

use super::emulator::{Emulator, Processor, Trace};

#[tokio::test(flavor = "multi_thread")]
async fn optional_instructions_are_used_where_the_processor_has_them() {
    let Some(emulator) = Emulator::new(Processor::CortexA53, 4, Trace::Instructions) else {
        return;
    };
    exchange_data(&emulator).await;
    let Some(used) = emulator.optional_instructions() else { return };
    for (kind, function) in [
        // RocksDB.
        ("crc32", "crc32c_arm64"),
        ("pmull", "crc32c_arm64"),
        // The Raft log and S3.
        ("crc32", "crc_fast"),
        ("pmull", "crc_fast"),
        // Rows, ciphertexts and the audit log.
        ("aes", "aarch64_aes"),
        ("pmull", "polyval"),
        ("sha256", "aarch64_sha2"),
        // TLS and objects.
        ("aes", "aws_lc"),
        ("pmull", "aws_lc"),
        ("sha1", "aws_lc"),
        ("sha256", "aws_lc"),
    ] {
        let is_used = used.iter().any(|it| it.0 == kind && owner(&it.1).contains(function));
        assert!(is_used, "no {kind} in {function}: {used:#?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_optional_instruction_is_needed() {
    let Some(emulator) = Emulator::new(Processor::WithoutExtensions, 4, Trace::Instructions) else {
        return;
    };
    exchange_data(&emulator).await;
    let Some(used) = emulator.optional_instructions() else { return };
    assert_eq!(used, [].into());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recent_processor_gives_the_same_results() {
    let Some(emulator) = Emulator::new(Processor::Recent, 4, Trace::Nothing) else { return };
    exchange_data(&emulator).await;
}

/// Returns the name under which a function's instructions count. In unoptimised code, the intrinsic
/// for `pmull` can be a function of its own. Its only unoptimised caller is `crc_fast`.
fn owner(symbol: &str) -> &str {
    if symbol.contains("vmull_p64") { "crc_fast" } else { symbol }
}

async fn exchange_data(emulator: &Emulator) {
    let cluster = emulator
        .cluster()
        .program_on(1, server_binary().unwrap())
        .nodes(1)
        .serving()
        .await
        .unwrap();
    exchange_data_directory(emulator, &cluster).await;
    exchange_objects(emulator, &cluster).await;
    cluster.finish().await.unwrap();
}

/// Each program is killed, so the next one finds the new key only in the database's log, with its CRC32C.
async fn exchange_data_directory(emulator: &Emulator, cluster: &Cluster) {
    let (node, tenant) = (cluster.node(1), cluster.tenant().await.unwrap());
    let caller = |token: &str| node.caller().with_token(token);
    for next in [emulator.server(), server_binary().unwrap()] {
        // RocksDB has other code for records of 1 KiB and more.
        let key = caller(&tenant.administrator).create_key(&"a".repeat(3000)).await.unwrap();
        let blob = caller(&tenant.user).encrypt(&key, &[7; 4001], &[]).await.unwrap();
        node.use_program(next);
        cluster.restart_and_unseal(node).await.unwrap();
        assert_eq!(caller(&tenant.user).decrypt(&blob, &[]).await.unwrap(), [7; 4001]);
    }
}

async fn exchange_objects(emulator: &Emulator, cluster: &Cluster) {
    let token = GatewayProcess::create_token(cluster).await.unwrap();
    let gateway = GatewayProcess::start(cluster, 1, &token, "").await.unwrap();
    let administrator = cluster.administrator(cluster.node(1));
    let key = create_access_key(&administrator, "owner", GatewayProcess::ALL_RIGHTS).await.unwrap();
    // Each process needs new connections.
    let client = || gateway.client(key.clone()).unwrap();
    let content: Vec<u8> = (0..251).cycle().take(100_003).collect();
    client().s3("PUT", "/data", &[], "").await.unwrap();
    put_with_each_checksum(&client(), "/data/native", &content).await;
    gateway.kill();

    gateway.restart_as(&emulator.server()).await.unwrap();
    assert!(client().download("/data/native", Sse::Default).await.unwrap() == content);
    put_with_each_checksum(&client(), "/data/emulated", &content[..100]).await;
    put_with_each_checksum(&client(), "/data/emulated", &content).await;
    gateway.kill();

    gateway.restart().await.unwrap();
    assert!(client().download("/data/emulated", Sse::Default).await.unwrap() == content);
}

async fn put_with_each_checksum(client: &AwsClient, path: &str, content: &[u8]) {
    for (name, sum) in [
        ("crc32", crc(0xedb8_8320, 4, content)),
        ("crc32c", crc(0x82f6_3b78, 4, content)),
        ("crc64nvme", crc(0x9a6c_9329_ac4b_c9b5, 8, content)),
        ("sha1", digest(&SHA1_FOR_LEGACY_USE_ONLY, content).as_ref().to_vec()),
        ("sha256", digest(&SHA256, content).as_ref().to_vec()),
    ] {
        let header = [(format!("x-amz-checksum-{name}"), BASE64.encode(&sum))];
        let refusal = client.s3("PUT", path, &header, "other content").await.unwrap_err();
        assert!(refusal.to_string().contains("BadDigest"), "{name}: {refusal}");
        client.s3("PUT", path, &header, content.to_vec()).await.expect(name);
    }
}

/// A reflected CRC, computed bit by bit.
fn crc(polynomial: u64, width_bytes: usize, content: &[u8]) -> Vec<u8> {
    let ones = u64::MAX >> (64 - 8 * width_bytes);
    let sum = content.iter().fold(ones, |sum, byte| {
        (0..8).fold(sum ^ u64::from(*byte), |sum, _| (sum >> 1) ^ ((sum & 1) * polynomial))
    });
    (sum ^ ones).to_be_bytes()[8 - width_bytes..].to_vec()
}
