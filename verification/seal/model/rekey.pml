/* A rekey. */

byte agreed_by[ROOTS]; /* for P1: the root key whose holders have agreed to this one */

/* Rust: server/node/src/seal/rekey.rs is_over */
#define REKEY_WAITS (ME.rekey && epoch_of[ME.rekey] == epoch_of[ME.root] + 1)
#define CAN_BEGIN_REKEY (SERVING && CURRENT && !REKEY_WAITS)

/*
 * An operator begins it, and enough holders agree.
 * Rust: server/node/src/seal/rekey.rs begin_rekey generate_rekey
 * Rust: server/node/src/seal/rekey/receivers.rs from_rekey_request
 */
inline begin_rekey(names_unsealer) {
    make_root();
    agreed_by[roots] = ME.root;
    ME.rekey = roots; ME.rekey_named = MINE.members; ME.rekey_unsealer = names_unsealer
}

#define CAN_ENTER_NEW (CAN_CALL(CEREMONY) && REKEY_WAITS)

/* Rust: server/node/src/seal/rekey.rs submit_rekey_share add_rekey_share */
inline enter_new_shares(all) {
    WHEN(all, held = held | BIT(ME.rekey));
    if
    :: GUARD(every_new_share, IN(ME.rekey, held)) ->
        call(CEREMONY, NEW_SHARES, ME.rekey);
        CEREMONY.named = ME.rekey_named;
        CEREMONY.unsealer = ME.rekey_unsealer
    :: else
    fi
}

/* Rust: server/node/src/seal/rekey/in_force.rs put_in_force */
#define REKEY_IS_VALID GUARD(rekey_next_epoch, epoch_of[CEREMONY.value] == epoch_of[MINE.root] + 1)

/* The message can arrive after the proposal. */
#define CAN_HAND_OVER(n) (CEREMONY.kind == NEW_SHARES && CEREMONY.stage >= HANDING_OVER \
    && PRESENT(n) && !IN(CEREMONY.value, node[n].expected) && node[n].root != CEREMONY.value \
    && GUARD(rekey_names_member, IN(n, CEREMONY.named)))

/* Rust: server/node/src/seal/rekey/in_force.rs send_root_key_to_members send_root_key receive_root_key */
inline hand_over(taker) {
    REQUIRE(P3, IN(taker, CEREMONY.named));
    node[taker].expected = node[taker].expected | BIT(CEREMONY.value)
}

/*
 * In a free search any member can look sealed or dead.
 * Rust: server/node/src/seal/rekey/in_force.rs require_sealed
 */
#define CAN_PROPOSE_REKEY (CEREMONY.stage == HANDING_OVER \
    && (mode == FREE || !CAN_HAND_OVER(LEFT) && !CAN_HAND_OVER(RIGHT)))

/*
 * With the records and secrets from before the handover.
 * Rust: server/node/src/seal/rekey.rs mark_proposed
 * Rust: server/node/src/seal/rekey/in_force.rs commit_new_root_key
 */
inline propose_rekey() {
    if
    :: ME.rekey == CEREMONY.value ->
        ME.expected = ME.expected | BIT(ME.rekey);
        CEREMONY.stage = PROPOSED
    :: else -> end_call(CEREMONY)
    fi
}

#define REKEY_HOLDS (GUARD(rekey_same_keyring, SAME_KEYRING(SEEN(CEREMONY))) \
    && GUARD(rekey_same_seal, SAME_SEAL(SEEN(CEREMONY))))

/*
 * Rust: core/model/src/cluster/rekey.rs replace_root_key
 * Rust: server/node/src/seal/rekey/in_force.rs custody_after
 */
inline replace_root_key() {
    REQUIRE(P1, agreed_by[CEREMONY.value] == HEAD.root);
    WITNESS(rekey_meets_window, HEAD.window);
    WITNESS(rekey_meets_other_members, HEAD.members != CEREMONY.named);
    WITNESS(rekey_meets_rekey, node[LEFT].rekey && agreed_by[node[LEFT].rekey] == HEAD.root);
    WITNESS(rekey_outlives_its_node, !ME.rekey);
    append();
    write_seal(SEEN(CEREMONY));
    HEAD.root = CEREMONY.value;
    HEAD.unsealer = GUARD(rekey_names_unsealer, CEREMONY.unsealer) &&
        GUARD(rekey_revives_no_unsealer, HEAD.unsealer);
    WHEN(DOES(rekey_closes_window), HEAD.window = 0);
    WHEN(!DOES(rekey_keeps_mark), release());
    WHEN(DOES(rekey_writes_keyring), write_keyring(SEEN(CEREMONY), HEAD.root));
    if
    :: HAS_KEYS ->
        renew_keyring(DOES(rekey_adds_barrier_key), DOES(rekey_adds_session_key));
        HEAD.key_of_rekey = HEAD.barrier_key;
        steal_keyring()
    :: else
    fi;

    agreed_unsealer = agreed_unsealer && CEREMONY.unsealer;
    agreed_window = 0;
    older_shares = agreed_by[HEAD.root];
    newest_shares = HEAD.root
}
