//! Changes that need a second person.

use strongroom_audit::{Operation, Reason};
use strongroom_base::{ChangeId, NodeId};
use strongroom_crypto::TokenSecret;
use strongroom_model::{
    AliasName, ApprovalRule, AssumeRole, AuthenticatedCaller, CreateToken, DecisionContext,
    DecisionOutcome, DesiredMemberList, EntityOptions, GroupName, MemberChange, NewKeyPolicy,
    ParsedPolicy, PolicyHolder, PolicyName, PresentedCredentials, PrincipalName,
    PrincipalReference, ReadError, Refusal, Role, RoleSettings, ScheduleKeyDeletion, SessionName,
    approve_change, assume_role, attach_policy, attach_role, authenticate, change_members,
    change_membership, create_access_key, create_alias, create_group, create_role, create_token,
    create_user, delete_policy, detach_role, disable_key, grant_emergency_access,
    parse_approval_rule, pending_changes, put_identity_provider, put_key_policy, put_policy,
    reject_change, renew_token, revoke_sessions, schedule_key_deletion, set_approval_rule,
    set_certificate_login, set_permissions_boundary, tag_resource, tag_user, update_role,
};
use strongroom_policy::PolicyKind;

use crate::world::{Counter, World, key_ref, tags};

pub(crate) const OPEN: &str =
    r#"{"Statement": {"Effect": "Allow", "Action": "*", "Resource": "*"}}"#;

pub(crate) fn rule() -> Option<ApprovalRule> {
    parse_approval_rule(true, 2).unwrap()
}

pub(crate) fn principal(name: &str) -> PrincipalReference {
    PrincipalReference::parse("principal", name).unwrap_or_else(|refusal| panic!("{refusal}"))
}

pub(crate) fn policy(name: &str) -> PolicyName {
    PolicyName::new("policy_name", name).unwrap_or_else(|refusal| panic!("{refusal}"))
}

pub(crate) fn document(text: &str) -> ParsedPolicy {
    ParsedPolicy::new(PolicyKind::Managed, text.to_owned()).unwrap_or_else(|it| panic!("{it}"))
}

/// A cluster with the rule, and two administrators.
pub(crate) fn two_persons() -> (World, TokenSecret, TokenSecret) {
    let (mut world, root) = World::new();
    let ann = world.require_second_person(&root);
    (world, root, ann)
}

impl World {
    /// The change that a call has to wait for.
    pub(crate) fn waits<R>(
        &mut self,
        by: &TokenSecret,
        decide: impl FnOnce(
            &DecisionContext<'_>,
            &AuthenticatedCaller,
            &mut Counter,
        ) -> Result<DecisionOutcome<R>, ReadError>,
    ) -> ChangeId {
        match self.administer(by, decide) {
            Err(Refusal::ApprovalRequired { change }) => change,
            Err(refusal) => panic!("{refusal}"),
            Ok(_) => panic!("one person was enough"),
        }
    }

    pub(crate) fn approve(&mut self, by: &TokenSecret, change: ChangeId) -> Result<(), Refusal> {
        self.administer(by, |ctx, by, _| approve_change(ctx, by, change))
    }

    /// Has a change made by one person and approved by another.
    pub(crate) fn with_approval<R>(
        &mut self,
        by: &TokenSecret,
        other: &TokenSecret,
        decide: impl Fn(
            &DecisionContext<'_>,
            &AuthenticatedCaller,
            &mut Counter,
        ) -> Result<DecisionOutcome<R>, ReadError>,
    ) -> Result<R, Refusal> {
        let change = self.waits(by, &decide);
        self.approve(other, change).unwrap_or_else(|refusal| panic!("{refusal}"));
        self.administer(by, decide)
    }

    /// Turns the rule on, and returns the token of the second administrator.
    pub(crate) fn require_second_person(&mut self, root: &TokenSecret) -> TokenSecret {
        let ann = self.token(root, "ann", Role::Administrator, 0);
        let ann = self.renew(&ann);
        self.with_approval(root, &ann, |ctx, by, _| set_approval_rule(ctx, by, rule())).unwrap();
        ann
    }

    /// Has a user replace its token by one that nobody else knows.
    pub(crate) fn renew(&mut self, token: &TokenSecret) -> TokenSecret {
        let new = TokenSecret::generate(&mut self.now.entropy);
        let renewed =
            self.administer(token, |ctx, by, entropy| renew_token(ctx, by, &new, entropy));
        renewed.map(drop).unwrap_or_else(|refusal| panic!("{refusal}"));
        new
    }

    pub(crate) fn waiting(&self, by: &TokenSecret) -> usize {
        let seen = pending_changes(&self.now.context(), &self.now.login(by)).unwrap();
        seen.unwrap_or_else(|refusal| panic!("{refusal}")).changes.len()
    }
}

#[test]
fn nobody_turns_the_rule_on_or_off_alone() {
    let (mut world, root) = World::new();
    let set = |rule| {
        move |ctx: &DecisionContext<'_>, by: &AuthenticatedCaller, _: &mut Counter| {
            set_approval_rule(ctx, by, rule)
        }
    };
    let change = world.waits(&root, set(rule()));
    assert_eq!(world.approve(&root, change), Err(Refusal::OwnChange));
    assert_eq!(world.waits(&root, set(rule())), change, "the same request is the same change");
    // Without the rule, one person is enough for all else.
    let copied = world.token(&root, "ann", Role::Administrator, 0);
    assert_eq!(world.approve(&copied, change), Err(Refusal::SharedCredentials));
    let further = world.token(&copied, "ann", Role::Administrator, 0);
    assert_eq!(world.approve(&further, change), Err(Refusal::SharedCredentials));
    let ann = world.renew(&copied);
    assert!(world.now.try_login(&copied).is_err(), "only one person has it now");
    world.approve(&ann, change).unwrap();
    world.administer(&root, set(rule())).unwrap();
    world.waits(&ann, set(None));
    world.with_approval(&ann, &root, set(None)).unwrap();
    world.token(&root, "bob", Role::User, 0);
}

#[test]
fn an_approval_serves_once_and_for_the_same_change_only() {
    let (mut world, root, ann) = two_persons();
    let closed = document(&OPEN.replace("Allow", "Deny"));
    let put = |document: &ParsedPolicy, world: &mut World| {
        world.administer(&root, |ctx, by, _| put_policy(ctx, by, &policy("p"), document, None))
    };
    let Err(Refusal::ApprovalRequired { change }) = put(&document(OPEN), &mut world) else {
        panic!("one person was enough");
    };
    world.approve(&ann, change).unwrap();
    let other = put(&closed, &mut world);
    assert!(matches!(other, Err(Refusal::ApprovalRequired { change: it }) if it != change));
    // Somebody else asks for the same: that is another change.
    let by_ann =
        world.waits(&ann, |ctx, by, _| put_policy(ctx, by, &policy("p"), &document(OPEN), None));
    assert_ne!(by_ann, change);
    put(&document(OPEN), &mut world).unwrap();
    assert_eq!(world.approve(&ann, change), Err(Refusal::ChangeNotFound));
    assert_eq!(world.waiting(&ann), 2);
    world.administer(&ann, |ctx, by, _| reject_change(ctx, by, by_ann)).unwrap();
    assert_eq!(world.waiting(&root), 1);
    assert!(matches!(put(&document(OPEN), &mut world), Err(Refusal::ApprovalRequired { .. })));
}

#[test]
fn a_change_expires_approved_or_not() {
    let (mut world, root, ann) = two_persons();
    let put = |ctx: &DecisionContext<'_>, by: &AuthenticatedCaller, _: &mut Counter| {
        put_policy(ctx, by, &policy("p"), &document(OPEN), None)
    };
    let key = world.key(&root);
    let schedule = |ctx: &DecisionContext<'_>, by: &AuthenticatedCaller, _: &mut Counter| {
        let request = ScheduleKeyDeletion::new(key_ref(key), 7).unwrap();
        schedule_key_deletion(ctx, by, &request)
    };
    let change = world.waits(&root, schedule);
    let other = world.waits(&root, put);
    world.approve(&ann, change).unwrap();
    world.stamp += 3 * 3_600_000;
    world.key(&root);
    assert_eq!(world.waiting(&root), 0);
    assert_eq!(world.approve(&ann, other), Err(Refusal::ChangeNotFound));
    assert_eq!(world.waits(&root, schedule), change, "it waits anew");
    assert_eq!(world.waiting(&root), 1);
    world.with_approval(&root, &ann, schedule).unwrap();
}

#[test]
fn a_session_counts_for_who_began_it() {
    let (mut world, root, ann) = two_persons();
    let named = |name| PrincipalName::new("name", name).unwrap_or_else(|it| panic!("{it}"));
    // She has no rights but those of the role.
    let eve = world.with_approval(&root, &ann, |ctx, by, entropy| {
        let request = CreateToken::new("eve", Role::Policy.number(), 0).unwrap();
        create_token(ctx, by, &request, entropy)
    });
    let eve = eve.unwrap_or_else(|refusal| panic!("{refusal}")).token;
    let own = TokenSecret::generate(&mut world.now.entropy);
    world
        .with_approval(&eve, &ann, |ctx, by, entropy| renew_token(ctx, by, &own, entropy))
        .map(drop)
        .unwrap_or_else(|refusal| panic!("{refusal}"));
    let eve = own;
    let trust = r#"{"Statement": {"Effect": "Allow", "Action": "sts:AssumeRole",
        "Principal": {"AWS": ["000000000000", "arn:aws:iam::000000000000:user/eve"]}}}"#;
    let settings = RoleSettings::new(Some(trust.to_owned()), None, None).unwrap();
    let ops = named("ops");
    world
        .with_approval(&root, &ann, |ctx, by, entropy| {
            create_role(ctx, by, &ops, &EntityOptions::default(), &settings, entropy)
        })
        .unwrap();
    let holder = PolicyHolder::Principal(principal("role/ops"));
    let administrators = policy("strongroom/AdministratorRole");
    world
        .with_approval(&root, &ann, |ctx, by, _| {
            attach_policy(ctx, by, &administrators, &holder, true)
        })
        .unwrap();
    let session = |world: &mut World, by: &TokenSecret| {
        let name = SessionName::new("session_name", "s-1").unwrap_or_else(|it| panic!("{it}"));
        let request = AssumeRole::new("ops", name, 0, String::new(), String::new()).unwrap();
        let begun =
            world.administer(by, |ctx, by, entropy| assume_role(ctx, by, &request, entropy));
        begun.unwrap_or_else(|refusal| panic!("{refusal}")).key
    };
    let (of_root, of_eve) = (session(&mut world, &root), session(&mut world, &eve));
    let change = world.waits(&root, |ctx, by, _| set_approval_rule(ctx, by, None));
    let approve = |world: &mut World, key| {
        let presented = PresentedCredentials::AccessKey(key);
        let caller = authenticate(&world.now.context(), presented, None).unwrap().unwrap();
        let decided = approve_change(&world.now.context(), &caller, change);
        world.commit(decided)
    };
    assert_eq!(approve(&mut world, &of_root), Err(Refusal::OwnChange));
    assert_eq!(approve(&mut world, &of_eve), Ok(()));
    let made = world.administer(&root, |ctx, by, _| set_approval_rule(ctx, by, None));
    assert_eq!(made, Ok(()));
}

fn renewal(
    new: &TokenSecret,
) -> impl Fn(
    &DecisionContext<'_>,
    &AuthenticatedCaller,
    &mut Counter,
) -> Result<DecisionOutcome<()>, ReadError> {
    |ctx, by, entropy| Ok(renew_token(ctx, by, new, entropy)?.map(drop))
}

/// Who created a token has a copy, and could renew it before its user does.
#[test]
fn who_creates_a_token_for_somebody_does_not_become_that_person() {
    let (mut world, root, ann) = two_persons();
    let token = |name: &'static str| {
        move |ctx: &DecisionContext<'_>, by: &AuthenticatedCaller, entropy: &mut Counter| {
            let request = CreateToken::new(name, Role::Administrator.number(), 0).unwrap();
            create_token(ctx, by, &request, entropy)
        }
    };
    let mut new = || TokenSecret::generate(&mut world.now.entropy);
    let (of_bob, of_root, of_eve) = (new(), new(), new());
    let copied = world.with_approval(&root, &ann, token("bob"));
    let copied = copied.unwrap_or_else(|refusal| panic!("{refusal}")).token;
    // What somebody creates with it, several people may have.
    let shared = world.with_approval(&copied, &ann, token("eve"));
    let shared = shared.unwrap_or_else(|refusal| panic!("{refusal}")).token;
    let refused = world.administer(&shared, renewal(&of_eve));
    assert_eq!(refused, Err(Refusal::SharedCredentials));

    let change = world.waits(&copied, renewal(&of_bob));
    assert_eq!(world.approve(&root, change), Err(Refusal::OwnChange));
    assert_eq!(world.approve(&copied, change), Err(Refusal::OwnChange));
    world.approve(&ann, change).unwrap();
    // The approval is for the token that bob has made.
    assert_ne!(world.waits(&copied, renewal(&of_root)), change);
    world.administer(&copied, renewal(&of_bob)).unwrap();
    let of_root = world.waits(&root, token("mallory"));
    world.approve(&of_bob, of_root).unwrap();
}

/// One administrator has taken access away from all others, and can't get another approval.
#[test]
fn holders_of_shares_make_an_administrator() {
    let (mut world, root, ann) = two_persons();
    let named = |name| PrincipalName::new("name", name).unwrap_or_else(|it| panic!("{it}"));
    let (ann_named, role) = (principal("ann"), Role::Administrator);
    world.administer(&root, |ctx, by, _| detach_role(ctx, by, &ann_named, role)).unwrap();
    let token = TokenSecret::generate(&mut world.now.entropy);
    let grant = |world: &mut World, name, token: &TokenSecret| {
        let mut entropy = world.now.entropy.clone();
        let granted =
            grant_emergency_access(&world.now.context(), 3, &named(name), token, &mut entropy);
        let Some(decision) = granted.unwrap()? else { return Ok(false) };
        assert_eq!(world.propose(&decision), strongroom_state::TransactionVerdict::Admitted);
        Ok(true)
    };
    assert_eq!(grant(&mut world, "ann", &token), Err(Refusal::PrincipalExists));
    assert_eq!(grant(&mut world, "eve", &token), Ok(true));
    assert_eq!(grant(&mut world, "eve", &token), Ok(false), "it is a repetition");
    let other = grant(&mut world, "mallory", &token);
    assert!(matches!(other, Err(Refusal::InvalidArgument { .. })));
    let change = world.waits(&token, |ctx, by, _| set_approval_rule(ctx, by, None));
    world.approve(&root, change).unwrap();
    assert!(world.now.try_login(&ann).is_err());
}

#[test]
fn an_approval_ends_with_the_rights_of_who_gave_it() {
    let (mut world, root, ann) = two_persons();
    let put = |ctx: &DecisionContext<'_>, by: &AuthenticatedCaller, _: &mut Counter| {
        put_policy(ctx, by, &policy("p"), &document(OPEN), None)
    };
    let change = world.waits(&root, put);
    world.approve(&ann, change).unwrap();
    let (ann, role) = (principal("ann"), Role::Administrator);
    world.administer(&root, |ctx, by, _| detach_role(ctx, by, &ann, role)).unwrap();
    assert_eq!(world.waits(&root, put), change);
}

#[test]
fn nobody_makes_limited_credentials_last() {
    let (mut world, root, ann) = two_persons();
    let short = world.token(&root, "root", Role::Administrator, 60);
    let token = |seconds| {
        move |ctx: &DecisionContext<'_>, by: &AuthenticatedCaller, entropy: &mut Counter| {
            let request = CreateToken::new("root", Role::Administrator.number(), seconds).unwrap();
            create_token(ctx, by, &request, entropy)
        }
    };
    world.waits(&short, token(0));
    world.waits(&short, token(3600));
    assert!(world.administer(&short, token(10)).is_ok());
    let key = |ctx: &DecisionContext<'_>, by: &AuthenticatedCaller, entropy: &mut Counter| {
        create_access_key(ctx, by, &principal("root"), entropy)
    };
    world.waits(&short, key);
    assert!(world.administer(&root, key).is_ok());
    assert_eq!(world.waiting(&ann), 3);
}

/// Each kind of change that gives access, deletes keys or changes the members.
#[test]
#[expect(clippy::too_many_lines, reason = "one table")]
fn whatever_gives_access_needs_a_second_person() {
    let (mut world, root, ann) = two_persons();
    let key = world.key(&root);
    let named = |name| PrincipalName::new("name", name).unwrap_or_else(|it| panic!("{it}"));
    let trust = r#"{"Statement": {"Effect": "Allow", "Action": "sts:AssumeRole",
        "Principal": {"AWS": "000000000000"}}}"#;
    let settings = || RoleSettings::new(Some(trust.to_owned()), None, None).unwrap();
    let group = GroupName::new("group", "g").unwrap_or_else(|it| panic!("{it}"));
    world
        .administer(&root, |ctx, by, _| create_group(ctx, by, &group, &EntityOptions::default()))
        .unwrap();
    world
        .administer(&root, |ctx, by, entropy| {
            create_user(ctx, by, &named("eve"), &EntityOptions::default(), entropy)
        })
        .unwrap();
    world
        .with_approval(&root, &ann, |ctx, by, entropy| {
            create_role(ctx, by, &named("ops"), &EntityOptions::default(), &settings(), entropy)
        })
        .unwrap();
    let (eve, managed) = (principal("eve"), policy("strongroom/KeyUser"));
    let to_eve = PolicyHolder::Principal(eve.clone());
    let to_group = PolicyHolder::Group(group.clone());
    type Call<'a> = Box<
        dyn Fn(
                &DecisionContext<'_>,
                &AuthenticatedCaller,
                &mut Counter,
            ) -> Result<Reason, ReadError>
            + 'a,
    >;
    fn refused<R>(decided: Result<DecisionOutcome<R>, ReadError>) -> Result<Reason, ReadError> {
        let decided = decided?;
        assert_eq!(decided.decision.event.outcome().reason(), Some(Reason::ApprovalRequired));
        Ok(decided.result.err().map_or(Reason::Internal, |refusal| refusal.reason()))
    }
    let members = DesiredMemberList::initial(&world.now.cluster, [NodeId::new(1).unwrap()]);
    let calls: Vec<(Operation, Call<'_>)> = vec![
        (
            Operation::PutPolicy,
            Box::new(|ctx, by, _| {
                refused(put_policy(ctx, by, &policy("p"), &document(OPEN), None))
            }),
        ),
        (
            Operation::AttachPolicy,
            Box::new(|ctx, by, _| refused(attach_policy(ctx, by, &managed, &to_eve, true))),
        ),
        (
            Operation::AttachPolicy,
            Box::new(|ctx, by, _| refused(attach_policy(ctx, by, &managed, &to_group, true))),
        ),
        (
            Operation::SetPermissionsBoundary,
            Box::new(|ctx, by, _| {
                refused(set_permissions_boundary(ctx, by, &eve, Some(&managed), false))
            }),
        ),
        (
            Operation::AddUserToGroup,
            Box::new(|ctx, by, _| refused(change_membership(ctx, by, &group, &eve, true))),
        ),
        (
            Operation::TagUser,
            Box::new(|ctx, by, _| refused(tag_user(ctx, by, &eve, &tags(&[("team", "a")])))),
        ),
        (
            Operation::SetCertificateLogin,
            Box::new(|ctx, by, _| refused(set_certificate_login(ctx, by, &eve, true, None))),
        ),
        (
            Operation::AttachRole,
            Box::new(|ctx, by, _| refused(attach_role(ctx, by, &eve, Role::User))),
        ),
        (
            Operation::CreateToken,
            Box::new(|ctx, by, entropy| {
                let request = CreateToken::new("mallory", Role::User.number(), 0).unwrap();
                refused(create_token(ctx, by, &request, entropy))
            }),
        ),
        (
            Operation::CreateAccessKey,
            Box::new(|ctx, by, entropy| refused(create_access_key(ctx, by, &eve, entropy))),
        ),
        (
            Operation::UpdateRole,
            Box::new(|ctx, by, _| {
                let settings = RoleSettings::new(None, Some(7200), None).unwrap();
                refused(update_role(ctx, by, &principal("role/ops"), &settings))
            }),
        ),
        (
            Operation::PutIdentityProvider,
            Box::new(|ctx, by, _| {
                let named = ("id.example.com", "https://id.example.com");
                refused(put_identity_provider(
                    ctx,
                    by,
                    named,
                    &["a".to_owned()].into(),
                    ("", ""),
                    None,
                ))
            }),
        ),
        (
            Operation::PutKeyPolicy,
            Box::new(|ctx, by, _| {
                let text = r#"{"Statement": {"Effect": "Allow", "Action": "kms:*", "Resource": "*",
                "Principal": {"AWS": "000000000000"}}}"#;
                let policy = NewKeyPolicy::new(text.to_owned(), false).unwrap();
                refused(put_key_policy(ctx, by, &key_ref(key), &policy))
            }),
        ),
        (
            Operation::ScheduleKeyDeletion,
            Box::new(|ctx, by, _| {
                let request = ScheduleKeyDeletion::new(key_ref(key), 7).unwrap();
                refused(schedule_key_deletion(ctx, by, &request))
            }),
        ),
        (
            Operation::TagResource,
            Box::new(|ctx, by, _| {
                refused(tag_resource(ctx, by, &key_ref(key), &tags(&[("team", "a")]), None))
            }),
        ),
        (
            Operation::CreateAlias,
            Box::new(|ctx, by, _| {
                let name = AliasName::new("alias_name", "alias/orders").unwrap();
                refused(create_alias(ctx, by, &name, &key_ref(key)))
            }),
        ),
        (
            Operation::CreateRole,
            Box::new(|ctx, by, entropy| {
                refused(create_role(
                    ctx,
                    by,
                    &named("more"),
                    &EntityOptions::default(),
                    &settings(),
                    entropy,
                ))
            }),
        ),
        (
            Operation::AddMember,
            Box::new(|ctx, by, _| {
                let change = MemberChange::Add(NodeId::new(2).unwrap());
                let present = (&members, strongroom_base::Revision::ABSENT);
                refused(change_members(ctx, by, present, change, &[], |_| {
                    panic!("nothing to sign")
                }))
            }),
        ),
    ];
    for (operation, call) in calls {
        let caller = world.now.login(&root);
        let mut entropy = world.now.entropy.clone();
        let reason = call(&world.now.context(), &caller, &mut entropy).unwrap();
        assert_eq!(reason, Reason::ApprovalRequired, "{operation}");
    }
    // Whoever takes access away, or makes a token for itself, waits for nobody.
    world.token(&root, "root", Role::Administrator, 60);
    world.administer(&root, |ctx, by, _| disable_key(ctx, by, &key_ref(key))).unwrap();
    let ops = principal("role/ops");
    world.administer(&root, |ctx, by, _| revoke_sessions(ctx, by, &ops)).unwrap();
    let (ann_named, role) = (principal("ann"), Role::Administrator);
    world.administer(&root, |ctx, by, _| detach_role(ctx, by, &ann_named, role)).unwrap();
    assert!(world.now.try_login(&ann).is_err());
    let missing = world.administer(&root, |ctx, by, _| delete_policy(ctx, by, &policy("p")));
    assert_eq!(missing, Err(Refusal::PolicyNotFound));
}
