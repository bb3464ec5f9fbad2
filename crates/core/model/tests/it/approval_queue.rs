//! No caller fills the queue of pending changes for the others.

use strongroom_base::limits::{
    PENDING_CHANGES_MAX, PENDING_CHANGES_OF_PERSON_MAX, PENDING_CHANGES_OF_ROLE_MAX,
};
use strongroom_crypto::TokenSecret;
use strongroom_model::{
    AssumeRole, AuthenticatedCaller, EntityOptions, PolicyHolder, PresentedCredentials,
    PrincipalName, QuotaKind, Refusal, Role, RoleSettings, SessionName, assume_role, authenticate,
    create_alias, create_role, is_any_share_used_up, reject_changes_of_author, set_approval_rule,
};

use crate::{
    policies::{statement, user},
    world::{World, alias, key_ref},
};

const OWN_SHARE: Refusal = Refusal::LimitExceeded(QuotaKind::OwnPendingChanges);

impl World {
    /// Requests changes until one is refused for good. Returns how many wait, and that refusal.
    fn fill(
        &mut self,
        prefix: &str,
        login: impl Fn(&Self) -> AuthenticatedCaller,
    ) -> (usize, Refusal) {
        let key = key_ref(self.first_key());
        for count in 0..=PENDING_CHANGES_MAX {
            let name = alias(&format!("alias/{prefix}{count}"));
            let decided = create_alias(&self.now.context(), &login(self), &name, &key);
            match self.commit(decided).unwrap_err() {
                Refusal::ApprovalRequired { .. } => {}
                refusal => return (count, refusal),
            }
        }
        panic!("the queue has no limit");
    }

    fn fill_as(&mut self, by: &TokenSecret) -> (usize, Refusal) {
        self.fill("a", |world| world.now.login(by))
    }

    fn reject_author(&mut self, by: &TokenSecret, author: &str) -> Result<usize, Refusal> {
        let author = user(author);
        let ids = self.administer(by, |ctx, by, _| reject_changes_of_author(ctx, by, &author))?;
        Ok(ids.len())
    }

    fn warns(&self) -> bool {
        is_any_share_used_up(&self.now.context()).unwrap()
    }
}

/// Returns a cluster with a key, and the tokens of `root` and of the administrators `u0`, `u1` ….
fn with_users<const COUNT: usize>() -> (World, TokenSecret, [TokenSecret; COUNT]) {
    let (mut world, root) = World::new();
    world.key(&root);
    let users = std::array::from_fn(|number| {
        world.token(&root, &format!("u{number}"), Role::Administrator, 0)
    });
    (world, root, users)
}

#[test]
fn a_caller_fills_only_its_own_share_until_its_changes_are_rejected_or_expire() {
    let (mut world, root, [first, second]) = with_users();
    world.require_second_person(&root);
    assert!(!world.warns());
    for token in [&first, &second] {
        assert_eq!(world.fill_as(token), (PENDING_CHANGES_OF_PERSON_MAX, OWN_SHARE));
        assert!(world.warns());
    }

    assert_eq!(world.reject_author(&root, "nobody"), Err(Refusal::PrincipalNotFound));
    assert_eq!(world.reject_author(&root, "u0"), Ok(PENDING_CHANGES_OF_PERSON_MAX));
    assert_eq!(world.reject_author(&root, "u0"), Ok(0));
    assert_eq!(world.waiting(&root), PENDING_CHANGES_OF_PERSON_MAX);

    world.stamp += 3 * 3_600_000;
    world.key(&root);
    assert!(!world.warns());
    assert_eq!(world.fill_as(&second).0, PENDING_CHANGES_OF_PERSON_MAX);
}

#[test]
fn the_rule_can_be_turned_off_with_a_full_queue_and_a_full_share() {
    let (mut world, root, users) = with_users::<4>();
    let ann = world.require_second_person(&root);
    for token in users.iter().chain([&root]) {
        world.fill_as(token);
    }
    assert_eq!(world.fill_as(&ann), (0, Refusal::LimitExceeded(QuotaKind::PendingChanges)));
    world.waits(&users[0], |ctx, by, _| set_approval_rule(ctx, by, None));
    world.with_approval(&root, &ann, |ctx, by, _| set_approval_rule(ctx, by, None)).unwrap();
}

#[test]
fn sessions_count_for_their_person_and_for_their_role() {
    let (mut world, root, users) = with_users::<3>();
    let trust = r#"{"Statement": {"Effect": "Allow", "Action": "sts:AssumeRole", "Principal":
        {"AWS": ["arn:aws:iam::000000000000:user/u0", "arn:aws:iam::000000000000:user/u1",
        "arn:aws:iam::000000000000:user/u2"]}}}"#;
    let settings = RoleSettings::new(Some(trust.to_owned()), None, None).unwrap();
    let name = PrincipalName::new("name", "jobs").unwrap_or_else(|refusal| panic!("{refusal}"));
    let created = world.administer(&root, |ctx, by, entropy| {
        create_role(ctx, by, &name, &EntityOptions::default(), &settings, entropy)
    });
    created.unwrap();
    world.put(&root, "keys", statement("Allow", "kms:*", ""));
    world.attach(&root, "keys", &PolicyHolder::Principal(user("role/jobs")));
    world.require_second_person(&root);

    let fill_in_session = |world: &mut World, by: &TokenSecret, session: &str| {
        let name = SessionName::new("name", session).unwrap_or_else(|refusal| panic!("{refusal}"));
        let request = AssumeRole::new("jobs", name, 0, String::new(), String::new()).unwrap();
        let begun =
            world.administer(by, |ctx, by, entropy| assume_role(ctx, by, &request, entropy));
        let key = begun.unwrap_or_else(|refusal| panic!("{refusal}")).key;
        world.fill(session, |world| {
            authenticate(&world.now.context(), PresentedCredentials::AccessKey(&key), None)
                .unwrap()
                .unwrap()
        })
    };
    assert_eq!(fill_in_session(&mut world, &users[0], "s0").0, PENDING_CHANGES_OF_PERSON_MAX);
    assert_eq!(fill_in_session(&mut world, &users[0], "other"), (0, OWN_SHARE));
    assert_eq!(world.fill_as(&users[0]), (0, OWN_SHARE));
    fill_in_session(&mut world, &users[1], "s1");
    assert_eq!(world.waiting(&root), PENDING_CHANGES_OF_ROLE_MAX);
    assert_eq!(fill_in_session(&mut world, &users[2], "s2"), (0, OWN_SHARE));

    let session = "arn:aws:sts::000000000000:assumed-role/jobs/s0";
    assert_eq!(world.reject_author(&root, session), Ok(PENDING_CHANGES_OF_PERSON_MAX));
    world.fill_as(&users[2]);
    assert_eq!(world.reject_author(&root, "role/jobs"), Ok(PENDING_CHANGES_OF_PERSON_MAX));
    assert_eq!(world.reject_author(&root, "u2"), Ok(PENDING_CHANGES_OF_PERSON_MAX));
}
