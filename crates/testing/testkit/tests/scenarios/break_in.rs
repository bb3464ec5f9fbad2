//! After a break-in, what was taken away stays away, and the audit log tells all that was done.

mod certificates;
mod detection;
mod events;
mod history;
mod intruder;
mod lock_out;
mod long_changes;
mod reports;
mod searches;
mod sessions;
mod signed;

use std::{
    fs,
    path::Path,
    process::{Command, Output},
    time::Duration,
};

use serde_json::{Value, json};
use strongroom_testkit::{
    Caller, Cluster, ClusterBuilder, StatusExt as _, TestIdentity, TestTenant, fixture::CliRunner,
    wait,
};
use strongroom_wire::v1::{DecryptBatchRequest, DecryptRequest};

use crate::{in_process::in_process, web_identities::Key};

const PROVIDER: &str = "id.example.com";
const PATIENCE: Duration = Duration::from_mins(1);

type Site = crate::site::Site<Props>;

/// What the scenarios about incidents need besides their cluster.
pub(crate) struct Props {
    tenant: TestTenant,
}

impl Site {
    /// Runs a script in which `strongroom` calls with this token.
    fn try_script(&self, token: &str, script: &str) -> Output {
        let program = CliRunner::new(&self.cluster, token).command(&[]).unwrap();
        let folder = Path::new(program.get_program()).parent().unwrap().display();
        let mut shell = Command::new("sh");
        shell.args(["-ec", script]).current_dir(self.cluster.folder());
        shell.envs(program.get_envs().map(|(name, value)| (name, value.unwrap())));
        shell.env("PATH", format!("{folder}:{}", std::env::var("PATH").unwrap()));
        shell.output().unwrap()
    }

    /// The standard output of an administrator's script, which must succeed.
    #[track_caller]
    fn script(&self, script: &str) -> String {
        let output = self.try_script(&self.tenant.administrator, script);
        assert!(output.status.success(), "{script}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    }

    /// Runs commands, one for each line, with this token.
    #[track_caller]
    fn run_as(&self, token: &str, lines: &str) {
        for line in lines.lines() {
            CliRunner::new(&self.cluster, token).expect_output(line.trim(), 0, "");
        }
    }

    #[track_caller]
    fn run(&self, lines: &str) {
        self.run_as(&self.tenant.administrator, lines);
    }

    fn new_token(&self, user: &str, role: &str) -> String {
        text(&self.json(&format!("token create --user {user} --role {role}"))["token"]).to_owned()
    }

    /// A user with an access key, and these statements as its policy.
    async fn user_with(&self, name: &str, statements: Value) -> String {
        let made = new_user(&self.administrator(), name).await;
        let request =
            json!({ "holder": name, "policy_name": "own", "document": document(statements) });
        call(&self.administrator(), "Iam/PutInlinePolicy", request).await;
        text(&made["token"]).to_owned()
    }

    /// A provider whose people can assume the role `staff`, which has the policy `all`.
    async fn prepare_provider(&self) -> Key {
        let signer = Key::new("a");
        self.write("keys.json", signer.set().to_string());
        self.write("staff.json", document(json!([{
        "Effect": "Allow", "Action": "sts:AssumeRoleWithWebIdentity",
        "Principal": { "Federated": format!("arn:aws:iam::000000000000:oidc-provider/{PROVIDER}") },
        "Condition": { "StringLike": { format!("{PROVIDER}:sub"): "id-*" } },
    }])));
        self.run(&format!(
            "identity-provider put https://{PROVIDER} --audience kms --keys keys.json"
        ));
        self.run("role create staff --trust staff.json");
        attach_all(&self.administrator(), "role/staff").await;
        signer
    }

    async fn sign_in(
        &self,
        signer: &Key,
        name: &str,
        audience: &str,
    ) -> Result<Value, tonic::Status> {
        let request = json!({ "role": "staff", "session_name": name, "web_identity_token": web_token(signer, name, audience) });
        self.cluster.node(1).caller().call("Access/AssumeRoleWithWebIdentity", request).await
    }

    /// Runs the commands of an exposure report until there are none, and returns the last report.
    #[track_caller]
    fn respond(&self, options: &str) -> Value {
        for _ in 0..5 {
            let report = self.json(&format!("audit exposure --since 1h {options}"));
            if list(&report["commands"]).is_empty() {
                return report;
            }
            self.script(&Vec::from_iter(list(&report["commands"]).iter().map(text)).join("\n"));
        }
        panic!("the commands for {options} never end");
    }
    async fn new(builder: ClusterBuilder) -> Self {
        let cluster = builder.serving().await.unwrap();
        Self { props: Props { tenant: cluster.tenant().await.unwrap() }, cluster }
    }

    /// Creates the role `reader`, with the policy `all`.
    async fn prepare_role(&self) {
        let root = self.administrator();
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

fn web_token(signer: &Key, name: &str, audience: &str) -> String {
    signer.sign(json!({ "iss": format!("https://{PROVIDER}"), "sub": format!("id-{name}"), "aud": audience }))
}

/// A statement about all resources.
fn statement(effect: &str, actions: impl Into<Value>) -> Value {
    json!({ "Effect": effect, "Action": actions.into(), "Resource": "*" })
}

fn trust_policy(principal: &str) -> String {
    document(
        json!([{ "Effect": "Allow", "Action": "sts:AssumeRole", "Principal": { "AWS": principal } }]),
    )
}

/// One field of each item of a list, with spaces between them.
#[track_caller]
fn column(items: &Value, field: &str) -> String {
    Vec::from_iter(list(items).iter().map(|item| text(&item[field]))).join(" ")
}

mod extended {
    mod page;

    use super::*;
}
