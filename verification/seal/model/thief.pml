/*
 * The thief of P9 has the first root key, and a backup from its time. He also reads everything that
 * is stored later. No node reads what he knows.
 */

#define STOLEN_ROOT 1

byte stolen_keys;    /* the keys of every keyring that the stolen root key has wrapped */
bool sessions_ended; /* the longest lifetime of a session has passed since the rekey */
byte expired_keys;   /* the session keys that are refused from then on */

#define IS_STOLEN(number) IN(number, stolen_keys)

inline steal_keyring() {
    WHEN(HEAD.wrapped_by == STOLEN_ROOT, stolen_keys = stolen_keys | HEAD.keys)
}

#define HAS_ERASED(n) node[n].erased

/*
 * A node erases only after the rewrite, so the rewrite needs no condition of its own here.
 * Rust: server/diagnosis/src/rekey.rs progress
 */
#define REKEY_IS_FINISHED (MASK(HAS_ERASED) == ALL && sessions_ended)

/* The files of a node have the state at its oldest entry, and all later entries `i`. */
#define STORES_STATE(n) (node[n].oldest <= i)
#define STORES_ENTRY(n) (node[n].oldest < i)

/* The thief forges no session, and opens no row and no keyring record in any node's files. */
inline require_thief_locked_out() {
    REQUIRE(P9, !(stolen_keys & HEAD.keys & ~expired_keys));
    for (i : 0 .. head) {
        REQUIRE(P9, !MASK(STORES_STATE) ||
            !IS_STOLEN(entries[i].row_key) && entries[i].wrapped_by != STOLEN_ROOT);
        REQUIRE(P9, !MASK(STORES_ENTRY) || !IS_STOLEN(entries[i].superseded_key))
    };
    i = 0;
    WITNESS(rekey_is_finished, true)
}
