/* `seal`, `seal --all`, and the mark that seals no node. */

#define CAN_STORE_MARK (ME.up && ME.marked != ME.mark_stored)

/* Rust: server/node/src/seal/marks.rs store_seal_mark */
inline store_mark() { ME.mark_stored = ME.marked }

/* Rust: server/node/src/seal/marks.rs seal_node */
inline seal_node() {
    ME.marked = true;
    wipe(me);
    WHEN(DOES(seal_stores_mark), store_mark());
    kept_sealed = kept_sealed | BIT(me)
}

/* One at a time. The command's calls of `seal` afterwards may all get lost. */
#define SEALS_ALL(n) (node[n].order.kind == SEAL_ALL)
#define CAN_SEAL_ALL (CAN_CALL(ORDER) && !MASK(SEALS_ALL))

/* The limit of ADR 0068: earlier shares on a node whose clock is ahead can count as later. */
#define IS_EXCUSED(n) (node[n].fast && !ME.fast && DOES(assumes_clock_limit))
#define HAS_EARLY_SHARE(n) (HAS_SHARE(n) && !IS_EXCUSED(n))

/*
 * The time is that of the decision. Shares between it and the commit overlap the call.
 * Rust: server/node/src/seal/cluster_seal.rs commit
 * Rust: server/node/src/seal/marks.rs mark_cluster
 */
inline read_clock() {
    instant++;
    assert(instant + 4 < NONE);
    ORDER.value = CLOCK;
    WHEN(ORDER.kind == SEAL_ALL, sealing = true; early_shares = MASK(HAS_EARLY_SHARE))
}

/* Rust: core/model/src/cluster/custody.rs block_unattended_unseal */
inline mark() {
    write_seal(SEEN(ORDER));
    HEAD.released = false; HEAD.marked_at = ORDER.value; HEAD.window = 0
}

/* Rust: server/node/src/seal/marks.rs mark_cluster */
inline mark_cluster() { append(); mark(); needs_shares = true; agreed_window = 0 }

#define SEAL_HOLDS (SAME_KEYRING(SEEN(ORDER)) && GUARD(seal_same_seal, SAME_SEAL(SEEN(ORDER))))

#define WITHIN_CLOCK_ERROR(n) (IS_EXCUSED(n) \
    && node[n].phase == CATCHING_UP && node[n].way == BY_SHARES)
#define IS_UNSEALED(n) (node[n].phase == UNSEALED)

/* Rust: core/model/src/cluster/custody.rs seal_cluster */
inline seal_cluster() {
    append();
    HEAD.sealed_at = LATER(ORDER.value, (DOES(seal_time_rises) -> SEEN(ORDER).sealed_at + 1 : 0));
    WHEN(UNATTENDED(SEEN(ORDER)) && DOES(seal_marks_cluster), mark());
    WHEN(DOES(seal_writes_keyring), write_keyring(SEEN(ORDER), SEEN(ORDER).root));

    needs_shares = true;
    agreed_window = 0;
    locked = sealing && !MASK(WITHIN_CLOCK_ERROR);
    stopped = (sealing -> MASK(IS_UNSEALED) : 0);
    REQUIRE(P4, !MASK(USES_KEYS));
    WITNESS(seal_meets_rekey, node[LEFT].rekey || node[RIGHT].rekey)
}
