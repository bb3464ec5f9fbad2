/* A call is decided on a node's records, checked against those of the log, and applied later. */

#define CAN_DECIDE(c) (c.stage == WAITING && CURRENT)
/* A proposal can be committed at any time, also after its node has died. */
#define CAN_COMMIT(c) (c.stage == PROPOSED)

/*
 * Rust: server/node/src/seal/custody.rs change_seal_config
 * Rust: server/node/src/seal/rekey/in_force.rs put_in_force
 * Rust: server/node/src/seal/emergency.rs commit_emergency_access
 */
inline decide_ceremony() {
    if
    :: SERVING && CEREMONY.kind == NEW_SHARES && REKEY_IS_VALID ->
        CEREMONY.view = ME.applied;
        CEREMONY.stage = HANDING_OVER
    :: SERVING && CEREMONY.kind == EMERGENCY_SHARES && EMERGENCY_IS_VALID -> propose(CEREMONY)
    :: SERVING && CEREMONY.kind == ADD_UNSEALER && HANDOVER_IS_VALID -> propose(CEREMONY)
    :: SERVING && CEREMONY.kind == OPEN_WINDOW && HANDOVER_IS_VALID -> propose(CEREMONY)
    :: else -> end_call(CEREMONY)
    fi
}

/*
 * Rust: server/node/src/seal/custody.rs change_seal_config
 * Rust: server/node/src/seal/cluster_seal.rs commit
 */
inline decide_order() {
    if
    :: SERVING ->
        WHEN(ORDER.kind == SEAL_ALL || ORDER.kind == MARK, read_clock());
        propose(ORDER)
    :: else -> end_call(ORDER)
    fi
}

inline superseded(lost) {
    WHEN(lost.awaited, lost.stage = WAITING; lost.view = 0)
}

/* A repeat meets the guards again. The code would also recognise its batch. */
inline settle(done) {
    if
    :: done.stage == WAITING
    :: done.stage == PROPOSED && done.twice -> done.twice = false; done.awaited = false
    :: else -> end_call(done)
    fi
}

/* Rust: core/state/src/transaction.rs validate */
inline commit_ceremony() {
    if
    :: CEREMONY.kind == INIT && INIT_HOLDS -> form()
    :: CEREMONY.kind == INIT && !INIT_HOLDS -> lose_race()
    :: CEREMONY.kind == NEW_SHARES && REKEY_HOLDS -> replace_root_key()
    :: CEREMONY.kind == EMERGENCY_SHARES && SAME_KEYRING(SEEN(CEREMONY)) -> grant()
    :: (CEREMONY.kind == ADD_UNSEALER || CEREMONY.kind == OPEN_WINDOW) && CUSTODY_HOLDS(CEREMONY) ->
        add_receiver()
    :: else -> superseded(CEREMONY)
    fi;
    settle(CEREMONY)
}

/* Rust: core/state/src/transaction.rs validate */
inline commit_order() {
    if
    :: ORDER.kind == SEAL_ALL && SEAL_HOLDS -> seal_cluster()
    :: ORDER.kind == MARK && CUSTODY_HOLDS(ORDER) -> mark_cluster()
    :: ORDER.kind == REMOVE_UNSEALER && CUSTODY_HOLDS(ORDER) -> remove_unsealer()
    :: ORDER.kind == CLOSE_WINDOW && CUSTODY_HOLDS(ORDER) -> close_window()
    :: (ORDER.kind == ADD_MEMBER || ORDER.kind == REMOVE_MEMBER) && SAME_KEYRING(SEEN(ORDER)) ->
        change_members()
    :: ORDER.kind == ROTATE && ROTATION_HOLDS -> rotate_barrier()
    :: WRITES_ROW(ORDER) -> commit_row()
    :: else -> superseded(ORDER)
    fi;
    settle(ORDER)
}

/*
 * Rust: server/node/src/replica/observer.rs seal_changed renew_secrets
 * Rust: server/node/src/seal/removed.rs seal_when_removed
 */
inline apply_through(last) {
    i = ME.applied;
    ME.applied = last;
    WHEN(MINE.root != entries[i].root, forget_shares(me));
    WHEN(MINE.sealed_at > entries[i].sealed_at, forget_earlier_shares());
    WHEN(HAS_SECRETS(me), reopen(i));
    WHEN(!IN(me, MINE.members), wipe(me));
    i = 0
}

#define CAN_APPLY (ME.applied < head && LINKED(me))

/* Rust: server/node/src/replica/observer.rs applied */
inline apply_next() { apply_through(ME.applied + 1) }

/* Rust: server/node/src/replica/observer.rs installed */
inline install_snapshot() { apply_through(head) }
