//! After a break-in, what was taken away stays away, and the audit log tells all that was done.

mod certificates;
mod detection;
mod events;
mod page;
mod sessions;

use std::{fs, time::Duration};

use serde_json::{Value, json};
use strongroom_testkit::{
    Builder, Caller, Cluster, StatusExt as _, Tenant, Who, fixture::Shell, wait,
};
use strongroom_wire::v1::{DecryptBatchRequest, DecryptRequest};

const PATIENCE: Duration = Duration::from_secs(60);

struct Site {
    cluster: Cluster,
    tenant: Tenant,
}

impl Site {
    async fn new(builder: Builder) -> Self {
        let cluster = builder.serving().await.unwrap();
        Self { tenant: cluster.tenant().await.unwrap(), cluster }
    }

    fn shell(&self) -> Shell<'_> {
        Shell::new(&self.cluster, &self.tenant.administrator)
    }

    #[track_caller]
    fn json(&self, line: &str) -> Value {
        self.shell().print(&line.split(' ').collect::<Vec<_>>()).unwrap().output
    }

    fn caller(&self, token: &str) -> Caller {
        self.cluster.node(1).caller().with_token(token)
    }

    fn root(&self) -> Caller {
        self.caller(&self.tenant.administrator)
    }

    /// Creates the role `reader`, with the policy `all`.
    async fn prepare_role(&self) {
        let root = self.root();
        let all = document(
            json!([{ "Effect": "Allow", "Action": ["kms:*", "sts:*", "strongroom:*"], "Resource": "*" }]),
        );
        call(&root, "Policies/PutPolicy", json!({ "policy_name": "all", "document": all })).await;
        let trust = document(
            json!([{ "Effect": "Allow", "Action": "sts:AssumeRole", "Principal": { "AWS": "000000000000" } }]),
        );
        call(&root, "Policies/CreateRole", json!({ "role_name": "reader", "trust_policy": trust }))
            .await;
        attach_all(&root, "role/reader").await;
    }

    /// So many items that decrypt a ciphertext of this tenant.
    async fn items(&self, tenant: &str, count: usize) -> Vec<DecryptRequest> {
        let (ciphertext_blob, _) = self
            .caller(&self.tenant.user)
            .data_key(&self.tenant.key_id, &[("tenant", tenant)])
            .await
            .unwrap();
        let encryption_context = [("tenant".to_owned(), tenant.to_owned())].into();
        vec![DecryptRequest { ciphertext_blob, encryption_context, ..Default::default() }; count]
    }

    async fn is_locked_out(&self, caller: &Caller) -> bool {
        let refusal = caller.data_key(&self.tenant.key_id, &[]).await.err();
        refusal.inspect(|status| assert_eq!(status.reason(), "UNAUTHENTICATED")).is_some()
    }
}

async fn call(caller: &Caller, method: &str, request: Value) -> Value {
    caller.call(method, request).await.unwrap_or_else(|status| panic!("{method}: {status}"))
}

/// Creates a user with an access key, and returns that.
async fn new_user(by: &Caller, name: &str) -> Value {
    call(by, "Policies/CreateUser", json!({ "principal_name": name })).await;
    call(by, "Access/CreateAccessKey", json!({ "principal": name })).await
}

async fn attach_all(by: &Caller, principal: &str) {
    call(by, "Policies/AttachPolicy", json!({ "policy_name": "all", "principal": principal }))
        .await;
}

/// The token of a new session of `reader`.
async fn assume(by: &Caller) -> String {
    text(&call(by, "Access/AssumeRole", json!({ "role": "reader", "session_name": "job" })).await["token"]).to_owned()
}

async fn decrypt(by: &Caller, items: Vec<DecryptRequest>) {
    by.crypto().decrypt_batch(DecryptBatchRequest { items }).await.unwrap();
}

fn document(statements: Value) -> String {
    let mut document = json!({ "Version": "2012-10-17" });
    document["Statement"] = statements;
    document.to_string()
}

#[track_caller]
fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_else(|| panic!("{value} is no text"))
}

#[track_caller]
fn list(value: &Value) -> &[Value] {
    value.as_array().unwrap_or_else(|| panic!("{value} is no list"))
}
