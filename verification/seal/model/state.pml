/* The state of the cluster and of its nodes. A root key and its shares are one number, from 1. */

#define ENTRIES 10
#define ROOTS 6
#define KEYS 6
#define NONE 15

/* Sets of nodes, and of keys. */
#define BIT(n) (1 << (n))
#define IN(n, set) (((set) >> (n)) & 1)
#define ALL 7
#define MASK(holds) (holds(0) | holds(1) << 1 | holds(2) << 2)

/*
 * The records after an entry of the log. A revision is the index of the entry that wrote it.
 * Rust: server/node/src/secrets/records.rs read_plain_records
 */
typedef Records {
    /* The seal's configuration. */
    unsigned seal_revision : 4;
    unsigned root : 3;             /* whose shares it accepts */
    unsigned unsealer : 1;         /* it has that root key, wrapped for an unsealer */
    unsigned window : 3;           /* the members that a maintenance window names */
    unsigned released : 1;         /* for the present history */
    unsigned marked_at : 4;        /* stored instead of a release */
    /* The keyring. */
    unsigned keyring_revision : 4;
    unsigned wrapped_by : 3;
    /* The keys of keyring.pml. All are 0 unless the configuration asks for them. */
    unsigned keys : KEYS;          /* the set of keys in the keyring */
    unsigned barrier_key : 3;      /* the newest one */
    unsigned session_key : 3;      /* the newest one */
    unsigned key_of_rekey : 3;     /* the newest barrier key just after the rekey */
    unsigned row_key : 3;          /* the barrier key that encrypts the row */
    unsigned superseded_key : 3;   /* the same for a superseded row in this entry */
    /* The others. */
    unsigned sealed_at : 4;        /* the last `seal --all` */
    unsigned members : 3;
    byte first_epoch;              /* the unseal mark */
    byte saved_epoch               /* of the newest confirmed backup */
}

Records entries[ENTRIES];
byte head;                         /* the last committed entry */
byte base;                         /* the entry of the last restore */
byte roots;                        /* how many were made */
byte epoch_of[ROOTS];

/* Time moves only when a mark is made: the code compares nothing else with a clock. */
byte instant = 1;
bool expired;                      /* the window's end has passed */

/* Stages of a call, and of a request for the root key. */
#define IDLE 0
#define WAITING 1
#define HANDING_OVER 2
#define PROPOSED 3
#define ANSWERED 3

typedef Call {
    unsigned kind : 6;             /* its command; for a record, the way */
    unsigned stage : 2;
    unsigned view : 4;             /* the entry on which it was decided */
    unsigned value : 4;            /* a root key, a time or a node */
    unsigned named : 3;            /* the members in its terms */
    unsigned unsealer : 1;         /* its terms name the unsealer */
    unsigned awaited : 1;          /* somebody waits for the verdict */
    unsigned twice : 1             /* it arrives again */
}

/* Phases. The code calls both in the middle "verifying". */
#define SEALED 0
#define CATCHING_UP 1
#define RECORDING 2
#define UNSEALED 3

/* Ways to the root key. */
#define BY_SHARES 1
#define BY_INIT 2
#define BY_ITSELF 3                /* from the unsealer, or from a member */

typedef Node {
    unsigned up : 1;
    unsigned cut : 1;
    unsigned stalled : 1;          /* its unsealer hangs */
    unsigned fast : 1;             /* its clock is ahead */
    unsigned applied : 4;
    unsigned phase : 2;
    unsigned way : 2;
    unsigned root : 3;
    unsigned expected : ROOTS;     /* root keys of rekeys */
    unsigned marked : 1;
    unsigned mark_stored : 1;
    unsigned opened_at : 4;
    unsigned earlier_until : 4;
    unsigned first_share_at : 4;   /* 0 unless it has some shares, but too few */
    unsigned fetch : 2;            /* its request for the root key */
    unsigned fetch_way : 2;
    unsigned fetch_view : 4;
    unsigned round_over : 1;       /* it was sealed since that request */
    unsigned rekey : 3;            /* the new root key of a rekey that was begun here */
    unsigned rekey_named : 3;
    unsigned rekey_unsealer : 1;
    unsigned emergency : 3;        /* emergency access waits for the shares of this root key */
    unsigned visited : 1;
    unsigned erased : 1;           /* it has run the erasure after a rekey */
    unsigned oldest : 4;           /* the oldest entry whose state is in its files */
    /* These four can be under way at once. */
    Call record;                   /* of its unsealing */
    Call offer;                    /* of the root key, to a member in a window */
    Call ceremony;                 /* `init`, and what needs shares */
    Call order                     /* what an operator or administrator does alone */
}

Node node[3];
byte i;                            /* for loops; 0 between steps */

#define ME node[me]
#define LEFT ((me + 1) % 3)
#define RIGHT ((me + 2) % 3)
#define RECORD ME.record
#define OFFER ME.offer
#define CEREMONY ME.ceremony
#define ORDER ME.order
#define HEAD entries[head]
#define MINE entries[ME.applied]
#define SEEN(c) entries[c.view]
#define CLOCK (instant + 4 * ME.fast)
#define LATER(a, b) ((a) > (b) -> (a) : (b))

#define REACHED(n) (node[n].up && !node[n].cut)
#define LINKED(n) (REACHED(n) && REACHED(0) + REACHED(1) + REACHED(2) >= 2)
#define HAS_SECRETS(n) (node[n].phase != SEALED)
#define HAS_SHARE(n) (node[n].first_share_at != 0)
#define SERVING (ME.phase == UNSEALED)

/* Rust: server/node/src/replica/read_index.rs wait */
#define CURRENT (ME.applied == head && LINKED(me))

/* Rust: core/model/src/cluster/custody.rs has_unattended_unseal is_unattended_unseal_blocked open_window */
#define UNATTENDED(r) (r.unsealer || r.window)
#define IS_MARKED(r) (UNATTENDED(r) && !r.released)
#define WINDOW(r) (expired || IS_MARKED(r) -> 0 : r.window)

/* Rust: core/model/src/decision_context.rs add_common_reads */
#define SAME_KEYRING(r) GUARD(keyring_unchanged, r.keyring_revision == HEAD.keyring_revision)
/* Rust: core/state/src/guards.rs holds */
#define SAME_SEAL(r) (r.seal_revision == HEAD.seal_revision)

inline copy_seal(source) {
    HEAD.root = source.root;
    HEAD.unsealer = source.unsealer;
    HEAD.window = source.window;
    HEAD.released = source.released;
    HEAD.marked_at = source.marked_at
}

inline copy_keys(keyring) {
    HEAD.keys = keyring.keys;
    HEAD.barrier_key = keyring.barrier_key;
    HEAD.session_key = keyring.session_key
}

inline append_copy(original) {
    head++;
    assert(head < ENTRIES);
    copy_seal(original);
    HEAD.seal_revision = original.seal_revision;
    HEAD.keyring_revision = original.keyring_revision;
    HEAD.wrapped_by = original.wrapped_by;
    copy_keys(original);
    HEAD.key_of_rekey = original.key_of_rekey;
    HEAD.row_key = original.row_key;
    HEAD.sealed_at = original.sealed_at;
    HEAD.members = original.members;
    HEAD.first_epoch = original.first_epoch;
    HEAD.saved_epoch = original.saved_epoch
}

inline append() { append_copy(entries[head - 1]) }

/* A transaction writes a whole record, made from the one that its node saw. */
inline write_seal(seen) { copy_seal(seen); HEAD.seal_revision = head }
inline write_keyring(seen, key) {
    copy_keys(seen); HEAD.wrapped_by = key; HEAD.keyring_revision = head
}

inline make_root() { roots++; epoch_of[roots] = epoch_of[MINE.root] + 1 }
