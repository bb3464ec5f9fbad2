/* How a search begins, and what the replay compares with real nodes. */

inline set_scene() {
    HEAD.members = FIRST_MEMBERS;
    agreed_unsealer = HAS_UNSEALER;
    if
    :: FIRST_UNSEALED ->
        roots = 1; epoch_of[1] = 1; hand_out(1);
        HEAD.root = 1; HEAD.wrapped_by = 1; HEAD.first_epoch = 1;
        HEAD.unsealer = HAS_UNSEALER;
        HEAD.window = FIRST_WINDOW; agreed_window = FIRST_WINDOW;
        HEAD.released = UNATTENDED(HEAD)
    :: else
    fi;
    WHEN(HAS_KEYS, renew_keyring(true, true); HEAD.row_key = HEAD.barrier_key; steal_keyring());
    for (i : 0 .. 2) {
        node[i].up = true;
        node[i].fast = IN(i, FAST_CLOCKS);
        WHEN(IN(i, FIRST_UNSEALED), node[i].phase = UNSEALED; node[i].root = 1)
    };
    i = 0
}

#define ITS entries[node[i].applied]

/*
 * Rust: server/api/src/services/seal.rs seal_status
 * Rust: server/node/src/seal/custody.rs status
 */
inline observe() {
    printf("observed %d %d", position / 2, refused);
    for (i : 0 .. 2) {
        printf(" | up=%d linked=%d phase=%d", node[i].up, LINKED(i), node[i].phase);
        printf(" epoch=%d progress=%d", epoch_of[ITS.root], HAS_SHARE(i));
        printf(" node_marked=%d mark_stored=%d", node[i].marked, node[i].mark_stored);
        printf(" cluster_marked=%d unsealer=%d window=%d", IS_MARKED(ITS), ITS.unsealer, WINDOW(ITS));
        printf(" asks=%d warns=%d", node[i].fetch == WAITING, IS_UNSEALED(i) && WARNS(ITS));
        printf(" uses_keys=%d", USES_KEYS(i) && LINKED(i))
    };
    printf("\n");
    i = 0; unobserved = false; refused = false;
    allow_next_command()
}
