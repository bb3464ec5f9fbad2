//! Whatever can narrow a right is obeyed, or refused by name.

mod advice;
mod auditors;
mod certificate_login;
mod conditions;
mod deleted_names;
mod denials;
mod effective_access;
mod explanations;
mod inventory;
mod keys;
mod long_upgrade;
mod opposites;
mod optional_look_ups;
mod plans;
mod policy_versions;
mod pruning;
mod refused_changes;
mod removals;
mod reused_names;
mod second_person;
mod sessions;
mod sign_ins;
mod teams;
mod undo;
mod unmatched;
mod waiver;

use std::{fs, sync::LazyLock};

use serde_json::{Value, json};
use strongroom_aws::{AwsKmsOperation, MessageTranslator};
use strongroom_testkit::{
    AwsClient, Caller, Cluster, ExplainFailure as _, StatusExt as _, fixture::CliRunner,
};
use tonic::Status;

use crate::{in_process::in_process, web_identities::Key};

const ACCOUNT: &str = "000000000000";
const DENIED: &str = "ACCESS_DENIED";
/// The identity provider of these tests. Its name has no dot.
const PROVIDER: &str = "keycloak:8443/realms/shop";

static MESSAGES: LazyLock<MessageTranslator> =
    LazyLock::new(|| MessageTranslator::new(strongroom_wire::FILE_DESCRIPTOR_SET));

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Protocol {
    Grpc,
    Aws,
}

const PROTOCOLS: [Protocol; 2] = [Protocol::Grpc, Protocol::Aws];

/// Why a call was refused, by either protocol.
#[derive(Debug)]
struct Refused {
    reason: String,
    message: String,
}

impl From<Status> for Refused {
    fn from(status: Status) -> Self {
        Self { reason: status.reason(), message: status.message().to_owned() }
    }
}

/// Requires a refusal with this reason, whose message contains `words`.
#[track_caller]
fn refused(answer: Result<Value, impl Into<Refused>>, reason: &str, words: &str) {
    let refused: Refused = answer.err().unwrap_or_else(|| panic!("it is allowed: {words}")).into();
    assert!(refused.reason == reason && refused.message.contains(words), "{refused:?}");
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_else(|| panic!("{value} is no text")).to_owned()
}

fn arn(resource: &str) -> String {
    format!("arn:aws:iam::{ACCOUNT}:{resource}")
}

fn document(statements: &Value) -> String {
    json!({ "Version": "2012-10-17", "Statement": statements }).to_string()
}

fn allow(actions: impl Into<Value>) -> Value {
    json!({ "Effect": "Allow", "Action": actions.into(), "Resource": "*" })
}

fn deny(actions: impl Into<Value>) -> Value {
    with(allow(actions), "Effect", "Deny")
}

/// An object with one more member.
fn with(mut object: Value, name: &str, value: impl Into<Value>) -> Value {
    object[name] = value.into();
    object
}

/// A statement of a trust policy that lets this principal do everything.
fn trust(kind: &str, principal: &str) -> Value {
    let statement =
        json!({ "Effect": "Allow", "Action": "sts:*", "Principal": { kind: principal } });
    if kind != "Federated" {
        return statement;
    }
    let provider = principal.rsplit("oidc-provider/").next().unwrap().trim_end_matches('/');
    with(statement, "Condition", json!({ "StringLike": { format!("{provider}:sub"): "*" } }))
}

/// A key policy that names the account, with one more statement for everybody.
fn key_policy(statement: Value) -> String {
    let account = with(allow("kms:*"), "Principal", json!({ "AWS": ACCOUNT }));
    document(&json!([account, with(statement, "Principal", "*")]))
}

/// Somebody with an access key or a session.
struct Person {
    grpc: Caller,
    aws: AwsClient,
}

impl Person {
    /// Sends a request of AWS KMS, or the same as a message of gRPC.
    async fn kms(&self, by: Protocol, operation: &str, request: &Value) -> Result<Value, Refused> {
        if by == Protocol::Aws {
            let answer = self.aws.kms(operation, request).await.unwrap();
            let (reason, message) = (answer.reason().to_owned(), answer.body.to_string());
            return if answer.status == 200 {
                Ok(answer.body)
            } else {
                Err(Refused { reason, message })
            };
        }
        let operation = AwsKmsOperation::from_name(operation).unwrap();
        let request = operation.parse_request(request.to_string().as_bytes()).unwrap();
        let asked = MESSAGES.translate_request(operation, &request).unwrap();
        let answer = self.grpc.call_encoded(&asked.path[1..], asked.message.to_vec()).await?;
        Ok(serde_json::from_str(&MESSAGES.translate_response(operation, &answer).unwrap())
            .unwrap_or_default())
    }

    /// Sends a request of AWS STS. Returns the XML of the answer.
    async fn sts(&self, action: &str, parameters: &str) -> Result<Value, Refused> {
        let form = format!("Action={action}&Version=2011-06-15&{parameters}");
        let (status, xml) = self.aws.sts(&form).await.unwrap();
        let reason = match status {
            200 => return Ok(xml.into()),
            _ if element(&xml, "Code") == "AccessDenied" => DENIED.to_owned(),
            _ => element(&xml, "Code"),
        };
        Err(Refused { reason, message: xml })
    }
}

/// The text of an element of XML; empty if there is none.
fn element(xml: &str, name: &str) -> String {
    let rest = xml.split_once(&format!("<{name}>")).map_or("", |(_, rest)| rest);
    rest.split('<').next().unwrap_or_default().to_owned()
}

type Site = crate::site::Site<Props>;

/// What the scenarios about rights need besides their cluster.
pub(crate) struct Props {
    token: String,
    root: Caller,
    /// Its connections serve every person.
    aws: AwsClient,
    signer: Key,
}

impl Site {
    async fn new(name: &str) -> Self {
        Self::on(in_process(name).fixed_ports().kmip().serving().await.unwrap())
    }

    fn on(cluster: Cluster) -> Self {
        let (ca, node) = (fs::read(cluster.pki().ca_path()).unwrap(), cluster.node(1));
        let aws = AwsClient::new(&ca, node.client_address().unwrap(), Default::default()).unwrap();
        let (token, root) =
            (cluster.init_secrets().administrator_token, cluster.administrator(node));
        Self { cluster, props: Props { token, root, aws, signer: Key::new("a") } }
    }

    /// A call of the administrator that must succeed.
    async fn administer(&self, method: &str, request: Value) -> Value {
        self.root
            .call(method, request.clone())
            .await
            .explain(&format!("{method} {request}"))
            .unwrap()
    }

    /// Runs a command as the administrator. Returns whether it succeeded, and all that it printed.
    fn command(&self, line: &str) -> (bool, String) {
        let arguments: Vec<_> = line.split(' ').collect();
        let output = CliRunner::new(&self.cluster, &self.token)
            .command(&arguments)
            .unwrap()
            .output()
            .unwrap();
        (
            output.status.success(),
            String::from_utf8([output.stdout, output.stderr].concat()).unwrap(),
        )
    }

    /// Turns on the second-person rule. The file `second` has the other administrator's token.
    async fn require_second_person(&self) {
        self.shell().expect_output(
            "token create --user second --role administrator --token-out given",
            0,
            "",
        );
        self.shell().expect_output("--token-file given token renew --token-out second", 0, "");
        assert!(!self.command("approval rule on").0);
        self.approve_all().await;
        assert!(self.command("approval rule on").0);
    }

    /// Returns the ids of the changes.
    async fn approve_all(&self) -> Vec<String> {
        let waiting = self.administer("Policies/ListPendingChanges", json!({})).await;
        let ids: Vec<_> = waiting["changes"]
            .as_array()
            .unwrap()
            .iter()
            .map(|change| text(&change["change_id"]))
            .collect();
        for id in &ids {
            self.shell().expect_output(
                &format!("--token-file second approval approve {id}"),
                0,
                "",
            );
        }
        ids
    }

    async fn key(&self, request: Value) -> String {
        text(&self.administer("Keys/CreateKey", request).await["key_metadata"]["key_id"])
    }

    async fn put(&self, name: &str, statements: &Value) -> Result<Value, Status> {
        let request = json!({ "policy_name": name, "document": document(statements) });
        self.root.call("Policies/PutPolicy", request).await
    }

    /// Gives a user, or `role/NAME`, a policy that is named like it.
    async fn give(&self, principal: &str, statements: &Value) {
        let name = principal.replace('/', "-");
        self.put(&name, statements).await.explain(&name).unwrap();
        self.administer(
            "Policies/AttachPolicy",
            json!({ "policy_name": name, "principal": principal }),
        )
        .await;
    }

    async fn user(&self, name: &str, statements: &Value) -> Person {
        self.administer("Policies/CreateUser", json!({ "principal_name": name })).await;
        self.give(name, statements).await;
        self.person(&self.administer("Access/CreateAccessKey", json!({ "principal": name })).await)
    }

    async fn token(&self, name: &str, role: &str) -> Caller {
        // A new user gets the role with its token.
        let _attached =
            self.root.call("Access/AttachRole", json!({ "principal": name, "role": role })).await;
        let made = self
            .administer("Access/CreateToken", json!({ "principal_name": name, "role": role }))
            .await;
        self.root.clone().with_token(&text(&made["token"]))
    }

    async fn create_role(&self, name: &str, trust: &Value) -> Result<Value, Status> {
        let request = json!({ "role_name": name, "trust_policy": document(trust) });
        self.root.call("Policies/CreateRole", request).await
    }

    /// Returns the id of the role.
    async fn role(&self, name: &str, trust: &Value, statements: &Value) -> String {
        let made = self.create_role(name, trust).await.explain(name).unwrap();
        self.give(&format!("role/{name}"), statements).await;
        text(&made["principal_id"])
    }

    /// The holder of a new access key or session.
    fn person(&self, made: &Value) -> Person {
        let aws = AwsClient {
            access_key_id: text(&made["access_key_id"]),
            secret_access_key: text(&made["secret_access_key"]),
            session_token: made.get("session_token").map(text),
            ..self.aws.clone()
        };
        Person { grpc: self.root.clone().with_token(&text(&made["token"])), aws }
    }

    /// The holder of a session that AWS STS began.
    fn person_of_xml(&self, answer: &Value) -> Person {
        let [id, secret, session] = ["AccessKeyId", "SecretAccessKey", "SessionToken"]
            .map(|name| element(&text(answer), name));
        let token = format!("{id}.{secret}.{session}");
        self.person(&json!({ "access_key_id": id, "secret_access_key": secret, "session_token": session, "token": token }))
    }

    async fn add_provider(&self) {
        let provider = json!({
            "url": format!("https://{PROVIDER}"), "audiences": ["strongroom"], "keys": self.signer.set().to_string(),
        });
        self.administer("Policies/PutIdentityProvider", json!({ "provider": provider })).await;
    }

    /// A token of the provider with these further claims.
    fn web_token(&self, claims: Value) -> String {
        let claims = with(with(claims, "iss", format!("https://{PROVIDER}")), "sub", "ann");
        self.signer.sign(with(claims, "aud", json!(["account", "strongroom"])))
    }

    async fn assume_by_web(&self, role: &str, claims: Value) -> Result<Value, Status> {
        let request = json!({ "role": role, "session_name": "one", "web_identity_token": self.web_token(claims) });
        self.cluster.node(1).caller().call("Access/AssumeRoleWithWebIdentity", request).await
    }

    /// The first decision of a simulation.
    async fn simulate(&self, request: Value) -> Value {
        self.administer("Policies/SimulatePrincipalPolicy", request).await["decisions"][0].take()
    }
}

mod extended {
    mod completion;
    mod manual;
    mod upgraded;

    use super::*;
}
