//! The holders of replaced shares, who attack files by the steps of `docs/internals/seal-protocol.md`.
//!
//! Only combining the shares uses the product's code. The thief searches raw bytes, so it also finds
//! what RocksDB would no longer return.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::Path,
};

use aes_gcm::{
    Aes256Gcm, KeyInit as _,
    aead::{Aead as _, Payload},
};
use aws_lc_rs::hmac;
use data_encoding::{BASE64URL_NOPAD, HEXLOWER};
use strongroom_crypto::{Share, combine_root_key};
use strongroom_store_proto::{self as format, store::SessionRecord};
use strongroom_testkit::{
    faults::files_under,
    scan::{joined_records, lz4_blocks},
};

const KEYRING_HEADER_BYTES: usize = 61;
/// More than the keyring of any of these tests.
const KEYRING_BYTES_MAX: usize = 2048;
const BOX_HEADER_BYTES: usize = 33;
const MATERIAL_BYTES: usize = 65;

type Key = [u8; 32];

/// The decoded contents of stolen files.
pub(crate) struct Loot(Vec<Vec<u8>>);

impl Loot {
    /// Reads a backup, or all files of a data directory whose node is down.
    pub(crate) fn of(path: &Path) -> Self {
        let files = if path.is_dir() { files_under(path).unwrap() } else { vec![path.to_owned()] };
        let mut parts = Vec::new();
        for file in files {
            let bytes = fs::read(&file).unwrap();
            let bytes = unpack_backup(&bytes).unwrap_or(bytes);
            parts.extend(lz4_blocks(&bytes));
            parts.extend([joined_records(&bytes), bytes]);
        }
        Self(parts)
    }

    pub(crate) fn contains(&self, bytes: &[u8]) -> bool {
        self.starting_with(bytes).next().is_some()
    }

    /// Returns the bytes from each place at which `prefix` occurs.
    fn starting_with<'a>(&'a self, prefix: &[u8]) -> impl Iterator<Item = &'a [u8]> + use<'a> {
        let search = aho_corasick::AhoCorasick::new([prefix]).unwrap();
        self.0.iter().flat_map(move |part| {
            Vec::from_iter(search.find_overlapping_iter(part).map(|found| &part[found.start()..]))
        })
    }
}

/// Joins the blocks of kind 3, if these bytes are a backup.
fn unpack_backup(file: &[u8]) -> Option<Vec<u8>> {
    let header = file.strip_prefix(b"strongroom backup 1\n")?;
    let mut blocks = &header[header.iter().position(|byte| *byte == b'\n')? + 1..];
    let mut database = Vec::new();
    while let [kind, a, b, c, d, _, _, _, _, rest @ ..] = blocks {
        let (content, after) = rest.split_at(u32::from_be_bytes([*a, *b, *c, *d]) as usize);
        if *kind == 3 {
            database.extend(content);
        }
        blocks = &after[32..];
    }
    Some(database)
}

/// Somebody with enough shares of one root key, and all keys that they have found with it.
pub(crate) struct Thief {
    root_key: Key,
    /// The start of a keyring record under that root key: format, cluster id and seal epoch.
    keyring_prefix: Vec<u8>,
    barrier_keys: BTreeMap<u32, Key>,
    index_key: Option<Key>,
}

impl Thief {
    pub(crate) fn with_shares(texts: &[String]) -> Self {
        let shares: Vec<_> = texts.iter().map(|text| Share::parse(text).unwrap()).collect();
        let (cluster, seal_epoch) = (shares[0].cluster(), shares[0].seal_epoch().0.to_be_bytes());
        Self {
            root_key: *combine_root_key(&shares).unwrap().expose(),
            keyring_prefix: [&[0x31][..], cluster.as_bytes(), &seal_epoch].concat(),
            barrier_keys: BTreeMap::new(),
            index_key: None,
        }
    }

    /// Decrypts the keyring records that the root key opens, and keeps their keys. Returns how many
    /// there were.
    pub(crate) fn open_keyrings(&mut self, loot: &Loot) -> usize {
        let records = loot.starting_with(&self.keyring_prefix);
        let keyrings: Vec<_> = records.filter_map(|record| self.decrypt_keyring(record)).collect();
        for keyring in &keyrings {
            let (barrier_keys, rest) = split_keys(&keyring[1..]);
            self.barrier_keys.extend(barrier_keys);
            self.index_key = split_keys(rest).1.first_chunk().copied();
        }
        keyrings.len()
    }

    /// Decrypts a keyring record of unknown length.
    fn decrypt_keyring(&self, record: &[u8]) -> Option<Vec<u8>> {
        let (header, rest) = record.split_at_checked(KEYRING_HEADER_BYTES)?;
        let key = kdf(&self.root_key, "keyring", &header[1..49]);
        let mut lengths = 0..=rest.len().min(KEYRING_BYTES_MAX);
        lengths.find_map(|length| decrypt(&key, &header[49..], header, &rest[..length]))
    }

    /// Opens the key material that the known keys allow, and returns the material ids.
    pub(crate) fn open_material(&mut self, loot: &Loot) -> BTreeSet<String> {
        self.open_keyrings(loot);
        let mut ids = BTreeSet::new();
        for (epoch, barrier_key) in &self.barrier_keys {
            for row in loot.starting_with(&[&[0x11][..], &epoch.to_be_bytes()].concat()) {
                let Some(row) = row.get(..BOX_HEADER_BYTES + MATERIAL_BYTES) else { continue };
                // GCM encrypts by XOR, so encrypting again decrypts without knowing the row's address.
                // The material id shows whether the result is right.
                let plain =
                    encrypt(&kdf(barrier_key, "row", &row[5..21]), &row[21..33], &[], &row[33..]);
                let (id, key) = (&plain[1..33], &plain[33..MATERIAL_BYTES]);
                if plain[0] == 0x41 && kdf(key, "material-id", &[]) == id {
                    ids.insert(HEXLOWER.encode(id));
                }
            }
        }
        ids
    }

    /// Turns a session's token into one that lasts for ten years. Returns `None` if the index key
    /// does not decrypt the session.
    pub(crate) fn forge_session(&self, token: &str) -> Option<String> {
        let (access_key, session) = token.rsplit_once('.').unwrap();
        let session = BASE64URL_NOPAD.decode(session.as_bytes()).unwrap();
        let (header, ciphertext) = session.split_at(BOX_HEADER_BYTES);
        let key = kdf(&self.index_key.unwrap(), "session", &header[5..21]);
        let record = decrypt(&key, &header[21..], header, ciphertext)?;
        let mut record: SessionRecord = format::decode("SessionRecord", &record).unwrap();
        record.expires_ms += 3650 * 86_400_000;
        let forged = encrypt(&key, &header[21..], header, &format::encode(&record));
        Some(format!("{access_key}.{}", BASE64URL_NOPAD.encode(&[header, &forged].concat())))
    }
}

/// Splits a list of barrier keys or audit keys from the rest of a keyring.
fn split_keys(bytes: &[u8]) -> (BTreeMap<u32, Key>, &[u8]) {
    let (count, rest) = bytes.split_first_chunk().unwrap();
    let (entries, rest) = rest.split_at(36 * u32::from_be_bytes(*count) as usize);
    let keys = entries.chunks(36).map(|entry| {
        (u32::from_be_bytes(*entry.first_chunk().unwrap()), *entry.last_chunk().unwrap())
    });
    (keys.collect(), rest)
}

fn kdf(key: &[u8], name: &str, context: &[u8]) -> Key {
    let label = format!("strongroom/{name}/v1\0");
    let input = [&1_u32.to_be_bytes(), label.as_bytes(), context, &256_u32.to_be_bytes()].concat();
    hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), &input).as_ref().try_into().unwrap()
}

fn encrypt(key: &Key, iv: &[u8], aad: &[u8], msg: &[u8]) -> Vec<u8> {
    Aes256Gcm::new(key.into()).encrypt(iv.try_into().unwrap(), Payload { msg, aad }).unwrap()
}

fn decrypt(key: &Key, iv: &[u8], aad: &[u8], msg: &[u8]) -> Option<Vec<u8>> {
    Aes256Gcm::new(key.into()).decrypt(iv.try_into().unwrap(), Payload { msg, aad }).ok()
}
