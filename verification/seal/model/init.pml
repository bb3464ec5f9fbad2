/* `init`, which can be repeated until the first unseal. All callers have the same init token. */

/* Rust: core/model/src/cluster/ceremony.rs check_init_allowed */
#define CAN_INIT (CEREMONY.stage == IDLE && CURRENT && GUARD(init_before_unseal, !MINE.first_epoch))

/* Rust: core/model/src/cluster/ceremony.rs to_read_set */
#define SAME_RECORDS(r) (SAME_SEAL(r) && r.keyring_revision == HEAD.keyring_revision \
    && r.first_epoch == HEAD.first_epoch)

/* Rust: server/node/src/seal/init.rs init prepare_init */
inline init_cluster() {
    make_root();
    call(CEREMONY, INIT, roots);
    propose(CEREMONY)
}

#define INIT_HOLDS GUARD(init_unchanged, SAME_RECORDS(SEEN(CEREMONY)))

/*
 * Rust: core/model/src/cluster/ceremony.rs create_initial_state
 * Rust: server/node/src/seal/init.rs propose_init_transaction
 */
inline form() {
    REQUIRE(P1, !HEAD.first_epoch);
    append();
    write_seal(entries[0]);
    HEAD.root = CEREMONY.value;
    HEAD.unsealer = agreed_unsealer;
    write_keyring(entries[0], HEAD.root);
    WHEN(CEREMONY.awaited, hand_out(HEAD.root))
}

/* Rust: server/node/src/seal/init.rs propose_init_transaction */
inline lose_race() { WHEN(CEREMONY.awaited && !DOES(loser_gets_no_shares), hand_out(CEREMONY.value)) }

#define CAN_CONFIRM_INIT (newest_shares && CURRENT && MINE.unsealer && !MINE.first_epoch \
    && ME.phase == SEALED && !ME.marked && ME.fetch == IDLE \
    && GUARD(confirms_last_init, epoch_of[newest_shares] == epoch_of[MINE.root]))

/* Rust: server/node/src/seal/unattended.rs confirm_init */
inline confirm_init() { ME.fetch = WAITING; ME.fetch_way = BY_INIT; ME.fetch_view = ME.applied }
