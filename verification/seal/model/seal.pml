/*
 * The seal protocol (docs/internals/seal-protocol.md): three nodes, and one agreed log.
 *
 * This file lists the steps. Each is atomic, as the code is between two waits. A line "Rust:"
 * names a file below crates/, and the functions that the text after it stands for.
 */

#include "names.h" /* spin.py numbers the commands, guards and witnesses */
#include "state.pml"
#include "search.pml"
#include "thief.pml"
#include "properties.pml"
#include "lifecycle.pml"
#include "init.pml"
#include "unseal.pml"
#include "unattended.pml"
#include "custody.pml"
#include "sealing.pml"
#include "keyring.pml"
#include "rekey.pml"
#include "emergency.pml"
#include "backup.pml"
#include "log.pml"
#include "faults.pml"
#include "scene.pml"

proctype member(byte me) {
end:
    do
    /* What a node does by itself. */
    :: STEP(CAN_APPLY, apply_next())
    :: STEP(CAN_STORE_MARK, store_mark())
    :: STEP(CAN_CATCH_UP, catch_up())
    :: STEP(CAN_PROPOSE_RECORD, propose_record())
    :: STEP(CAN_COMMIT(RECORD), commit_record())
    :: STEP(CAN_ASK, ask_for_root())
    :: STEP(CAN_GIVE_UP, give_up())
    :: STEP(CAN_OFFER(LEFT), offer_root(LEFT))
    :: STEP(CAN_OFFER(RIGHT), offer_root(RIGHT))
    :: STEP(CAN_COMMIT(OFFER), commit_offer())
    :: STEP(UNSEALER_ANSWERS || ME.fetch == ANSWERED, receive_root())
    :: STEP(CAN_DECIDE(CEREMONY), decide_ceremony())
    :: STEP(CAN_HAND_OVER(LEFT), hand_over(LEFT))
    :: STEP(CAN_HAND_OVER(RIGHT), hand_over(RIGHT))
    :: STEP(CAN_PROPOSE_REKEY, propose_rekey())
    :: STEP(CAN_COMMIT(CEREMONY), commit_ceremony())
    :: STEP(CAN_DECIDE(ORDER), decide_order())
    :: STEP(CAN_COMMIT(ORDER), commit_order())
    :: STEP(CAN_CONFIRM_BACKUP, confirm_backup())

    /* What people do. */
    :: COMMAND(INIT, CAN_INIT, init_cluster())
    :: COMMAND(CONFIRM_INIT, CAN_CONFIRM_INIT, confirm_init())
    :: COMMAND(ONE_SHARE, TAKES(newest_shares), enter_one_share())
    :: COMMAND(SHARES, TAKES(newest_shares), enter_shares(newest_shares))
    :: COMMAND(OLD_SHARES, TAKES(older_shares), enter_shares(older_shares))
    :: COMMAND(SEAL, ME.up, seal_node())
    :: COMMAND(SEAL_ALL, CAN_SEAL_ALL, call(ORDER, SEAL_ALL, 0))
    :: COMMAND(MARK, CAN_CALL(ORDER) && UNATTENDED(MINE), call(ORDER, MARK, 0))
    :: COMMAND(ADD_UNSEALER, CAN_CALL(CEREMONY), agree_to_handover(ADD_UNSEALER))
    :: COMMAND(REMOVE_UNSEALER, CAN_CALL(ORDER) && MINE.unsealer, call(ORDER, REMOVE_UNSEALER, 0))
    :: COMMAND(OPEN_WINDOW, CAN_OPEN_WINDOW, agree_to_handover(OPEN_WINDOW))
    :: COMMAND(CLOSE_WINDOW, CAN_CALL(ORDER), call(ORDER, CLOSE_WINDOW, 0))
    :: COMMAND(ADD_MEMBER, CAN_CALL(ORDER) && MINE.members != ALL, call(ORDER, ADD_MEMBER, 0))
    :: COMMAND(REMOVE_MEMBER, CAN_CALL(ORDER) && MINE.members == ALL, call(ORDER, REMOVE_MEMBER, 0))
    :: COMMAND(BEGIN_REKEY, CAN_BEGIN_REKEY, begin_rekey(MINE.unsealer))
    :: COMMAND(BEGIN_BARE_REKEY, CAN_BEGIN_REKEY, begin_rekey(false))
    :: COMMAND(ONE_NEW_SHARE, CAN_ENTER_NEW, enter_new_shares(false))
    :: COMMAND(NEW_SHARES, CAN_ENTER_NEW, enter_new_shares(true))
    :: COMMAND(BEGIN_EMERGENCY, SERVING && CURRENT, begin_emergency())
    :: COMMAND(EMERGENCY_SHARES, CAN_ENTER_EMERGENCY, enter_emergency_shares())
    :: COMMAND(BACK_UP, CAN_BACK_UP, back_up())
    :: COMMAND(RESTORE, first_backup != NONE, restore())

    /* What goes wrong. */
    :: COMMAND(KILL, ME.up, kill())
    :: COMMAND(START, !ME.up && !ME.cut, start())
    :: COMMAND(RESTART, ME.up && !ME.cut, kill(); start())
    :: COMMAND(CUT, LINKED(me), ME.cut = true)
    :: COMMAND(HEAL, ME.cut, ME.cut = false)
    :: COMMAND(STALL, !ME.up && !ME.stalled, ME.stalled = true)
    :: COMMAND(RESUME, ME.stalled, ME.stalled = false)
    :: COMMAND(SNAPSHOT, CAN_APPLY && ME.applied + 1 < head, install_snapshot())
    :: COMMAND(EXPIRE, HEAD.window && !expired, expire())
    :: COMMAND(LOSE, RECORD.stage == PROPOSED, end_call(RECORD))
    :: COMMAND(LOSE, CEREMONY.stage != IDLE, end_call(CEREMONY))
    :: COMMAND(LOSE, ORDER.stage != IDLE, end_call(ORDER))
    :: COMMAND(LOSE, ME.fetch != IDLE, give_up())
    :: COMMAND(TIME_OUT, IS_AWAITED(CEREMONY), CEREMONY.awaited = false)
    :: COMMAND(REPEAT, IS_AWAITED(CEREMONY) && !CEREMONY.twice, CEREMONY.twice = true)
    :: COMMAND(REPEAT, IS_AWAITED(ORDER) && !ORDER.twice, ORDER.twice = true)

    /* P5: after the faults, the holders go once to each node that has stayed sealed. */
    :: STEP(calm && timeout && NEEDS_VISIT(me), ME.visited = true; enter_shares(HEAD.root))
    od
}

/* A node has these further steps if the search includes the keys in the keyring. */
proctype keyring_user(byte me) {
end:
    do
    :: STEP(CAN_ERASE, erase())
    :: COMMAND(ROTATE, CAN_CALL(ORDER), call(ORDER, ROTATE, 0))
    :: COMMAND(WRITE_ROW, CAN_CALL(ORDER), call(ORDER, WRITE_ROW, 0))
    /* The leader rewrites rows automatically. The configuration says which nodes can lead. */
    :: COMMAND(REWRITE, CAN_REWRITE, call(ORDER, REWRITE, 0))
    :: COMMAND(END_SESSIONS, HEAD.key_of_rekey, end_sessions())
    od
}

init {
    atomic {
        d_step { read_settings(); set_scene() };
        run member(0); run member(1); run member(2);
        WHEN(HAS_KEYS, run keyring_user(0); run keyring_user(1); run keyring_user(2))
    };
end:
    do
    :: d_step { unobserved && timeout -> observe() }
    :: d_step { mode == FREE && CHECKS(P5) && HEAD.first_epoch -> end_faults() }; break
    od;
accept: /* P5 also fails if the nodes never come to rest. */
    atomic {
        timeout && !NEEDS_VISIT(0) && !NEEDS_VISIT(1) && !NEEDS_VISIT(2) ->
        REQUIRE(P5, (MASK(USES_KEYS) & HEAD.members) == HEAD.members)
    }
}
