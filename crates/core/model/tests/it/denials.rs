//! A `Deny` that can't hold is refused unless it was stored, a token can't pass one by lacking a
//! claim, and the upgrade gives no access by the new condition keys.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use serde_json::{Value, json};
use strongroom_crypto::TokenSecret;
use strongroom_model::{
    AssumeRole, AuthenticatedCaller, DecisionContext, DecisionOutcome, EntityOptions,
    InlinePolicyName, NewKeyPolicy, ParsedPolicy, PolicyHolder, PresentedCredentials,
    PrincipalName, ReadError, Refusal, Role, RoleSettings, SessionName, WebIdentity, assume_role,
    create_role, delete_role, find_identity_provider, get_key_policy, migration::VERSION_PREVIOUS,
    parse_role_reference, put_identity_provider, put_key_policy, put_policy,
    set_default_policy_version, set_inline_policy,
};
use strongroom_policy::PolicyKind;

use crate::{
    journal,
    policies::{policy, statement, user},
    world::{World, key_ref},
};

const GROUPS: &str = "id.example:groups";

fn document(statements: &Value) -> String {
    json!({ "Version": "2012-10-17", "Statement": statements }).to_string()
}

fn deny_in_other_region() -> Value {
    json!({ "Effect": "Deny", "Action": "kms:*", "Resource": "arn:aws:kms:us-1:000000000000:key/*" })
}

impl World {
    fn try_put(
        &mut self,
        by: &TokenSecret,
        statements: &Value,
        is_emulated: bool,
    ) -> Result<(), Refusal> {
        let parsed = ParsedPolicy::new(PolicyKind::Managed, document(statements))?;
        let put = self.administer(by, |ctx, by, _| {
            put_policy(
                &DecisionContext { is_emulated, ..*ctx },
                by,
                &policy("guard"),
                &parsed,
                None,
            )
        });
        put.map(drop)
    }

    fn add_provider(&mut self, by: &TokenSecret) {
        let audiences = BTreeSet::from(["strongroom".to_owned()]);
        let named = ("id.example", "https://id.example");
        let put = self.administer(by, |ctx, by, _| {
            put_identity_provider(ctx, by, named, &audiences, ("{}", ""), None)
        });
        put.unwrap();
    }

    /// Signs in with a token that has these groups, or no such claim.
    fn sign_in(&self, role: &str, groups: Option<&[&str]>) -> Result<(), Refusal> {
        let ctx = self.now.context();
        let mut claims = BTreeMap::from([("sub".to_owned(), vec!["ann".to_owned()])]);
        let names = groups.filter(|names| !names.is_empty());
        claims.extend(
            names.map(|names| {
                ("groups".to_owned(), names.iter().map(ToString::to_string).collect())
            }),
        );
        let identity = Arc::new(WebIdentity {
            provider: "id.example".to_owned(),
            settings: find_identity_provider(&ctx, "id.example").unwrap().unwrap(),
            subject: "ann".to_owned(),
            claims,
            withheld_claims: Vec::new(),
            empty_claims: groups
                .filter(|names| names.is_empty())
                .map(|_| "groups".to_owned())
                .into_iter()
                .collect(),
            role: parse_role_reference("role", role)?,
        });
        let caller = self.enter(PresentedCredentials::WebIdentity(&identity)).unwrap();
        let request =
            AssumeRole::new(role, SessionName::new("", "one")?, 0, String::new(), String::new())?;
        assume_role(&ctx, &caller, &request, &mut self.now.entropy.clone())
            .unwrap()
            .result
            .map(drop)
    }

    fn held_subjects(&self) -> Vec<String> {
        self.held().changes.into_iter().map(|change| change.subject).collect()
    }
}

#[test]
fn a_deny_for_another_region_is_refused_except_by_an_emulator() {
    let (mut world, root) = World::new();
    let refusal = world.try_put(&root, &deny_in_other_region(), false).unwrap_err();
    assert!(
        refusal.to_string().contains("write `arn:aws:kms:local:000000000000:key/<id>`"),
        "{refusal}"
    );
    world.try_put(&root, &deny_in_other_region(), true).unwrap();
}

#[test]
fn a_deny_from_before_the_upgrade_stays_beside_other_changes_and_in_its_version() {
    let (mut world, root) = World::of_version(VERSION_PREVIOUS);
    let other = json!({ "Effect": "Deny", "Action": "kms:Sign", "Resource": "*" });
    world.try_put(&root, &deny_in_other_region(), false).unwrap();
    world.finish_migration();

    world.try_put(&root, &json!([other, deny_in_other_region()]), false).unwrap();
    let mut changed = deny_in_other_region();
    changed["Action"] = "kms:Decrypt".into();
    assert!(world.try_put(&root, &changed, false).is_err());

    world.try_put(&root, &other, false).unwrap();
    world
        .administer(&root, |ctx, by, _| set_default_policy_version(ctx, by, &policy("guard"), 1))
        .unwrap();
}

/// Decides a change, and commits it with its entry in the journal.
fn change<R>(
    world: &mut World,
    (by, is_emulated): (&TokenSecret, bool),
    decide: impl FnOnce(
        &DecisionContext<'_>,
        &AuthenticatedCaller,
    ) -> Result<DecisionOutcome<R>, ReadError>,
) -> Result<(), Refusal> {
    let caller = world.now.login(by);
    let decided = decide(&DecisionContext { is_emulated, ..world.now.context() }, &caller).unwrap();
    decided.result?;
    journal::commit(world, &caller, decided.decision, true);
    Ok(())
}

#[test]
fn a_refused_document_can_be_put_back_only_where_it_was() {
    let (mut world, root) = World::new();
    let keys = [world.key(&root), world.key(&root)].map(key_ref);
    world.token(&root, "ann", Role::Policy, 0);
    world.token(&root, "bob", Role::Policy, 0);
    type Put<'a> = &'a dyn Fn(&mut World, usize, &Value, bool) -> Result<(), Refusal>;
    let managed: Put<'_> = &|world, place, statement, is_emulated| {
        let parsed = ParsedPolicy::new(PolicyKind::Managed, document(statement))?;
        let name = policy(["first", "second"][place]);
        change(world, (&root, is_emulated), |ctx, by| put_policy(ctx, by, &name, &parsed, None))
    };
    let inline: Put<'_> = &|world, place, statement, is_emulated| {
        let parsed = ParsedPolicy::new(PolicyKind::Inline, document(statement))?;
        let name = InlinePolicyName::new(["user/ann", "user/bob"][place], "guard".to_owned())?;
        change(world, (&root, is_emulated), |ctx, by| {
            set_inline_policy(ctx, by, &name, Some(&parsed))
        })
    };
    let of_key: Put<'_> = &|world, place, statement, is_emulated| {
        let mut statement = statement.clone();
        statement["Principal"] = "*".into();
        let parsed = NewKeyPolicy::new(document(&statement), true)?;
        change(world, (&root, is_emulated), |ctx, by| {
            put_key_policy(ctx, by, &keys[place], &parsed)
        })
    };
    let idle = deny_in_other_region();
    let mended = json!({ "Effect": "Deny", "Action": "kms:Sign", "Resource": "*" });
    let mut changed = idle.clone();
    changed["Sid"] = "Changed".into();
    for put in [managed, inline, of_key] {
        // An emulator stands in for the release that accepted it.
        put(&mut world, 0, &idle, true).unwrap();
        put(&mut world, 0, &mended, false).unwrap();
        assert!(put(&mut world, 1, &idle, false).is_err());
        assert!(put(&mut world, 0, &changed, false).is_err());
        assert_eq!(put(&mut world, 0, &idle, false), Ok(()));
    }
}

#[test]
fn a_deleted_role_can_be_created_again_with_its_refused_trust_policy() {
    let (mut world, root) = World::new();
    let everybody = json!({
        "Effect": "Allow", "Action": "sts:AssumeRoleWithWebIdentity", "Principal": { "Federated": "id.example" },
    });
    let settings = RoleSettings::new(Some(document(&everybody)), None, None).unwrap();
    let mut entropy = world.now.entropy.clone();
    let mut create = |world: &mut World, name: &str, is_emulated: bool| {
        let name = PrincipalName::new("role_name", name)?;
        change(world, (&root, is_emulated), |ctx, by| {
            create_role(ctx, by, &name, &EntityOptions::default(), &settings, &mut entropy)
        })
    };
    create(&mut world, "shop", true).unwrap();
    change(&mut world, (&root, false), |ctx, by| delete_role(ctx, by, &user("role/shop"), None))
        .unwrap();
    assert!(create(&mut world, "other", false).is_err());
    assert_eq!(create(&mut world, "shop", false), Ok(()));
}

/// Returns a trust policy that admits `subject` unless this condition is true.
fn trust(subject: &str, condition: &Value) -> String {
    let statement = |effect: &str, condition: &Value| {
        json!({
            "Effect": effect, "Action": "sts:AssumeRoleWithWebIdentity", "Condition": condition,
            "Principal": { "Federated": ["id.example", "other.test"] },
        })
    };
    let by_subject = json!({ "StringEquals": { "id.example:sub": subject } });
    document(&json!([statement("Allow", &by_subject), statement("Deny", condition)]))
}

#[test]
fn a_token_without_a_claim_does_not_pass_a_deny_on_it_unless_the_statement_says_so() {
    let (mut world, root) = World::of_version(VERSION_PREVIOUS);
    world.add_provider(&root);
    let guests = json!({ "ForAnyValue:StringEquals": { GROUPS: "guests" } });
    let and = |operator: &str, key: &str, value: &str| {
        let mut condition = guests.clone();
        condition[operator][key] = value.into();
        condition
    };
    for (role, subject, condition) in [
        ("strict", "ann", guests.clone()),
        (
            "by-variable",
            "ann",
            json!({ "StringEquals": { "id.example:sub": "${id.example:boss}" } }),
        ),
        ("of-bob", "bob", guests.clone()),
        ("lenient", "ann", and("Null", GROUPS, "false")),
        ("not-bob", "ann", and("StringEquals", "id.example:sub", "bob")),
        ("other-provider", "ann", json!({ "StringEquals": { "other.test:groups": "guests" } })),
    ] {
        world.role(&root, role, &trust(subject, &condition));
    }
    // Nodes of the previous release admit this token, so the new ones must, too.
    world.sign_in("strict", None).unwrap();
    world.finish_migration();

    let refusal = world.sign_in("strict", None).unwrap_err().to_string();
    assert!(refusal.contains(r#"`"Null": {"id.example:groups": "false"}`"#), "{refusal}");
    assert!(world.sign_in("by-variable", None).unwrap_err().is_denial());
    for role in ["lenient", "not-bob", "other-provider"] {
        assert_eq!(world.sign_in(role, None), Ok(()), "{role}");
    }
    for role in ["strict", "lenient"] {
        assert_eq!(world.sign_in(role, Some(&[])), Ok(()));
        assert_eq!(world.sign_in(role, Some(&["staff"])), Ok(()));
        assert!(world.sign_in(role, Some(&["staff", "guests"])).unwrap_err().is_denial());
    }
    // A person whom the role would not admit anyway learns nothing about its trust policy.
    assert!(!world.sign_in("of-bob", None).unwrap_err().to_string().contains(GROUPS));

    let affected = ["by-variable", "not-bob", "of-bob", "strict"];
    assert_eq!(world.held_subjects(), affected.map(|role| format!("trust policy of role {role}")));
    assert!(world.now.cluster.migration.holds_anything());
    let code = world.held().code();
    world.accept(&root, &code).unwrap();
    assert!(world.held_subjects().is_empty() && world.sign_in("strict", None).is_err());
}

#[test]
fn a_new_condition_key_gives_no_access_until_an_administrator_accepts_that() {
    let on_name = |effect, operator: &str| {
        let condition =
            format!(r#", "Condition": {{"{operator}": {{"kms:PolicyName": "default"}}}}"#);
        statement(effect, "kms:GetKeyPolicy", &condition)
    };
    let everything = statement("Allow", "kms:*", "");
    // Whether the user may read the key's policy: before the migration, while held, and afterwards.
    for (documents, expected) in [
        (vec![on_name("Allow", "StringEquals")], [false, false, true]),
        (vec![on_name("Deny", "StringNotEquals"), everything.clone()], [false, false, true]),
        (vec![on_name("Deny", "StringEquals"), everything], [true, false, false]),
    ] {
        let (mut world, root) = World::of_version(VERSION_PREVIOUS);
        let key = key_ref(world.key(&root));
        let app = world.token(&root, "app", Role::Policy, 0);
        // This one keeps the hold in every case.
        world.put(&root, "unattached", on_name("Allow", "StringLike"));
        for (name, text) in ["first", "second"].into_iter().zip(documents) {
            world.put(&root, name, text);
            world.attach(&root, name, &PolicyHolder::Principal(user("app")));
        }
        let reads = |world: &World| {
            get_key_policy(&world.now.context(), &world.now.login(&app), &key).unwrap().is_ok()
        };
        let before = reads(&world);
        world.finish_migration();
        let while_held = reads(&world);
        assert_eq!(world.held_subjects().contains(&"policy first".to_owned()), expected[2]);
        let code = world.held().code();
        world.accept(&root, &code).unwrap();
        assert_eq!([before, while_held, reads(&world)], expected);
    }
}
