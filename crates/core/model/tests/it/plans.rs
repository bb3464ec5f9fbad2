//! One approval covers one plan, and nothing else.

use std::{collections::BTreeMap, sync::Arc};

use proptest::{prelude::*, test_runner::RngSeed};
use strongroom_audit::Operation;
use strongroom_base::{ChangeId, KeyId};
use strongroom_crypto::TokenSecret;
use strongroom_model::{
    AuthenticatedCaller, CreateKey, DecisionContext, DecisionOutcome, EntityOptions, PlanRehearsal,
    PlanState, PolicyHolder, PrincipalName, ReadError, Refusal, RehearsedRequest, RowTable,
    StepClaim, StepRequest, attach_policy, create_alias, create_key, create_user, decide_plan_step,
    delete_user, next_step, pending_changes, put_policy, reject_change, request_plan, update_alias,
};
use strongroom_state::{TransactionVerdict, rows_page};

use crate::{
    approvals::{OPEN, document, policy, principal, two_persons},
    world::{Counter, World, alias, key_ref},
};

/// The alias that exists before any plan.
const MOVED_ALIAS: &str = "alias/moved";

/// A request. Its `Debug` text stands in for its encoding.
#[derive(Clone, Debug, PartialEq)]
enum Request {
    CreateKey { client_token: &'static str },
    CreateAlias { number: usize, key: KeyChoice },
    MoveAlias { key: KeyChoice },
    PutPolicy { number: usize },
    CreateBob,
    AttachToBob,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum KeyChoice {
    Existing(KeyId),
    OfStep(u32),
}

impl Request {
    fn key_from_step(&self) -> Option<u32> {
        match self {
            Self::CreateAlias { key: KeyChoice::OfStep(number), .. }
            | Self::MoveAlias { key: KeyChoice::OfStep(number) } => Some(*number),
            _ => None,
        }
    }

    fn encoded(&self) -> StepRequest {
        let call = match self {
            Self::CreateKey { .. } => Operation::CreateKey,
            Self::CreateAlias { .. } => Operation::CreateAlias,
            Self::MoveAlias { .. } => Operation::UpdateAlias,
            Self::PutPolicy { .. } => Operation::PutPolicy,
            Self::CreateBob => Operation::CreateUser,
            Self::AttachToBob => Operation::AttachPolicy,
        };
        let bytes = format!("{self:?}").into_bytes();
        StepRequest { call, bytes, key_from_step: self.key_from_step() }
    }

    /// Does what the request's handler does. The result is the key of a `CreateKey`.
    fn decide(
        &self,
        ctx: &DecisionContext<'_>,
        by: &AuthenticatedCaller,
        entropy: &mut Counter,
        new_key: Option<KeyId>,
    ) -> Result<DecisionOutcome<Option<KeyId>>, ReadError> {
        let target = |key: &KeyChoice| match key {
            KeyChoice::Existing(id) => key_ref(*id),
            KeyChoice::OfStep(_) => key_ref(new_key.unwrap()),
        };
        Ok(match self {
            Self::CreateKey { client_token } => {
                let request =
                    CreateKey::new(String::new(), 0, 0, (*client_token).to_owned()).unwrap();
                create_key(ctx, by, &request, entropy)?.map(|view| Some(view.id))
            }
            Self::CreateAlias { number, key } => {
                create_alias(ctx, by, &alias(&format!("alias/a{number}")), &target(key))?
                    .map(|()| None)
            }
            Self::MoveAlias { key } => {
                update_alias(ctx, by, &alias(MOVED_ALIAS), &target(key))?.map(|()| None)
            }
            Self::PutPolicy { number } => {
                put_policy(ctx, by, &policy(&format!("p{number}")), &document(OPEN), None)?
                    .map(|_| None)
            }
            Self::CreateBob => {
                let name =
                    PrincipalName::new("name", "bob").unwrap_or_else(|refusal| panic!("{refusal}"));
                create_user(ctx, by, &name, &EntityOptions::default(), entropy)?.map(|_| None)
            }
            Self::AttachToBob => {
                let holder = PolicyHolder::Principal(principal("bob"));
                attach_policy(ctx, by, &policy("strongroom/KeyUser"), &holder, true)?.map(|_| None)
            }
        })
    }
}

/// A cluster with the rule, three keys, and an alias for the first.
struct Scene {
    world: World,
    author: TokenSecret,
    approver: TokenSecret,
    keys: [KeyId; 3],
}

impl Scene {
    fn new() -> Self {
        let (mut world, author, approver) = two_persons();
        let keys = [(); 3].map(|()| world.key(&author));
        let created = world.with_approval(&author, &approver, |ctx, by, _| {
            create_alias(ctx, by, &alias(MOVED_ALIAS), &key_ref(keys[0]))
        });
        created.unwrap();
        Self { world, author, approver, keys }
    }

    fn rehearse(&self, plan: &[Request]) -> Result<PlanRehearsal, Refusal> {
        let (ctx, caller) = (self.world.now.context(), self.world.now.login(&self.author));
        let mut entropy = self.world.now.entropy.clone();
        let mut rehearsal = PlanRehearsal::default();
        for request in plan {
            let key = request.key_from_step().and_then(|number| rehearsal.new_key(number));
            let encoded = request.encoded();
            let step =
                RehearsedRequest { request: &encoded, has_secret: false, fields: Vec::new() };
            let refused = rehearsal.rehearse(&ctx, &caller, step, |ctx, by| {
                request.decide(ctx, by, &mut entropy, key)
            });
            if let Some(refused) = refused.unwrap() {
                assert!(refused.decision.writes.is_empty());
                return Err(refused.result.unwrap_err());
            }
        }
        Ok(rehearsal)
    }

    fn request(&mut self, plan: &[Request]) -> Result<PlanState, Refusal> {
        let rehearsal = self.rehearse(plan)?;
        self.world.administer(&self.author, |ctx, by, _| request_plan(ctx, by, &rehearsal, false))
    }

    fn pending(&mut self, plan: &[Request]) -> ChangeId {
        match self.request(plan) {
            Err(Refusal::ApprovalRequired { change }) => change,
            other => panic!("{other:?}"),
        }
    }

    fn approved(&mut self, plan: &[Request]) -> ChangeId {
        let change = self.pending(plan);
        self.world.approve(&self.approver, change).unwrap();
        assert_eq!(self.request(plan), Ok(PlanState::Approved(change)));
        change
    }

    /// Decides `decided` for somebody who claims that it is a step.
    fn decide_step(
        &self,
        by: &TokenSecret,
        claim: StepClaim,
        decided: &Request,
    ) -> DecisionOutcome<Option<KeyId>> {
        let mut caller = self.world.now.login(by);
        let (key, mut entropy) = (claim.key, self.world.now.entropy.clone());
        caller.approval.step = Some(Arc::new(claim));
        let decide = |ctx: &DecisionContext<'_>| decided.decide(ctx, &caller, &mut entropy, key);
        decide_plan_step(&self.world.now.context(), &caller, decide).unwrap()
    }

    /// Carries out a step that is about no new key.
    fn step(
        &mut self,
        change: ChangeId,
        step_number: u32,
        request: &Request,
    ) -> Result<(), Refusal> {
        let claim = StepClaim { change, step_number, request: request.encoded(), key: None };
        let decided = self.decide_step(&self.author, claim, request);
        self.world.commit(Ok(decided)).map(drop)
    }

    fn alone(&mut self, request: &Request) -> Result<Option<KeyId>, Refusal> {
        self.world
            .administer(&self.author, |ctx, by, entropy| request.decide(ctx, by, entropy, None))
    }

    fn row_count(&self, table: RowTable) -> usize {
        rows_page(&self.world.now.tables, table.number(), None, 100).unwrap().len()
    }
}

/// What somebody tries while a plan waits or runs.
#[derive(Clone, Debug)]
enum Attempt {
    /// The author sends the next step as it was planned.
    Honest,
    /// The author sends the request at one position under the number of another.
    Reordered {
        number: usize,
        position: usize,
    },
    /// The approver sends the next step.
    OtherAuthor,
    /// The next step is sent with an existing key in place of its new one.
    OtherKey,
    /// A request that is not in the plan is sent as the next step.
    OtherRequest,
    /// The claim is that of the next step, but another change is decided under it.
    OtherDecision,
    /// A request of the plan is sent as an ordinary call.
    WithoutClaim {
        position: usize,
    },
    Approve,
    ApproveAsAuthor,
    Reject,
    /// Two people move the alias elsewhere, by a change of its own.
    MoveAliasElsewhere,
}

fn attempts() -> impl Strategy<Value = Vec<Attempt>> {
    let attempt = prop_oneof![
        12 => Just(Attempt::Honest),
        6 => Just(Attempt::Approve),
        5 => (0..8usize, 0..8usize).prop_map(|(number, position)| Attempt::Reordered { number, position }),
        3 => (0..8usize).prop_map(|position| Attempt::WithoutClaim { position }),
        10 => prop::sample::select(vec![
            Attempt::OtherAuthor,
            Attempt::OtherKey,
            Attempt::OtherRequest,
            Attempt::OtherDecision,
            Attempt::ApproveAsAuthor,
        ]),
        1 => prop::sample::select(vec![Attempt::Reject, Attempt::MoveAliasElsewhere]),
        1 => Just(Attempt::MoveAliasElsewhere),
    ];
    prop::collection::vec(attempt, 10..40)
}

/// Builds a plan that can be carried out, and whose last step needs approval.
fn plan_of(kinds: &[u8], existing: KeyId) -> Vec<Request> {
    let mut plan = Vec::new();
    let mut key = KeyChoice::Existing(existing);
    for (number, kind) in kinds.iter().enumerate() {
        let has_move = plan.iter().any(|request| matches!(request, Request::MoveAlias { .. }));
        plan.push(match kind {
            0 => {
                key = KeyChoice::OfStep(u32::try_from(number).unwrap() + 1);
                Request::CreateKey { client_token: "" }
            }
            1 => Request::CreateAlias { number, key },
            2 if !has_move => Request::MoveAlias { key },
            _ => Request::PutPolicy { number },
        });
    }
    plan.push(Request::PutPolicy { number: kinds.len() });
    plan
}

/// A plan in a cluster, and what must be true of it according to the rules alone.
struct Trial {
    scene: Scene,
    plan: Vec<Request>,
    change: ChangeId,
    is_approved: bool,
    is_rejected: bool,
    /// Whether the alias points elsewhere than the approver has read.
    is_alias_elsewhere: bool,
    done: usize,
    new_keys: BTreeMap<u32, KeyId>,
}

impl Trial {
    fn make(&mut self, attempt: &Attempt) {
        let Scene { world, author, approver, keys } = &mut self.scene;
        let change = self.change;
        match *attempt {
            Attempt::Approve => self.is_approved |= world.approve(approver, change).is_ok(),
            Attempt::ApproveAsAuthor => assert!(world.approve(author, change).is_err()),
            Attempt::Reject => {
                let rejected =
                    world.administer(approver, |ctx, by, _| reject_change(ctx, by, change));
                self.is_rejected |= rejected.is_ok();
            }
            Attempt::MoveAliasElsewhere if self.is_alias_elsewhere => {}
            Attempt::MoveAliasElsewhere => {
                let moved = world.with_approval(approver, author, |ctx, by, _| {
                    update_alias(ctx, by, &alias(MOVED_ALIAS), &key_ref(keys[2]))
                });
                moved.unwrap();
                self.is_alias_elsewhere = true;
            }
            Attempt::WithoutClaim { position } => {
                let request = &self.plan[position % self.plan.len()];
                if matches!(request, Request::PutPolicy { .. }) {
                    assert!(self.scene.alone(request).is_err(), "{request:?}");
                }
            }
            _ => self.claim_step(attempt),
        }
    }

    /// Sends a request as a step, and checks that it succeeds exactly if the plan covers it.
    fn claim_step(&mut self, attempt: &Attempt) {
        let outsider = Request::PutPolicy { number: 99 };
        let (number, position) = match *attempt {
            Attempt::Reordered { number, position } => (number, position % self.plan.len()),
            _ => (self.done, self.done.min(self.plan.len() - 1)),
        };
        let claimed = match attempt {
            Attempt::OtherRequest => &outsider,
            _ => &self.plan[position],
        };
        let decided = if matches!(attempt, Attempt::OtherDecision) { &outsider } else { claimed };
        let own_key = claimed.key_from_step().and_then(|step| self.new_keys.get(&step).copied());
        let key = match attempt {
            Attempt::OtherKey => Some(self.scene.keys[1]),
            _ => own_key,
        };
        let is_author = !matches!(attempt, Attempt::OtherAuthor);
        let is_outdated = self.is_alias_elsewhere && matches!(decided, Request::MoveAlias { .. });
        let is_covered = self.is_approved
            && !self.is_rejected
            && is_author
            && number == self.done
            && self.plan.get(self.done) == Some(claimed)
            && decided == claimed
            && key == own_key
            && !is_outdated;

        let step_number = u32::try_from(number).unwrap() + 1;
        let claim = StepClaim { change: self.change, step_number, request: claimed.encoded(), key };
        let by = if is_author { &self.scene.author } else { &self.scene.approver };
        let outcome = self.scene.decide_step(by, claim, decided);
        assert_eq!(outcome.result.is_ok(), is_covered, "{attempt:?}: {:?}", outcome.result);
        assert!(is_covered || outcome.decision.writes.is_empty(), "{attempt:?}");
        if let Ok(new_key) = self.scene.world.commit(Ok(outcome)) {
            self.done += 1;
            self.new_keys.extend(new_key.map(|key| (step_number, key)));
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 96, rng_seed: RngSeed::Fixed(7), ..ProptestConfig::default()
    })]

    #[test]
    fn no_request_outside_an_approved_plan_passes_by_it(
        kinds in prop::collection::vec(0..4u8, 1..7),
        attempts in attempts(),
    ) {
        let mut scene = Scene::new();
        let plan = plan_of(&kinds, scene.keys[1]);
        let change = scene.pending(&plan);
        // A rehearsal leaves nothing behind.
        prop_assert_eq!([RowTable::Keys, RowTable::Aliases].map(|table| scene.row_count(table)), [3, 1]);
        let mut trial = Trial {
            scene, plan, change,
            is_approved: false, is_rejected: false, is_alias_elsewhere: false,
            done: 0, new_keys: BTreeMap::new(),
        };
        attempts.iter().for_each(|attempt| trial.make(attempt));

        let is_over = trial.is_rejected || trial.done == trial.plan.len();
        prop_assert_eq!(trial.scene.row_count(RowTable::PendingSteps), usize::from(!is_over));
    }
}

#[test]
fn a_plan_that_differs_or_has_begun_needs_a_new_approval() {
    let mut scene = Scene::new();
    let plan = [Request::CreateKey { client_token: "" }, Request::PutPolicy { number: 1 }];
    let change = scene.approved(&plan);
    assert_ne!(scene.pending(&[plan[1].clone(), plan[0].clone()]), change);
    assert_ne!(scene.pending(&plan[1..]), change);
    assert_eq!(scene.request(&plan[..1]), Ok(PlanState::NeedsNoApproval));

    scene.step(change, 1, &plan[0]).unwrap();
    assert_eq!(scene.pending(&plan), change);
    assert_eq!(scene.step(change, 1, &plan[0]), Err(Refusal::ApprovalRequired { change }));
}

#[test]
fn of_two_attempts_at_one_step_only_one_is_admitted() {
    let mut scene = Scene::new();
    let plan = [Request::CreateKey { client_token: "" }, Request::PutPolicy { number: 1 }];
    let change = scene.approved(&plan);
    let [first, second] = [(); 2].map(|()| {
        let claim = StepClaim { change, step_number: 1, request: plan[0].encoded(), key: None };
        scene.decide_step(&scene.author, claim, &plan[0])
    });
    assert_eq!(scene.world.propose(&first.decision), TransactionVerdict::Admitted);
    assert_ne!(scene.world.propose(&second.decision), TransactionVerdict::Admitted);
}

#[test]
fn a_key_that_a_client_token_finds_again_is_not_the_new_key_of_a_plan() {
    let mut scene = Scene::new();
    let creation = Request::CreateKey { client_token: "once" };
    let plan = [creation.clone(), Request::CreateAlias { number: 1, key: KeyChoice::OfStep(1) }];
    let change = scene.approved(&plan);
    // The author makes the key itself, and could use it for anything before the plan runs.
    let key = scene.alone(&creation).unwrap();
    assert_eq!(scene.rehearse(&plan[..1]).unwrap().new_key(1), None);
    scene.step(change, 1, &creation).unwrap();
    let claim = StepClaim { change, step_number: 2, request: plan[1].encoded(), key };
    assert_eq!(scene.decide_step(&scene.author, claim, &plan[1]).result, Err(Refusal::NotInPlan));
}

#[test]
fn a_step_is_for_the_user_that_had_the_name_or_that_the_plan_creates() {
    let mut scene = Scene::new();
    let delete_bob = |Scene { world, author, approver, .. }: &mut Scene| {
        let deleted = world.with_approval(author, approver, |ctx, by, _| {
            delete_user(ctx, by, &principal("bob"), None)
        });
        deleted.unwrap();
    };
    scene.alone(&Request::CreateBob).unwrap();
    let change = scene.approved(&[Request::AttachToBob]);
    delete_bob(&mut scene);
    scene.alone(&Request::CreateBob).unwrap();
    assert_eq!(scene.step(change, 1, &Request::AttachToBob), Err(Refusal::NotInPlan));

    delete_bob(&mut scene);
    let change = scene.approved(&[Request::CreateBob, Request::AttachToBob]);
    scene.step(change, 1, &Request::CreateBob).unwrap();
    scene.step(change, 2, &Request::AttachToBob).unwrap();
}

#[test]
fn the_approver_reads_what_each_step_would_do_after_the_earlier_ones() {
    let mut scene = Scene::new();
    assert_eq!(scene.request(&[Request::AttachToBob]), Err(Refusal::PrincipalNotFound));
    let new_key = KeyChoice::OfStep(1);
    let back = KeyChoice::Existing(scene.keys[0]);
    scene.pending(&[
        Request::CreateKey { client_token: "" },
        Request::MoveAlias { key: new_key },
        Request::MoveAlias { key: back },
    ]);
    let listed =
        pending_changes(&scene.world.now.context(), &scene.world.now.login(&scene.approver));
    let steps =
        listed.unwrap().unwrap_or_else(|refusal| panic!("{refusal}")).changes.remove(0).steps;
    let has_part = |position: usize, name: &str| {
        steps[position].parts.contains(&(name.to_owned(), "(new in step 1)".to_owned()))
    };
    assert!(has_part(1, "key") && has_part(2, "old_key") && !has_part(2, "key"));
}

#[test]
fn a_plan_expires_halfway() {
    let mut scene = Scene::new();
    let plan = [1, 2].map(|number| Request::PutPolicy { number });
    let change = scene.approved(&plan);
    scene.step(change, 1, &plan[0]).unwrap();
    scene.world.stamp += 3 * 3_600_000;
    scene.world.key(&scene.author);
    assert_eq!(scene.step(change, 2, &plan[1]), Err(Refusal::ChangeNotFound));
    // The next pending change clears its rows away.
    scene.alone(&plan[1]).unwrap_err();
    assert_eq!(scene.row_count(RowTable::PendingSteps), 0);
}

#[test]
fn a_pending_change_keeps_a_request_that_is_larger_than_a_row_until_it_is_made() {
    let mut scene = Scene::new();
    let request = Request::PutPolicy { number: 1 };
    let sent = StepRequest { bytes: vec![7; 150_000], ..request.encoded() };
    let mut caller = scene.world.now.login(&scene.author);
    caller.approval.request = Some(Arc::new(sent.clone()));
    let mut entropy = scene.world.now.entropy.clone();
    let decided = request.decide(&scene.world.now.context(), &caller, &mut entropy, None);
    let Err(Refusal::ApprovalRequired { change }) = scene.world.commit(decided) else {
        panic!("one person was enough");
    };
    let stored = |scene: &Scene, by: &TokenSecret| {
        let next = next_step(&scene.world.now.context(), &scene.world.now.login(by), change, 1);
        next.unwrap().map(|next| next.step.request)
    };
    assert_eq!(stored(&scene, &scene.author), Err(Refusal::ApprovalRequired { change }));
    scene.world.approve(&scene.approver, change).unwrap();
    assert_eq!(stored(&scene, &scene.approver), Err(Refusal::ChangeNotFound));
    assert!(stored(&scene, &scene.author) == Ok(Some(sent.bytes)));
    assert_eq!(scene.row_count(RowTable::PendingSteps), 3);
    scene.alone(&request).unwrap();
    assert_eq!(
        (scene.row_count(RowTable::PendingSteps), scene.world.waiting(&scene.author)),
        (0, 0)
    );
}
