//! Access keys, certificates and sessions of roles: what they allow, and that each ends at once.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use strongroom_audit::{Operation, Reason};
use strongroom_base::KeyId;
use strongroom_crypto::{AccessKey, AccessKeyId, TokenSecret};
use strongroom_model::{
    AssumeRole, AuthenticatedCaller, AuthenticationFailure, DataKeysRequest, EntityOptions,
    NewSession, PolicyHolder, PresentedCredentials, PrincipalName, Refusal, Role, RoleSettings,
    RowId, SessionName, WebIdentity, assume_role, attach_policy, attach_role, authenticate,
    create_access_key, create_role, create_token, create_user, delete_access_key,
    delete_identity_provider, delete_role, delete_user, detach_role, find_identity_provider,
    generate_data_keys, list_access_keys, parse_role_reference, put_identity_provider,
    revoke_sessions, set_access_key_active, set_certificate_login, update_role, view_role,
    view_user,
};
use strongroom_state::TransactionVerdict;

use crate::{
    policies::{policy, statement, user},
    world::{World, context, key_ref, whole_list},
};

fn name(name: &str) -> PrincipalName {
    PrincipalName::new("principal_name", name).unwrap_or_else(|refusal| panic!("{refusal}"))
}

/// Who may assume a role.
fn trust(principal: &str, more: &str) -> String {
    format!(
        r#"{{"Statement": {{"Effect": "Allow", "Principal": {{"AWS": "{principal}"}},
            "Action": "sts:AssumeRole"{more}}}}}"#
    )
}

const APP: &str = "arn:aws:iam::000000000000:user/app";
const ACCOUNT: &str = "000000000000";

fn settings(trust: &str) -> RoleSettings {
    RoleSettings::new(Some(trust.to_owned()), None, None).unwrap_or_else(|it| panic!("{it}"))
}

fn asked(role: &str, seconds: u32, external_id: &str, policy: &str) -> AssumeRole {
    let session = SessionName::new("session_name", "s-1").unwrap_or_else(|it| panic!("{it}"));
    let (external_id, policy) = (external_id.to_owned(), policy.to_owned());
    AssumeRole::new(role, session, seconds, external_id, policy)
        .unwrap_or_else(|refusal| panic!("{refusal}"))
}

impl World {
    pub(crate) fn enter(
        &self,
        presented: PresentedCredentials<'_>,
    ) -> Result<AuthenticatedCaller, AuthenticationFailure> {
        authenticate(&self.now.context(), presented, None).unwrap()
    }

    /// Whether a caller gets a data key of `key`.
    fn serves(&self, caller: &AuthenticatedCaller, key: KeyId) -> bool {
        let request = DataKeysRequest::one(key_ref(key), context(&[]), 1, 0);
        let request = request.unwrap_or_else(|refusal| panic!("{refusal}"));
        let mut entropy = self.now.entropy.clone();
        let decided = generate_data_keys(&self.now.context(), caller, &request, &mut entropy);
        decided.unwrap().result.is_ok()
    }

    pub(crate) fn role(&mut self, root: &TokenSecret, role: &str, trust: &str) {
        let made = self.administer(root, |ctx, by, entropy| {
            create_role(ctx, by, &name(role), &EntityOptions::default(), &settings(trust), entropy)
        });
        made.unwrap_or_else(|refusal| panic!("{refusal}"));
    }

    fn assume(&mut self, by: &TokenSecret, request: &AssumeRole) -> Result<NewSession, Refusal> {
        self.administer(by, |ctx, by, entropy| assume_role(ctx, by, request, entropy))
    }
}

/// A cluster with a key, the user `app` and the role `worker`, which may use the key and trusts `app`.
fn with_role() -> (World, TokenSecret, TokenSecret, KeyId) {
    let (mut world, root) = World::new();
    let key = world.key(&root);
    let app = world.token(&root, "app", Role::Policy, 0);
    world.role(&root, "worker", &trust(APP, ""));
    world.put(&root, "use", statement("Allow", "kms:GenerateDataKey", ""));
    world.attach(&root, "use", &PolicyHolder::Principal(user("role/worker")));
    (world, root, app, key)
}

#[test]
fn a_session_has_the_rights_of_its_role_until_it_ends() {
    let (mut world, root, app, key) = with_role();
    assert!(!world.uses(&app, key, &[]));
    let session = world.assume(&app, &asked("worker", 900, "", "")).ok().unwrap();
    assert_eq!(session.arn, "arn:aws:sts::000000000000:assumed-role/worker/s-1");
    assert_eq!(world.newest_event().operation, Operation::AssumeRole);

    let caller = world.enter(PresentedCredentials::AccessKey(&session.key)).unwrap();
    assert_eq!(caller.arn(&world.now.cluster), session.arn);
    assert!(world.serves(&caller, key));

    // The text that a caller sends is all that a node needs.
    let sent = AccessKey::parse(session.key.expose_text().expose()).unwrap();
    assert!(world.enter(PresentedCredentials::AccessKey(&sent)).is_ok());
    let other = AccessKey::generate(&mut world.now.entropy.clone());
    let forged = AccessKey { id: sent.id, secret: other.secret, session: sent.session.clone() };
    assert_eq!(
        world.enter(PresentedCredentials::AccessKey(&forged)).err(),
        Some(AuthenticationFailure::WrongSecret)
    );

    world.stamp = session.expires.0 - 1;
    world.key(&root);
    assert!(world.enter(PresentedCredentials::AccessKey(&sent)).is_ok());
    world.key(&root);
    assert_eq!(
        world.enter(PresentedCredentials::AccessKey(&sent)).err(),
        Some(AuthenticationFailure::Expired)
    );
}

#[test]
fn revoked_sessions_and_those_of_a_deleted_role_end_and_supersede_what_they_began() {
    let (mut world, root, app, key) = with_role();
    let session = world.assume(&app, &asked("worker", 0, "", "")).ok().unwrap();
    let caller = world.enter(PresentedCredentials::AccessKey(&session.key)).unwrap();
    let request = DataKeysRequest::one(key_ref(key), context(&[]), 1, 0).ok().unwrap();
    let mut entropy = world.now.entropy.clone();
    let begun = generate_data_keys(&world.now.context(), &caller, &request, &mut entropy).unwrap();
    let role = parse_role_reference("role", "worker").ok().unwrap();
    world.administer(&root, |ctx, by, _| revoke_sessions(ctx, by, &role)).ok().unwrap();
    assert_eq!(world.propose(&begun.decision), TransactionVerdict::Superseded);
    let again = world.enter(PresentedCredentials::AccessKey(&session.key));
    assert_eq!(again.err(), Some(AuthenticationFailure::RevokedByRole));

    let session = world.assume(&app, &asked("worker", 0, "", "")).ok().unwrap();
    assert!(world.enter(PresentedCredentials::AccessKey(&session.key)).is_ok());
    let refused = world.administer(&root, |ctx, by, _| delete_role(ctx, by, &role, None));
    assert_eq!(refused.unwrap_err().reason(), Reason::PrincipalInUse);
    let holder = PolicyHolder::Principal(user("role/worker"));
    let detached = world
        .administer(&root, |ctx, by, _| attach_policy(ctx, by, &policy("use"), &holder, false));
    detached.unwrap();
    world.administer(&root, |ctx, by, _| delete_role(ctx, by, &role, None)).ok().unwrap();
    let gone = world.enter(PresentedCredentials::AccessKey(&session.key));
    assert_eq!(gone.err(), Some(AuthenticationFailure::Unknown));
    let reused = world.administer(&root, |ctx, by, entropy| {
        create_role(
            ctx,
            by,
            &name("worker"),
            &EntityOptions::default(),
            &settings(&trust(APP, "")),
            entropy,
        )
    });
    reused.unwrap();
    assert_eq!(
        world.enter(PresentedCredentials::AccessKey(&session.key)).err(),
        Some(AuthenticationFailure::Unknown)
    );
}

#[test]
fn the_trust_policy_says_who_gets_a_session() {
    let (mut world, root, app, _) = with_role();
    let other = world.token(&root, "other", Role::Policy, 0);
    let denied = |refused: Result<NewSession, Refusal>| {
        let refusal = refused.err().unwrap();
        assert!(refusal.is_denial(), "{refusal}");
        refusal.to_string().replace("nobody", "worker")
    };
    // Whether the role exists does not matter to those who can't assume it.
    let unknown = denied(world.assume(&other, &asked("nobody", 0, "", "")));
    assert_eq!(denied(world.assume(&other, &asked("worker", 0, "", ""))), unknown);

    // A trust policy that names the account leaves it to the policies there.
    let role = parse_role_reference("role", "worker").ok().unwrap();
    let set = |world: &mut World, trust: &str| {
        let settings = settings(trust);
        let set = world.administer(&root, |ctx, by, _| update_role(ctx, by, &role, &settings));
        set.unwrap_or_else(|refusal| panic!("{refusal}"));
    };
    set(&mut world, &trust(ACCOUNT, ""));
    denied(world.assume(&app, &asked("worker", 0, "", "")));
    denied(world.assume(&other, &asked("worker", 0, "", "")));
    world.put(&root, "assume", statement("Allow", "sts:AssumeRole", ""));
    world.attach(&root, "assume", &PolicyHolder::Principal(user("other")));
    assert!(world.assume(&other, &asked("worker", 0, "", "")).is_ok());
    assert!(world.assume(&root, &asked("worker", 0, "", "")).is_ok());

    let external = r#", "Condition": {"StringEquals": {"sts:ExternalId": "audit"}}"#;
    set(&mut world, &trust(APP, external));
    denied(world.assume(&app, &asked("worker", 0, "", "")));
    denied(world.assume(&app, &asked("worker", 0, "other", "")));
    assert!(world.assume(&app, &asked("worker", 0, "audit", "")).is_ok());

    // Nobody is trusted who does not exist.
    let stranger = settings(&trust("arn:aws:iam::000000000000:user/stranger", ""));
    let refused = world.administer(&root, |ctx, by, _| update_role(ctx, by, &role, &stranger));
    assert_eq!(refused.unwrap_err().reason(), Reason::MalformedPolicy);
}

#[test]
fn a_session_is_bounded_by_its_policy_and_by_the_longest_time() {
    let (mut world, root, app, key) = with_role();
    let nothing = statement("Allow", "kms:Decrypt", "");
    let session = world.assume(&app, &asked("worker", 0, "", &nothing)).ok().unwrap();
    let caller = world.enter(PresentedCredentials::AccessKey(&session.key)).unwrap();
    assert!(!world.serves(&caller, key));
    let same = statement("Allow", "kms:*", "");
    let session = world.assume(&app, &asked("worker", 0, "", &same)).ok().unwrap();
    let caller = world.enter(PresentedCredentials::AccessKey(&session.key)).unwrap();
    assert!(world.serves(&caller, key));

    let long = world.assume(&app, &asked("worker", 3601, "", "")).err().unwrap();
    assert_eq!(long.to_string(), "duration_seconds must be from 900 to 3600");
    let role = parse_role_reference("role", "worker").ok().unwrap();
    let longer = RoleSettings::new(None, Some(43_200), None).ok().unwrap();
    world.administer(&root, |ctx, by, _| update_role(ctx, by, &role, &longer)).ok().unwrap();
    assert!(world.assume(&app, &asked("worker", 43_200, "", "")).is_ok());
}

#[test]
fn an_access_key_works_while_it_is_active_and_has_only_the_rights_of_policies() {
    let (mut world, root) = World::new();
    let key = world.key(&root);
    let app = world.token(&root, "app", Role::User, 0);
    assert!(world.uses(&app, key, &[]));
    let of = user("app");
    let create = |world: &mut World| {
        world.administer(&root, |ctx, by, entropy| create_access_key(ctx, by, &of, entropy))
    };
    let first = create(&mut world).ok().unwrap();
    let caller = world.enter(PresentedCredentials::AccessKey(&first)).unwrap();
    assert!(!world.serves(&caller, key), "the role user is that of a token");
    world.put(&root, "use", statement("Allow", "kms:GenerateDataKey", ""));
    world.attach(&root, "use", &PolicyHolder::Principal(user("app")));
    let caller = world.enter(PresentedCredentials::AccessKey(&first)).unwrap();
    assert!(world.serves(&caller, key));

    let second = create(&mut world).ok().unwrap();
    assert_eq!(create(&mut world).err().unwrap().reason(), Reason::LimitExceeded);
    let set = |world: &mut World, id: AccessKeyId, active| {
        world.administer(&root, |ctx, by, _| set_access_key_active(ctx, by, id, active)).unwrap();
    };
    set(&mut world, first.id, false);
    let refused = world.enter(PresentedCredentials::AccessKey(&first));
    assert_eq!(refused.err(), Some(AuthenticationFailure::Disabled));
    set(&mut world, first.id, true);
    assert!(world.enter(PresentedCredentials::AccessKey(&first)).is_ok());
    world.administer(&root, |ctx, by, _| delete_access_key(ctx, by, second.id)).unwrap();
    let refused = world.enter(PresentedCredentials::AccessKey(&second));
    assert_eq!(refused.err(), Some(AuthenticationFailure::Unknown));
    let by = world.now.login(&root);
    let left = list_access_keys(&world.now.context(), &by, &of).unwrap().unwrap();
    assert_eq!(left.iter().map(|key| key.id).collect::<Vec<_>>(), [first.id]);
}

#[test]
fn a_certificate_is_enough_only_for_users_who_may_use_it_so() {
    let (mut world, root) = World::new();
    let created = world.administer(&root, |ctx, by, entropy| {
        create_user(ctx, by, &name("app"), &EntityOptions::default(), entropy)
    });
    created.unwrap();
    let enter =
        |world: &World, name| world.enter(PresentedCredentials::Certificate(name, None)).err();
    assert_eq!(enter(&world, "app"), Some(AuthenticationFailure::Disabled));
    assert_eq!(enter(&world, "other"), Some(AuthenticationFailure::Unknown));
    assert_eq!(enter(&world, "role/app"), Some(AuthenticationFailure::Unknown));
    let allow = |world: &mut World, allowed| {
        let set = world.administer(&root, |ctx, by, _| {
            set_certificate_login(ctx, by, &user("app"), allowed, None)
        });
        set.unwrap();
    };
    allow(&mut world, true);
    let caller = world.enter(PresentedCredentials::Certificate("app", None)).unwrap();
    assert_eq!(caller.role, Role::Policy);
    allow(&mut world, false);
    assert_eq!(enter(&world, "app"), Some(AuthenticationFailure::Disabled));
}

#[test]
fn a_deleted_user_is_gone_and_its_name_is_free_after_the_upgrade() {
    let (mut world, root) = World::new();
    let app = world.token(&root, "app", Role::User, 0);
    let of = user("app");
    let key = world
        .administer(&root, |ctx, by, entropy| create_access_key(ctx, by, &of, entropy))
        .ok()
        .unwrap();
    let delete = |world: &mut World| {
        world.administer(&root, |ctx, by, _| delete_user(ctx, by, &user("app"), None))
    };
    assert_eq!(delete(&mut world).unwrap_err(), Refusal::PrincipalInUse);
    world.administer(&root, |ctx, by, _| delete_access_key(ctx, by, key.id)).unwrap();
    let id = world.now.login(&app).principal_id();
    delete(&mut world).unwrap();
    assert_eq!(world.now.try_login(&app).err(), Some(AuthenticationFailure::Detached));
    assert_eq!(delete(&mut world).unwrap_err(), Refusal::PrincipalNotFound);
    let by = world.now.login(&root);
    assert!(
        view_user(
            &world.now.context(),
            &whole_list(&world.now.context(), &by, Operation::ListUsers),
            RowId::principal(id)
        )
        .unwrap()
        .is_none()
    );

    let attached =
        world.administer(&root, |ctx, by, _| attach_role(ctx, by, &user("app"), Role::User));
    assert_eq!(attached.unwrap_err(), Refusal::PrincipalNotFound);
    let again = strongroom_model::CreateToken::new("app", Role::User.number(), 0)
        .ok()
        .unwrap()
        .reusing_name(true);
    assert!(
        world.administer(&root, |ctx, by, entropy| create_token(ctx, by, &again, entropy)).is_ok()
    );
    assert_eq!(world.now.try_login(&app).err(), Some(AuthenticationFailure::Detached));
    let own = world.administer(&root, |ctx, by, _| delete_user(ctx, by, &user("root"), None));
    assert_eq!(own.unwrap_err().reason(), Reason::LastAdministrator);
}

#[test]
fn roles_are_no_users() {
    let (mut world, root, app, _) = with_role();
    let by = world.now.login(&root);
    let session = world.assume(&app, &asked("role/worker", 0, "", "")).ok().unwrap();
    let role = world.enter(PresentedCredentials::AccessKey(&session.key)).unwrap().principal_id();
    let ctx = world.now.context();
    assert!(
        view_user(&ctx, &whole_list(&ctx, &by, Operation::ListUsers), RowId::principal(role))
            .unwrap()
            .is_none()
    );
    assert!(
        view_role(&ctx, &whole_list(&ctx, &by, Operation::ListRoles), RowId::principal(role))
            .unwrap()
            .is_some()
    );
    let id = user(&role.to_string());
    let refused = [
        attach_role(&ctx, &by, &id, Role::Administrator).unwrap().result.unwrap_err(),
        detach_role(&ctx, &by, &id, Role::Administrator).unwrap().result.unwrap_err(),
        delete_user(&ctx, &by, &id, None).unwrap().result.unwrap_err(),
        set_certificate_login(&ctx, &by, &id, true, None).unwrap().result.unwrap_err(),
    ];
    for refusal in refused {
        assert_eq!(refusal.to_string(), "principal must be a user, not a role");
    }
}

#[test]
fn a_deleted_provider_lets_nobody_in_any_more() {
    let (mut world, root) = World::new();
    let put = |world: &mut World, audience: &str| {
        let audiences = BTreeSet::from([audience.to_owned()]);
        let named = ("id.example.com", "https://id.example.com");
        let put = world.administer(&root, |ctx, by, _| {
            put_identity_provider(ctx, by, named, &audiences, ("{}", ""), None)
        });
        put.unwrap();
        find_identity_provider(&world.now.context(), "id.example.com").unwrap().unwrap()
    };
    let settings = put(&mut world, "strongroom");
    world.role(
        &root,
        "worker",
        r#"{"Statement": {"Effect": "Allow", "Action": "sts:AssumeRoleWithWebIdentity",
            "Principal": {"Federated": "arn:aws:iam::000000000000:oidc-provider/id.example.com"},
            "Condition": {"StringEquals": {"id.example.com:sub": "orders"}}}}"#,
    );
    let identity = |subject: &str| {
        Arc::new(WebIdentity {
            provider: "id.example.com".to_owned(),
            settings: settings.clone(),
            subject: subject.to_owned(),
            claims: BTreeMap::from([("sub".to_owned(), vec![subject.to_owned()])]),
            withheld_claims: Vec::new(),
            empty_claims: Vec::new(),
            role: parse_role_reference("role", "worker").ok().unwrap(),
        })
    };
    let begin = |world: &World, subject: &str| {
        let caller = world.enter(PresentedCredentials::WebIdentity(&identity(subject))).ok()?;
        let (ctx, mut entropy) = (world.now.context(), world.now.entropy.clone());
        Some(assume_role(&ctx, &caller, &asked("worker", 0, "", ""), &mut entropy).unwrap())
    };
    let begun = begin(&world, "orders").unwrap();
    assert!(begun.result.is_ok());
    assert!(begin(&world, "other").unwrap().result.is_err_and(|refusal| refusal.is_denial()));
    // The identity of somebody is not that of the role: it can't use what the role can.
    world.put(&root, "all", statement("Allow", "*", ""));
    world.attach(&root, "all", &PolicyHolder::Principal(user("role/worker")));
    let key = world.key(&root);
    let caller = world.enter(PresentedCredentials::WebIdentity(&identity("orders"))).unwrap();
    assert!(!world.serves(&caller, key));

    let delete =
        world.administer(&root, |ctx, by, _| delete_identity_provider(ctx, by, "id.example.com"));
    delete.unwrap();
    assert_eq!(world.propose(&begun.decision), TransactionVerdict::Superseded);
    assert!(begin(&world, "orders").is_none());
    // A provider with other settings has not verified this token.
    put(&mut world, "another");
    assert!(begin(&world, "orders").is_none());
}
