//! The journal costs key operations nothing, holds no secret, and never makes a change fail.

use prost::Message as _;
use strongroom_base::{UnixMillis, limits};
use strongroom_crypto::SecretBytes;
use strongroom_model::{
    journal::{self, JournalEntryId, JournalOutcome, JournalUsage},
    *,
};
use strongroom_state::{TransactionVerdict, rows_page};
use strongroom_store_proto::store::JournalRow;

use crate::world::{World, circumstances, context, key_ref};

fn encode_with_entries(
    world: &World,
    by: &AuthenticatedCaller,
    mut decision: Decision,
    has_room: bool,
) -> (EncodedTransaction, JournalOutcome) {
    let context = journal::JournalContext {
        ctx: &world.now.context(),
        caller: Some(by),
        attempt_metadata: &circumstances(),
        has_room: &|_| has_room,
    };
    journal::encode_with_entries(&mut decision, context, [1; 16], &mut world.now.clone()).unwrap()
}

pub(crate) fn commit(
    world: &mut World,
    by: &AuthenticatedCaller,
    decision: Decision,
    has_room: bool,
) -> JournalOutcome {
    let (encoded, outcome) = encode_with_entries(world, by, decision, has_room);
    assert_eq!(world.propose_encoded(vec![encoded]), [TransactionVerdict::Admitted]);
    outcome
}

/// The newest first.
fn entries(world: &World) -> Vec<(RowId, JournalRow)> {
    let rows = rows_page(&world.now.tables, RowTable::Journal.number(), None, 100).unwrap();
    let open = |id| {
        (id, ReadSet::default().find::<JournalEntry>(&world.now, id).unwrap().unwrap().0.clone())
    };
    rows.iter().map(|(id, _)| open(RowId::from_slice(id).unwrap())).collect()
}

fn describe(
    world: &mut World,
    by: &AuthenticatedCaller,
    text: String,
    has_room: bool,
) -> JournalOutcome {
    let decided = update_key_description(
        &world.now.context(),
        by,
        &key_ref(world.first_key()),
        &KeyDescription::new(text).unwrap(),
    );
    commit(world, by, decided.unwrap().decision, has_room)
}

#[test]
fn a_key_operation_has_the_bytes_that_it_has_without_a_journal() {
    let (mut world, root) = World::new();
    let request = DataKeysRequest::one(key_ref(world.key(&root)), context(&[]), 0, 32).unwrap();
    let token = world.token(&root, "shop", Role::User, 0);
    let by = world.now.login(&token);
    let decision =
        generate_data_keys(&world.now.context(), &by, &request, &mut world.now.entropy.clone())
            .unwrap()
            .decision;
    let plain =
        encode_transaction(&decision, &circumstances(), [1; 16], &mut world.now.clone()).unwrap();
    let (encoded, _) = encode_with_entries(&world, &by, decision, true);
    assert_eq!(encoded.transaction.encoded_len(), plain.transaction.encoded_len());
    // Token, roles, state of the role, user, key, material and keyring.
    assert_eq!(encoded.guards.len(), 7);
}

#[test]
fn of_two_values_that_do_not_fit_the_earlier_one_is_kept() {
    let (mut world, root) = World::new();
    world.key(&root);
    let by = world.now.login(&root);
    let texts =
        ["\u{1f511}", "\u{1f512}"].map(|letter| letter.repeat(limits::DESCRIPTION_CHARS_MAX));
    for text in &texts {
        assert_eq!(describe(&mut world, &by, text.clone(), true), JournalOutcome::Recorded);
    }
    assert_eq!(describe(&mut world, &by, texts[1].clone(), true), JournalOutcome::Unchanged);
    let difference = entries(&world).remove(0).1.parts.remove(0).differences.remove(0);
    assert!(difference.after_unknown && difference.before() == texts[0]);
}

#[test]
fn changes_beyond_a_share_are_counted_in_one_row_that_stays_its_time() {
    let (mut world, root) = World::new();
    world.key(&root);
    let by = world.now.login(&root);
    describe(&mut world, &by, "first".to_owned(), false);
    let id = entries(&world)[0].0;
    assert_eq!(
        describe(&mut world, &by, "second".to_owned(), false),
        JournalOutcome::NeedsCounting(id)
    );
    let count = journal::add_to_change_counter(&world.now.context(), id, 1).unwrap();
    world.propose(&count);
    let early = journal::prune_journal_rows(
        &world.now.context(),
        RowTable::Journal,
        &[(id, UnixMillis(entries(&world)[0].1.time_ms))],
    )
    .unwrap()
    .unwrap();
    assert_ne!(world.propose(&early), TransactionVerdict::Admitted);
    assert_eq!(Vec::from_iter(entries(&world).iter().map(|(_, row)| row.counted)), [2]);
}

#[test]
fn floods_of_several_persons_leave_room_for_the_cleanup_until_the_limit() {
    let [first, second, responder] =
        [1, 2, 3].map(|byte| JournalEntryId::parse(&[byte; 32]).unwrap().person);
    let mut usage = JournalUsage::default();
    for flooder in [first, second] {
        assert!(usage.has_room(flooder, false));
        usage.add(flooder, limits::JOURNAL_SHARE_BYTES);
        assert!(!usage.has_room(flooder, true) && usage.is_exceeded());
    }
    assert!(usage.has_room(responder, true) && !usage.has_room(responder, false));
    usage.add(first, limits::JOURNAL_BYTES_MAX);
    assert!(!usage.has_room(responder, true));
}

#[test]
fn no_entry_has_a_secret_or_the_row_id_of_a_token() {
    let (mut world, root) = World::new();
    let by = world.now.login(&root);
    let entropy = &mut world.now.entropy.clone();
    let request = CreateToken::new("ann", Role::User.number(), 0).unwrap();
    let token = create_token(&world.now.context(), &by, &request, entropy).unwrap();
    commit(&mut world, &by, token.decision, true);
    let key = create_access_key(
        &world.now.context(),
        &by,
        &PrincipalReference::parse("", "ann").unwrap(),
        entropy,
    )
    .unwrap();
    commit(&mut world, &by, key.decision, true);
    let authority = set_certificate_authority(
        &world.now.context(),
        &by,
        b"public",
        &SecretBytes::copy_from(b"private key"),
    );
    commit(&mut world, &by, authority.unwrap().decision, true);

    assert_eq!(entries(&world).len(), 3);
    let stored = Vec::from_iter(entries(&world).iter().flat_map(|(_, row)| row.encode_to_vec()));
    let row = world.now.context().index.row_id_for_token(&token.result.ok().unwrap().token);
    for secret in
        [row.as_bytes(), key.result.ok().unwrap().secret.expose().as_bytes(), b"private key"]
    {
        assert!(!stored.windows(secret.len()).any(|part| part == secret));
    }
}
