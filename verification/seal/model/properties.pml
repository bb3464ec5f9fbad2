/*
 * What people know and have asked for, and the properties that hold in every state. No node reads
 * these variables. A property of one step is a REQUIRE in that step.
 */

byte held;            /* root keys whose shares their holders have */
byte newest_shares;
byte older_shares;
byte backed_up;       /* root keys that open a backup */
bool agreed_unsealer; /* named by `init` or by shares, and not removed since */
byte agreed_window;   /* named by shares, and not closed since */
bool needs_shares;    /* a mark or a restore is committed, and nothing with shares since */
bool sealing;         /* `seal --all` is decided, and no node has got all its shares since */
bool locked;          /* and it is committed */
byte early_shares;    /* nodes that have a share from before that */
byte stopped;         /* nodes that served at that commit, and were not sealed since */
byte kept_sealed;     /* nodes that have acknowledged `seal`, and got no shares since */

/*
 * A key operation on this node would be admitted now. Revisions never return, so one that is
 * decided earlier and committed now needs no step of its own.
 * Rust: server/node/src/commit/attempt.rs commit_with_retry release
 */
#define USES_KEYS(n) (node[n].phase == UNSEALED && SAME_KEYRING(entries[node[n].applied]) \
    && node[n].root == entries[node[n].applied].wrapped_by)

#define OPENS(r) (IN(r.root, held) && r.wrapped_by == r.root)

/*
 * Rust: server/jobs/src/backup.rs seal_epoch_of_last_rekey
 * Rust: server/diagnosis/src/warnings.rs storage_conditions
 */
#define REKEYED(r) (r.first_epoch < epoch_of[r.root] && r.seal_revision > base)
#define WARNS(r) (REKEYED(r) && r.saved_epoch < epoch_of[r.root] && DOES(status_warns))

#define NEEDS_VISIT(n) (!HAS_SECRETS(n) && !node[n].visited && IN(n, HEAD.members))

inline check() {
    REQUIRE(P1, !HEAD.first_epoch || OPENS(HEAD));
    REQUIRE(P1, !HAS_KEYS || IN(HEAD.row_key, HEAD.keys));
    REQUIRE(P2, !backed_up || IN(HEAD.root, backed_up) || WARNS(HEAD));
    REQUIRE(P3, !HEAD.unsealer || agreed_unsealer);
    REQUIRE(P4, !USES_KEYS(me) || !(locked || IN(me, stopped)));
    REQUIRE(P8, !HAS_SECRETS(me) || !IN(me, kept_sealed));
    WHEN(REKEY_IS_FINISHED, require_thief_locked_out())
}

inline hand_out(shares) {
    held = held | BIT(shares);
    older_shares = newest_shares;
    newest_shares = shares
}
