/* Crashes, the passing of time, and the end of all faults. */

inline abandon(orphan) {
    if
    :: orphan.stage == PROPOSED -> orphan.awaited = false
    :: else -> end_call(orphan)
    fi
}

/*
 * The state has no write-ahead log, so the node may have to apply everything again.
 * Rust: server/node/src/open.rs open_databases
 */
inline kill() {
    end_fetch(me);
    wipe(me);
    abandon(CEREMONY);
    abandon(ORDER);
    ME.up = false; ME.applied = LATER(base, ME.oldest); ME.marked = ME.mark_stored
}

/* Rust: server/node/src/open.rs initial_lifecycle */
inline start() { ME.up = true }

/* Rust: core/model/src/cluster/custody.rs open_window */
inline expire() { expired = true; agreed_window = 0 }

inline end_faults() {
    printf("step 0 end_faults()\n");
    calm = true;
    for (i : 0 .. COMMANDS - 1) { allowed[i] = 0 };
    for (i : 0 .. 2) { node[i].up = true; node[i].cut = false; node[i].stalled = false };
    i = 0
}
