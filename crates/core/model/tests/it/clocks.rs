//! Decisions while a leap of the members' clocks is pending.

use strongroom_base::UnixMillis;
use strongroom_model::{
    AuthenticationFailure, Clocks, CreateKey, CreateToken, DecisionContext, PresentedCredentials,
    Refusal, Role, ScheduleKeyDeletion, authenticate, create_key, create_token, disable_key,
    schedule_key_deletion,
};

use crate::world::{World, key_ref};

const YEAR_AHEAD: UnixMillis = UnixMillis(365 * 86_400_000);

fn leapt(ctx: &DecisionContext<'_>) -> Clocks {
    Clocks { own: YEAR_AHEAD, median: Some(YEAR_AHEAD), is_leap_pending: true, ..ctx.clocks }
}

#[test]
fn a_pending_leap_starts_no_period_and_dates_nothing() {
    let (mut world, root) = World::new();
    let key = world.key(&root);
    let (caller, mut entropy) = (world.now.login(&root), world.now.entropy.clone());
    let ctx = world.now.context();
    let ctx = DecisionContext { clocks: leapt(&ctx), ..ctx };
    let refused = Some(Refusal::ClockLeap { median: YEAR_AHEAD });

    let deletion = ScheduleKeyDeletion::new(key_ref(key), 7).unwrap();
    assert_eq!(schedule_key_deletion(&ctx, &caller, &deletion).unwrap().result.err(), refused);
    for (seconds, expected) in [(60, refused), (0, None)] {
        let request = CreateToken::new("guest", Role::Auditor.number(), seconds).unwrap();
        let created = create_token(&ctx, &caller, &request, &mut entropy).unwrap();
        assert_eq!(created.result.err(), expected);
    }

    assert!(disable_key(&ctx, &caller, &key_ref(key)).unwrap().result.is_ok());
    let request = CreateKey::new(String::new(), 0, 0, String::new()).unwrap();
    let created = create_key(&ctx, &caller, &request, &mut entropy).unwrap();
    assert_eq!(created.result.unwrap().created, ctx.clocks.present);
}

#[test]
fn a_token_expires_by_the_clocks_of_a_majority_but_not_by_one() {
    let (mut world, root) = World::new();
    let token = world.token(&root, "guest", Role::Auditor, 3600);
    let ctx = world.now.context();
    let failure = |clocks| {
        let presented = PresentedCredentials::Token(ctx.index.row_id_for_token(&token));
        authenticate(&DecisionContext { clocks, ..ctx }, presented, None).unwrap().err()
    };
    assert_eq!(failure(Clocks { own: YEAR_AHEAD, ..ctx.clocks }), None);
    assert_eq!(failure(leapt(&ctx)), Some(AuthenticationFailure::Expired));
}
