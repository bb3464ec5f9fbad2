/*
 * The keys in the keyring, one row, and the work that finishes a rekey.
 *
 * A rotation or a rekey adds a barrier key and a session key. Both get the same number, from 1.
 * A number is never used twice, so it identifies a key even if two keyrings have the same epoch.
 */

byte keys_made;

/* Rust: core/barrier/src/keyring.rs renew */
inline renew_keyring(adds_barrier_key, adds_session_key) {
    keys_made++;
    assert(keys_made < KEYS);
    HEAD.keys = HEAD.keys | BIT(keys_made);
    WHEN(adds_barrier_key, HEAD.barrier_key = keys_made);
    WHEN(adds_session_key, HEAD.session_key = keys_made)
}

#define ROTATION_HOLDS GUARD(rotation_same_keyring, SAME_KEYRING(SEEN(ORDER)))

/* Rust: core/model/src/cluster/maintenance.rs rotate_barrier */
inline rotate_barrier() {
    WITNESS(rotation_meets_rekey, node[LEFT].ceremony.stage || node[RIGHT].ceremony.stage);
    append();
    write_keyring(SEEN(ORDER), SEEN(ORDER).root);
    renew_keyring(true, true);
    steal_keyring()
}

#define WRITES_ROW(c) (c.kind == WRITE_ROW || c.kind == REWRITE)
#define CAN_REWRITE (CAN_CALL(ORDER) && MINE.row_key < MINE.barrier_key)

/*
 * A caller's write and the leader's rewrite are the same here, because the row has no content.
 * Rust: core/barrier/src/keyring.rs encrypt_row
 * Rust: core/model/src/cluster/maintenance.rs rewrite_rows
 */
inline commit_row() {
    append();
    if
    :: GUARD(row_same_keyring, SAME_KEYRING(SEEN(ORDER))) ->
        HEAD.row_key = (DOES(row_under_newest_key) -> SEEN(ORDER).barrier_key : HEAD.row_key);
        REQUIRE(P9, HEAD.root == STOLEN_ROOT || !IS_STOLEN(HEAD.row_key))
    :: else ->
        /* The transaction has no effect, but its ciphertext is in the log. */
        HEAD.superseded_key = SEEN(ORDER).barrier_key;
        WITNESS(thief_opens_superseded_row, HEAD.key_of_rekey && IS_STOLEN(HEAD.superseded_key));
        superseded(ORDER)
    fi
}

/* Rust: server/jobs/src/erasure.rs rewritten_rekey_epoch */
#define IS_REWRITTEN(r) (r.row_key >= r.key_of_rekey)

/*
 * The code waits for a fixed time. The model assumes that every row from before the rekey has
 * reached the log by then, and that the node has applied it.
 * Rust: server/jobs/src/erasure.rs time_until_settled
 */
#define HAS_LATE_ROW(n) (WRITES_ROW(node[n].order) && node[n].order.stage == PROPOSED \
    && SEEN(node[n].order).root != HEAD.root)
#define IS_SETTLED (CURRENT && !MASK(HAS_LATE_ROW))

/* A sealed node can erase, too. */
#define CAN_ERASE (ME.up && !ME.erased && MINE.key_of_rekey \
    && GUARD(erasure_waits_for_rewrite, IS_REWRITTEN(MINE)) \
    && GUARD(erasure_waits_for_proposals, IS_SETTLED))

/* Rust: server/jobs/src/erasure.rs erase */
inline erase() {
    WHEN(DOES(erasure_removes_old_files), ME.oldest = ME.applied);
    ME.erased = true
}

/*
 * The longest lifetime of a session has passed since the rekey, so replaced session keys expire.
 * Rust: core/model/src/access/sessions/record.rs authenticate_session
 */
inline end_sessions() {
    sessions_ended = true;
    WHEN(DOES(old_session_key_expires), expired_keys = BIT(HEAD.session_key) - 1)
}
