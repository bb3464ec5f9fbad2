//! Tests of the keyring's epochs and of its plaintext bytes.

use strongroom_base::limits::{
    KEYRING_EPOCHS_BY_ROTATION_MAX, KEYRING_EPOCHS_MAX, PLAIN_BYTES_MAX,
};

use super::*;

/// A counter, so that every byte drawn differs from its neighbours.
struct Counter(u8);

impl Entropy for Counter {
    fn fill(&mut self, bytes: &mut [u8]) {
        for byte in bytes {
            self.0 = self.0.wrapping_add(1);
            *byte = self.0;
        }
    }
}

fn keyring() -> Keyring {
    Keyring::generate(&mut Counter(0))
}

fn epochs(keyring: &Keyring) -> (Vec<u32>, Vec<u32>) {
    let barrier = keyring.barrier_epochs().map(|epoch| epoch.0).collect();
    (barrier, keyring.audit_epochs().map(|epoch| epoch.0).collect())
}

#[test]
fn newest_and_unknown_epochs_are_not_dropped() {
    let first = keyring();
    let newest = Some(DropEpochError::Newest(BarrierEpoch(1)));
    assert_eq!(first.drop_barrier_epoch(BarrierEpoch(1)).err(), newest);
    assert_eq!(first.drop_audit_epoch(BarrierEpoch(1)).err(), newest);
    for epoch in [BarrierEpoch(0), BarrierEpoch(2)] {
        let unknown = Some(DropEpochError::Unknown(epoch));
        assert_eq!(first.drop_barrier_epoch(epoch).err(), unknown);
        assert_eq!(first.drop_audit_epoch(epoch).err(), unknown);
    }
}

#[test]
fn epochs_are_dropped_one_kind_at_a_time_and_never_used_again() {
    let mut entropy = Counter(9);
    let third = keyring().rotate(&mut entropy).unwrap().rotate(&mut entropy).unwrap();
    assert_eq!(epochs(&third), (vec![1, 2, 3], vec![1, 2, 3]));
    let dropped = third.drop_barrier_epoch(BarrierEpoch(2)).ok().unwrap();
    assert_eq!(epochs(&dropped), (vec![1, 3], vec![1, 2, 3]));
    let dropped = dropped.drop_audit_epoch(BarrierEpoch(1)).ok().unwrap();
    assert_eq!(epochs(&dropped), (vec![1, 3], vec![2, 3]));
    assert_eq!(epochs(&dropped.rotate(&mut entropy).unwrap()), (vec![1, 3, 4], vec![2, 3, 4]));
    assert_eq!(epochs(&third), (vec![1, 2, 3], vec![1, 2, 3]), "the old keyring stays as it was");
}

/// A keyring of [`LEGACY_KEYRING_EPOCHS_MAX`] epochs of each kind.
fn full() -> Keyring {
    let mut entropy = Counter(0);
    let mut full = keyring();
    for _ in 1..LEGACY_KEYRING_EPOCHS_MAX {
        full = full.rotate(&mut entropy).unwrap();
    }
    full
}

#[test]
fn a_keyring_full_of_barrier_epochs_refuses_to_rotate_until_one_is_dropped() {
    let mut entropy = Counter(0);
    let full = full();
    assert_eq!(full.rotate(&mut entropy).err(), Some(KeyringFull));
    let decoded = Keyring::decode(full.encode().expose()).unwrap();
    assert_eq!(epochs(&decoded).0.len(), LEGACY_KEYRING_EPOCHS_MAX);
    let full = full.drop_audit_epoch(BarrierEpoch(7)).ok().unwrap();
    assert_eq!(full.rotate(&mut entropy).err(), Some(KeyringFull), "barrier keys are still full");
    let room = full.drop_barrier_epoch(BarrierEpoch(5)).ok().unwrap();
    let rotated = room.rotate(&mut entropy).unwrap();
    assert_eq!(rotated.barrier_epoch(), BarrierEpoch(257));
    assert_eq!(rotated.audit_epoch(), BarrierEpoch(257));
}

#[test]
fn the_barrier_rotates_alone_while_audit_keys_are_full() {
    let mut entropy = Counter(0);
    let mut keyring = full();
    for epoch in 257..260 {
        keyring = keyring.drop_barrier_epoch(BarrierEpoch(epoch - 256)).ok().unwrap();
        let newest = *keyring.audit_keys[&BarrierEpoch(256)].expose();
        keyring = keyring.rotate(&mut entropy).unwrap();
        assert_eq!(keyring.barrier_epoch(), BarrierEpoch(epoch));
        assert_eq!(keyring.audit_epoch(), BarrierEpoch(256));
        assert_eq!(keyring.audit_keys.len(), LEGACY_KEYRING_EPOCHS_MAX);
        assert_eq!(keyring.audit_keys[&BarrierEpoch(256)].expose(), &newest, "it goes on");
    }
    let decoded = Keyring::decode(keyring.encode().expose()).unwrap();
    assert_eq!(epochs(&decoded), epochs(&keyring));
    let keyring = keyring.drop_barrier_epoch(BarrierEpoch(4)).ok().unwrap();
    let keyring = keyring.drop_audit_epoch(BarrierEpoch(1)).ok().unwrap();
    let rotated = keyring.rotate(&mut entropy).unwrap();
    assert_eq!((rotated.barrier_epoch().0, rotated.audit_epoch().0), (260, 257), "room again");
}

#[test]
fn plaintext_bytes_are_read_exactly_or_not_at_all() {
    let encoded = keyring().rotate(&mut Counter(100)).unwrap().encode();
    let bytes = encoded.expose();
    assert_eq!(bytes.len(), 1 + 4 + 2 * 36 + 4 + 2 * 36 + 64);
    let again = Keyring::decode(bytes).unwrap().encode();
    assert_eq!(again.expose(), bytes);
    for len in 0..bytes.len() {
        assert!(Keyring::decode(&bytes[..len]).is_none(), "{len} bytes");
    }
    assert!(Keyring::decode(&[bytes, &[0]].concat()).is_none());
    let changed = |at: usize, byte: u8| {
        let mut other = bytes.to_vec();
        other[at] = byte;
        Keyring::decode(&other)
    };
    assert!(changed(0, 0x53).is_none(), "another format");
    assert!(changed(4, 0).is_none(), "no barrier key");
    assert!(changed(4, 3).is_none(), "more barrier keys than there are");
    assert!(changed(2, 1).is_none(), "more barrier keys than a keyring may hold");
    assert!(changed(8, 0).is_none(), "epoch zero");
    assert!(changed(8, 2).is_none(), "an epoch twice");
    assert!(changed(8, 3).is_none(), "epochs out of order");
}

#[test]
fn every_key_is_a_key_of_its_own() {
    let keyring = keyring().rotate(&mut Counter(100)).unwrap();
    let keys = [
        keyring.barrier_keys[&BarrierEpoch(1)].expose(),
        keyring.barrier_keys[&BarrierEpoch(2)].expose(),
        keyring.audit_keys[&BarrierEpoch(1)].expose(),
        keyring.audit_keys[&BarrierEpoch(2)].expose(),
        keyring.index_key.expose(),
        keyring.batch_key.expose(),
    ];
    for (at, key) in keys.iter().enumerate() {
        assert!(!keys[..at].contains(key), "key {at}");
    }
}

/// A renewal at the time `now`, after which replaced sessions last for 100 ms.
fn renewal(keys_max: usize, now: u64) -> Renewal {
    Renewal { keys_max, now: UnixMillis(now), sessions_end: UnixMillis(now + 100) }
}

fn new_session(keyring: &Keyring) -> Vec<u8> {
    keyring.encrypt_session(Nonces::generate(&mut Counter(0)), b"alice")
}

/// Stores and reads a keyring, and returns the expiry of a session's key, if that key is known.
fn key_expiry(keyring: &Keyring, session: &[u8]) -> Option<Option<u64>> {
    let stored = Keyring::decode(keyring.encode().expose()).unwrap();
    let plaintext = stored.decrypt_session(session).ok()?;
    assert_eq!(plaintext.record.expose(), b"alice");
    Some(plaintext.key_expires.map(|end| end.0))
}

#[test]
fn a_replaced_session_key_expires_and_outlives_its_barrier_epoch() {
    let mut entropy = Counter(7);
    let first = keyring();
    let second = first.renew(renewal(9, 1000), &mut entropy).unwrap();
    let (old, new) = (new_session(&first), new_session(&second));
    assert_eq!(key_expiry(&first, &old), Some(None));
    assert_eq!(key_expiry(&first, &new), None, "the earlier keyring can't read later sessions");
    assert_eq!(key_expiry(&second, &new), Some(None));
    let dropped = second.drop_barrier_epoch(BarrierEpoch(1)).unwrap();
    assert_eq!(key_expiry(&dropped, &old), Some(Some(1100)));

    let third = dropped.renew(renewal(9, 1100), &mut entropy).unwrap();
    assert_eq!(key_expiry(&third, &old), Some(Some(1100)), "a later renewal does not extend it");
    let fourth = third.renew(renewal(9, 1101), &mut entropy).unwrap();
    assert_eq!(key_expiry(&fourth, &old), None);
    assert_eq!(key_expiry(&fourth, &new), Some(Some(1200)));
}

#[test]
fn no_session_key_outlasts_the_end_that_the_latest_renewal_names() {
    let mut entropy = Counter(7);
    let old = new_session(&keyring());
    let clock_ahead = Renewal { sessions_end: UnixMillis(9000), ..renewal(9, 1000) };
    let second = keyring().renew(clock_ahead, &mut entropy).unwrap();
    let third = second.renew(renewal(9, 1001), &mut entropy).unwrap();
    assert_eq!(key_expiry(&third, &old), Some(Some(1101)));
}

#[test]
fn a_keyring_that_is_full_for_rotations_has_room_for_rekeys_and_always_fits_its_record() {
    let mut entropy = Counter(0);
    let mut keyring = full();
    for keys_max in [KEYRING_EPOCHS_BY_ROTATION_MAX, KEYRING_EPOCHS_MAX] {
        assert!(keyring.has_room(keys_max));
        // Fill the lists directly, because each renewal copies all keys.
        while keyring.barrier_keys.len() < keys_max - 1 {
            let epoch = keyring.barrier_epoch().next();
            keyring.barrier_keys.insert(epoch, BarrierKey::generate(&mut entropy));
            keyring.audit_keys.insert(epoch, AuditKey::generate(&mut entropy));
        }
        while keyring.session_keys.len() < keys_max - 1 {
            keyring.session_keys.renew(renewal(keys_max, 1), &mut entropy);
        }
        keyring = keyring.renew(renewal(keys_max, 1), &mut entropy).unwrap();
        assert_eq!(epochs(&keyring).1.len(), keys_max, "no audit key is discarded");
        assert!(!keyring.has_room(keys_max));
        assert_eq!(keyring.renew(renewal(keys_max, 1), &mut entropy).err(), Some(KeyringFull));
    }
    let encoded = keyring.encode();
    assert!(encoded.expose().len() + 1024 < PLAIN_BYTES_MAX);
    assert!(Keyring::decode(encoded.expose()).is_some());
}

#[test]
fn a_list_of_session_keys_is_read_exactly_or_not_at_all() {
    let encoded = keyring().renew(renewal(9, 1), &mut Counter(100)).unwrap().encode();
    let bytes = encoded.expose();
    assert_eq!(Keyring::decode(bytes).unwrap().encode().expose(), bytes);
    for len in 0..bytes.len() {
        assert!(Keyring::decode(&bytes[..len]).is_none(), "{len} bytes");
    }
    let changed = |from_end: usize, byte: u8| {
        let mut other = bytes.to_vec();
        other[bytes.len() - from_end] = byte;
        Keyring::decode(&other)
    };
    assert!(changed(1, 5).is_none(), "the newest key expires");
    assert!(changed(45, 0).is_none(), "a replaced key never expires");
}
