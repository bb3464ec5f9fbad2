//! With the rule on, nobody gives access or deletes a key alone.

use strongroom_testkit::{Caller, Cluster, ExplainFailure as _, StatusExt as _};
use strongroom_wire::v1::{
    ApproveChangeRequest, DisableKeyRequest, ListPendingChangesRequest, PutPolicyRequest,
    RenewTokenRequest, Role, ScheduleKeyDeletionRequest, SetApprovalRuleRequest,
};
use tonic::Status;

async fn schedule(by: &Caller, key_id: &str) -> Result<(), Status> {
    let (key_id, pending_window_in_days) = (key_id.to_owned(), 7);
    let request = ScheduleKeyDeletionRequest { key_id, pending_window_in_days, ..<_>::default() };
    by.keys().schedule_key_deletion(request).await.map(drop)
}

async fn set_rule(by: &Caller, required: bool) -> Result<(), Status> {
    let request = SetApprovalRuleRequest { required, valid_hours: 1 };
    by.policies().set_approval_rule(request).await.map(drop)
}

async fn approve(by: &Caller, change_id: &str) -> Result<(), Status> {
    let request = ApproveChangeRequest { change_id: change_id.to_owned() };
    by.policies().approve_change(request).await.map(drop)
}

/// The change for which a call has to wait.
fn change(refused: Result<(), Status>) -> String {
    let status = refused.expect_err("one person is not enough");
    assert_eq!(status.reason(), "APPROVAL_REQUIRED", "{status:?}");
    status.info("change_id").expect("it says which change")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_person_approves_on_any_node_and_the_first_repeats_the_call() {
    let cluster = Cluster::builder("approvals").serving().await.unwrap();
    let tenant = cluster.tenant().await.unwrap();
    let first = cluster.administrator(&cluster.nodes()[0]);
    let second = first.create_token("ann", Role::Administrator).await.unwrap();
    let copied = cluster.node(2).caller().with_token(&second.token);
    let new_token = strongroom_client::Token::generate().expose().to_owned();
    let second = cluster.node(2).caller().with_token(&new_token);

    let rule = change(set_rule(&first, true).await);
    assert_eq!(approve(&first, &rule).await.unwrap_err().reason(), "OWN_CHANGE");
    assert_eq!(approve(&copied, &rule).await.unwrap_err().reason(), "SHARED_CREDENTIALS");
    let renew = copied.access().renew_token(RenewTokenRequest { new_token }).await;
    renew.explain("a token of her own").unwrap();
    approve(&second, &rule).await.explain("the rule").unwrap();
    set_rule(&first, true).await.explain("the rule").unwrap();

    let deletion = change(schedule(&first, &tenant.key_id).await);
    let list = second.policies().list_pending_changes(ListPendingChangesRequest {}).await.unwrap();
    let [shown] = list.get_ref().changes.as_slice() else { panic!("{list:?}") };
    assert_eq!((shown.change_id.as_str(), &*shown.operation), (&*deletion, "ScheduleKeyDeletion"));
    assert!(shown.parts.iter().any(|part| part.value.ends_with(&tenant.key_id)), "{shown:?}");
    assert!(shown.requested_by.ends_with(":user/root"), "{shown:?}");
    approve(&second, &deletion).await.explain("the deletion").unwrap();
    // Any node makes the change, once.
    let elsewhere = cluster.administrator(cluster.node(3));
    schedule(&elsewhere, &tenant.key_id).await.explain("the deletion").unwrap();
    assert_eq!(approve(&second, &deletion).await.unwrap_err().reason(), "CHANGE_NOT_FOUND");

    let document = r#"{"Statement": {"Effect": "Allow", "Action": "*", "Resource": "*"}}"#;
    let (policy_name, document) = ("all".to_owned(), document.to_owned());
    let request = PutPolicyRequest { policy_name, document, ..Default::default() };
    change(second.policies().put_policy(request).await.map(drop));
    let token = first.create_token("mallory", Role::Administrator).await.map(drop);
    change(token);
    // One person can still stop a leak.
    let other = first.create_key("leaking").await.unwrap();
    let request = DisableKeyRequest { key_id: other };
    first.keys().disable_key(request).await.explain("DisableKey").unwrap();
    cluster.finish().await.unwrap();
}
