//! For every action and every condition key that it takes, real requests show that an `Allow` on the key allows and
//! that a `Deny` denies, by each protocol. The simulator must say the same. `testdata/requests.txt` has the requests.

mod case;
mod trial;

use std::collections::BTreeSet;

use futures::{StreamExt as _, stream};
use strongroom_policy::{
    Action, ActionResourceType, ArnScope, Key as ConditionKey, LintConcern, PolicyDocument,
    PolicyKind, RefusalRules, find_refusal_reason, lint, required_actions,
};
use strongroom_testkit::GatewayProcess;

use self::{case::Case, trial::Trial};
use super::*;

/// Cases that are tried at a time.
const TOGETHER: usize = 6;

/// Actions about which a cluster decides.
fn decided_actions() -> impl Iterator<Item = Action> {
    Action::ALL.iter().copied().filter(|action| {
        let mut operations = strongroom_operations::Operation::ALL.iter();
        let is_needed = operations.any(|operation| required_actions(*operation).contains(action))
            || matches!(action, Action::SetSourceIdentity | Action::TagSession)
            || action.resource() == ActionResourceType::Object;
        is_needed && !action.is_always_allowed()
    })
}

fn condition_keys() -> impl Iterator<Item = ConditionKey> {
    ConditionKey::ALL.iter().copied().chain([ConditionKey::Claim])
}

#[tokio::test(flavor = "multi_thread")]
async fn a_condition_key_that_never_has_a_value_gets_a_warning_and_a_deny_on_it_is_refused() {
    let site = Site::new("no-values").await;
    let mut put = BTreeSet::new();
    for action in decided_actions() {
        for key in ConditionKey::ALL.iter().filter(|key| {
            action.has_condition_key_in_aws(**key) && !action.can_have_condition_key(**key)
        }) {
            let name = format!("{}{}", key.text(), if key.takes_suffix() { "a" } else { "" });
            let statement =
                with(allow(action.name()), "Condition", json!({ "Null": { &name: "false" } }));
            let denial = with(statement.clone(), "Effect", "Deny");
            let parse =
                |it| PolicyDocument::parse(PolicyKind::Managed, document(it).as_bytes()).unwrap();
            let advice = lint(&parse(&statement));
            let warns =
                advice.iter().any(|it| matches!(it.concern, LintConcern::NoValueHere { .. }));
            let anywhere = ArnScope::UNKNOWN.into();
            assert!(
                warns
                    && find_refusal_reason(&parse(&denial), None, anywhere, RefusalRules::All)
                        .is_some(),
                "{action} {name}: {advice:?}"
            );
            // A node does the same: once for each key.
            if put.insert(key) {
                let advice = site.put("warned", &statement).await.unwrap()["advice"].to_string();
                assert!(advice.contains(&format!("`{name}` never has a value")), "{advice}");
                refused(site.put("refused", &denial).await, "MALFORMED_POLICY", &name);
            }
        }
    }
    assert!(put.len() > 25, "{put:?}");
    site.finish().await;
}

mod long_conditions {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn an_allow_on_each_condition_key_of_each_action_allows_and_a_deny_denies() {
        let site = Site::new("conditions").await;
        site.add_provider().await;
        let token = GatewayProcess::create_token(&site.cluster).await.unwrap();
        let gateway = GatewayProcess::start(&site.cluster, 1, &token, "").await.unwrap();
        let owner = site.user("owner", &allow("*")).await;
        // Nothing can be tried after the node is sealed.
        let (last, cases): (Vec<_>, Vec<_>) =
            Case::all().into_iter().partition(|it| it.action == Action::Seal);
        let try_case =
            async |case| Trial::prepare(&site, (&gateway, &owner), case).await.run().await;
        let mut results: Vec<_> =
            stream::iter(cases).map(try_case).buffer_unordered(TOGETHER).collect().await;
        for case in last {
            results.push(try_case(case).await);
        }

        let failures: Vec<_> = results.iter().flat_map(|result| result.failures.clone()).collect();
        assert!(failures.is_empty(), "{} failures:\n{}", failures.len(), failures.join("\n"));
        let shown: BTreeSet<_> = results.iter().flat_map(|result| result.shown.clone()).collect();
        // Stored policies may still name these, but their calls are gone.
        let removed =
            [Action::GetStrictPermissions, Action::SetIamPermissions, Action::SetStrictPermissions];
        let pairs = decided_actions()
            .filter(|action| !removed.contains(action))
            .flat_map(|action| condition_keys().map(move |key| (action, key)));
        let wanted: BTreeSet<_> =
            pairs.filter(|(action, key)| action.can_have_condition_key(*key)).collect();
        let missing: Vec<_> = wanted.symmetric_difference(&shown).collect();
        assert!(missing.is_empty(), "the requests and the table of actions differ in {missing:?}");
        println!("{} pairs of an action and a condition key", shown.len());
        gateway.kill();
        site.finish().await;
    }
}
