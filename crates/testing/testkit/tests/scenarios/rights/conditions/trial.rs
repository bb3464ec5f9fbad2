//! Tries one request under many policies. It has a user, a role, a key and a bucket of its own.

use aws_lc_rs::hmac;
use data_encoding::BASE64;
use strongroom_aws::StsRequest;
use strongroom_policy::{Action, ActionResourceType, ConditionValueType, Key as ConditionKey};
use strongroom_testkit::{GatewayProcess, kmip};

use super::case::{Case, pairs};
use crate::rights::*;

/// What every request has.
const OF_EVERY_CALL: &str = "aws:CurrentTime=2020-01-01T00:00:00Z aws:EpochTime=1600000000 \
    aws:PrincipalIsAWSService=false aws:RequestedRegion=local aws:ResourceAccount=000000000000 \
    aws:SecureTransport=true aws:SourceIp=127.0.0.0/8 aws:ViaAWSService=false kms:CallerAccount=000000000000";
/// What describes the key of a case.
const OF_KEY: &str = "aws:ResourceTag/team=shop kms:CustomerMasterKeySpec=SYMMETRIC_DEFAULT \
    kms:CustomerMasterKeyUsage=ENCRYPT_DECRYPT kms:KeyOrigin=AWS_KMS kms:KeySpec=SYMMETRIC_DEFAULT \
    kms:KeyUsage=ENCRYPT_DECRYPT kms:MultiRegion=true kms:MultiRegionKeyType=PRIMARY";
const OF_ROLE: &str = "aws:ResourceTag/team=shop iam:ResourceTag/team=shop";
const OF_OBJECT: &str = "aws:Referer=page aws:UserAgent=test s3:authType=REST-HEADER \
    s3:signatureversion=AWS4-HMAC-SHA256 s3:TlsVersion=1.3";
/// Reasons that say nothing about rights.
const UNDECIDED: [&str; 6] =
    ["", "DENIAL_LIMIT", "INTERNAL", "NO_ANSWER", "OVERLOADED", "UNAUTHENTICATED"];

/// Somebody who sends the request, and the values of condition keys that it has then.
struct Sender {
    person: Person,
    /// The policy that decides.
    policy: String,
    values: Vec<(String, String)>,
}

#[derive(Default)]
pub(super) struct Findings {
    /// Actions and condition keys that were tried.
    pub(super) shown: Vec<(Action, ConditionKey)>,
    pub(super) failures: Vec<String>,
}

pub(super) struct Trial<'a> {
    site: &'a Site,
    gateway: &'a GatewayProcess,
    owner: &'a Person,
    case: Case,
    /// Of its user, role, alias and bucket.
    name: String,
    key: String,
}

impl<'a> Trial<'a> {
    pub(super) async fn prepare(
        site: &'a Site,
        (gateway, owner): (&'a GatewayProcess, &'a Person),
        mut case: Case,
    ) -> Self {
        let name = format!("case-{}", case.number);
        let mut key = String::new();
        if case.mentions("KEY")
            || matches!(
                case.action.resource(),
                ActionResourceType::Key | ActionResourceType::AliasAndKey
            )
        {
            key = site.key(json!({ "multi_region": true, "tags": shop() })).await;
            let alias = json!({ "alias_name": format!("alias/{name}"), "target_key_id": key });
            site.administer("Keys/CreateAlias", alias).await;
        }
        if case.mentions("BLOB") {
            let request = json!({ "KeyId": key, "Plaintext": "aGk=", "EncryptionContext": { "tenant": "a" } });
            case.fill(
                "BLOB",
                &text(
                    &owner.kms(Protocol::Aws, "Encrypt", &request).await.unwrap()["CiphertextBlob"],
                ),
            );
        }
        if case.mentions("GRANT") {
            let constraints = json!({ "encryption_context_subset": { "tenant": "a" } });
            let grant = json!({ "key_id": key, "grantee_principal": "owner", "operations": ["Decrypt"], "constraints": constraints });
            case.fill(
                "GRANT",
                &text(&site.administer("Keys/CreateGrant", grant).await["grant_id"]),
            );
        }
        if case.kind == "S3" {
            let client = gateway
                .client((owner.aws.access_key_id.clone(), owner.aws.secret_access_key.clone()))
                .unwrap();
            let encryption = strongroom_testkit::Sse::Kms.upload_headers(&key);
            let headers = if key.is_empty() { &[][..] } else { &encryption };
            client.s3("PUT", &format!("/{name}"), &[], "").await.unwrap();
            client.s3("PUT", &format!("/{name}/object"), headers, "text").await.unwrap();
        }
        let claims = json!({
            "https://aws.amazon.com/tags": { "principal_tags": { "project": ["a"] }, "transitive_tag_keys": ["project"] },
            "https://aws.amazon.com/source_identity": "ann",
        });
        case.fill("WEB_TOKEN", &site.web_token(claims));
        case.fill("NEW_TOKEN", strongroom_client::Token::generate().expose());
        case.fill("KEY_POLICY", &key_policy(allow("kms:DescribeKey")).replace('"', "\\\""));
        for (placeholder, value) in
            [("KEY", &*key), ("NAME", &name), ("UUID", &uuid::Uuid::max().to_string())]
        {
            case.fill(placeholder, value);
        }
        Self { site, gateway, owner, case, name, key }
    }

    pub(super) async fn run(self) -> Findings {
        let (mut findings, action) = (Findings::default(), self.case.action);
        let senders = self.senders().await;
        let mut enough = vec![action.name()];
        // A caller who may simulate everybody could work out the same answer.
        if self.case.call == "Iam/ListEffectiveAccess" {
            enough.extend(
                [Action::SimulatePrincipalPolicy, Action::IamSimulatePrincipalPolicy]
                    .map(Action::name),
            );
        }
        let others = json!({ "Effect": "Allow", "NotAction": enough, "Resource": "*" });
        // These need no `Allow`.
        if !matches!(action, Action::GetSessionToken | Action::RenewToken) {
            self.set(&senders[0], vec![others.clone()]).await;
            self.expect(&senders[0], false, "without an Allow", &mut findings).await;
        }
        for (at, sender) in senders.iter().enumerate() {
            let is_new = |value: &&(String, String)| at == 0 || !senders[0].values.contains(value);
            for value @ (key, _) in sender.values.iter().filter(is_new) {
                // Without `Null`, a `Deny` on a value that the caller can leave out is refused.
                let mut condition = condition([value]);
                if ConditionKey::parse(key).0 != ConditionKey::BypassPolicyLockoutSafetyCheck {
                    condition["Null"] = json!({ key: false });
                }
                let denial = with(deny(action.name()), "Condition", condition);
                self.set(sender, vec![allow("*"), allow(action.name()), denial]).await;
                self.expect(sender, false, &format!("with a Deny on {key}"), &mut findings).await;
                findings.shown.push((action, ConditionKey::parse(key).0));
            }
        }
        // Conditions must all be true. Aliases have decisions of their own, without the values of a key.
        let of_aliases = with(allow(action.name()), "Resource", "arn:aws:kms:*:*:alias/*");
        for sender in &senders {
            let statement = with(allow(action.name()), "Condition", condition(&sender.values));
            let of_aliases =
                (action.resource() == ActionResourceType::AliasAndKey).then(|| of_aliases.clone());
            self.set(sender, [others.clone(), statement].into_iter().chain(of_aliases).collect())
                .await;
        }
        for sender in &senders {
            self.expect(sender, true, "with an Allow on all keys", &mut findings).await;
        }
        findings
    }

    /// A user; and a session, which has other values for the keys that describe the caller.
    async fn senders(&self) -> Vec<Sender> {
        let Self { site, name, case, .. } = self;
        let mut user = site.user(name, &allow("*")).await;
        let tag = async |principal| {
            site.administer("Policies/TagUser", json!({ "principal": principal, "tags": shop() }))
                .await
        };
        tag(name.clone()).await;
        if case.action == Action::RenewToken {
            user.grpc = site.token(name, "ROLE_POLICY").await;
        }
        if case.kind == "KMIP" {
            site.administer(
                "Policies/SetCertificateLogin",
                json!({ "principal": name, "allowed": true }),
            )
            .await;
        }
        let role = site
            .role(name, &json!([trust("Federated", PROVIDER), trust("AWS", ACCOUNT)]), &allow("*"))
            .await;
        tag(role.clone()).await;
        let provider =
            format!("aws:FederatedProvider={}", arn(&format!("oidc-provider/{PROVIDER}")));
        if case.is_by_web_identity() {
            let values = self.values(&format!("{provider} {PROVIDER}:sub=ann"));
            return vec![Sender { person: user, policy: String::new(), values }];
        }
        let id = site.administer("Policies/GetUser", json!({ "principal": name })).await;
        let of_user = format!(
            "aws:PrincipalAccount={ACCOUNT} aws:PrincipalArn={} aws:PrincipalTag/team=shop aws:PrincipalType=User \
             aws:userid={} aws:username={name}",
            arn(&format!("user/{name}")),
            text(&id["user"]["principal_id"])
        );
        let mut senders =
            vec![Sender { person: user, policy: name.clone(), values: self.values(&of_user) }];
        if case.action.can_have_condition_key(ConditionKey::TokenIssueTime) {
            let claims = json!({ "https://aws.amazon.com/source_identity": "ann" });
            let person =
                site.person(&site.assume_by_web(name, claims).await.explain(name).unwrap());
            let of_session = format!(
                "{provider} aws:SourceIdentity=ann aws:TokenIssueTime=2020-01-01T00:00:00Z aws:userid={role}:one"
            );
            senders.push(Sender {
                person,
                policy: format!("role-{name}"),
                values: self.values(&of_session),
            });
        }
        senders
    }

    fn values(&self, of_caller: &str) -> Vec<(String, String)> {
        let of_resource = match self.case.action.resource() {
            ActionResourceType::Key | ActionResourceType::AliasAndKey => {
                format!("{OF_KEY} kms:ResourceAliases=alias/{}", self.name)
            }
            ActionResourceType::Role => OF_ROLE.to_owned(),
            ActionResourceType::Object => OF_OBJECT.to_owned(),
            ActionResourceType::Any | ActionResourceType::Iam(_) => String::new(),
        };
        let own = pairs(&self.case.values);
        let mut values = pairs(&format!("{OF_EVERY_CALL} {of_caller} {of_resource}"));
        values.retain(|(key, _)| {
            self.case.action.can_have_condition_key(ConditionKey::parse(key).0)
                && own.iter().all(|(own, _)| own != key)
        });
        [values, own].concat()
    }

    /// Has these statements decide about a sender.
    async fn set(&self, sender: &Sender, mut statements: Vec<Value>) {
        if !self.case.is_by_web_identity() {
            self.site
                .put(&sender.policy, &statements.into())
                .await
                .explain(self.case.action.name())
                .unwrap();
            return;
        }
        for statement in &mut statements {
            let members = statement.as_object_mut().unwrap();
            members.remove("Resource");
            members.insert("Principal".to_owned(), json!({ "Federated": PROVIDER }));
            members.entry("Condition").or_insert(trust("Federated", PROVIDER)["Condition"].take());
            if members.remove("NotAction").is_some() || members["Action"] == "*" {
                let is_all = members.contains_key("Action");
                let all = [
                    Action::AssumeRoleWithWebIdentity,
                    Action::SetSourceIdentity,
                    Action::TagSession,
                ];
                let actions = all.into_iter().filter(|it| is_all || *it != self.case.action);
                members.insert("Action".to_owned(), actions.map(Action::name).collect());
            }
        }
        let request = json!({ "role": self.name, "trust_policy": document(&statements.into()) });
        self.site.administer("Policies/UpdateRole", request).await;
    }

    /// A request that is allowed may be refused for another reason: the same one is denied under other policies.
    async fn expect(&self, sender: &Sender, allowed: bool, when: &str, findings: &mut Findings) {
        let Case { number, action, kind, .. } = &self.case;
        let mut fail =
            |what| findings.failures.push(format!("line {number}, {action} {when}: {what}"));
        if let Some(decision) = self.simulate(sender).await.filter(|it| it["allowed"] != allowed) {
            fail(format!("the simulator says {}", decision["reason"]));
        }
        let protocols =
            if matches!(&**kind, "KMS" | "STS") { &PROTOCOLS[..] } else { &PROTOCOLS[..1] };
        for protocol in protocols {
            let refused = self.send(&sender.person, *protocol).await.err();
            let reason = refused.as_ref().map(|refused| refused.reason.as_str());
            // Whoever may not retire a grant does not learn of it.
            let denial = if *action == Action::RetireGrant { "GRANT_NOT_FOUND" } else { DENIED };
            if (reason == Some(denial)) == allowed
                || reason.is_some_and(|it| UNDECIDED.contains(&it))
            {
                fail(format!("{protocol:?} gives {refused:?}"));
            }
        }
    }

    /// The simulator gets only what the caller of a request says. It has no sessions with labels, and no gateway.
    async fn simulate(&self, sender: &Sender) -> Option<Value> {
        let Self { case, name, .. } = self;
        if sender.policy != *name || case.kind == "S3" {
            return None;
        }
        let values = pairs(&case.values).into_iter().filter(|(key, _)| key != "kms:RequestAlias");
        let mut request = json!({
            "principal": name, "role": "ROLE_POLICY", "actions": [case.action.name()], "source_address": "127.0.0.1",
            "assumed_role": name, "values": Value::from_iter(values),
        });
        if !self.key.is_empty() {
            let takes_alias = case.action.has_condition_key_in_aws(ConditionKey::RequestAlias);
            request["key_id"] =
                if takes_alias { format!("alias/{name}") } else { self.key.clone() }.into();
        }
        Some(self.site.simulate(request).await)
    }

    async fn send(&self, person: &Person, by: Protocol) -> Result<Value, Refused> {
        let Case { kind, call, request, .. } = &self.case;
        let json =
            || serde_json::from_str(if request.is_empty() { "{}" } else { request }).unwrap();
        match kind.as_str() {
            "KMS" => person.kms(by, call, &json()).await,
            "STS" if by == Protocol::Aws => person.sts(call, request).await,
            "STS" => Ok(person
                .grpc
                .call(&format!("Access/{call}"), message_of_form(call, request))
                .await?),
            "S3" => self.send_to_gateway(person).await,
            "KMIP" => {
                let client = kmip::KmipTestClient::named(&self.site.cluster, &self.name).unwrap();
                let answer = client
                    .call_on_object(call.parse().unwrap(), &uuid::Uuid::max().to_string())
                    .await;
                answer
                    .map(|_| Value::Null)
                    .map_err(|it| Refused { reason: it.reason().to_owned(), message: it.message })
            }
            "gateway" => Ok(person
                .grpc
                .call(call, with(json(), "signature", signature(&self.owner.aws)))
                .await?),
            _ => Ok(person.grpc.call(call, json()).await?),
        }
    }

    async fn send_to_gateway(&self, person: &Person) -> Result<Value, Refused> {
        let (method, target) = self.case.call.split_once(' ').unwrap();
        let (headers, body) =
            self.case.request.split_once("body:").unwrap_or((&self.case.request, ""));
        let headers = pairs(&format!("referer=page user-agent=test {headers}"));
        let AwsClient { access_key_id: id, secret_access_key: secret, session_token, .. } =
            person.aws.clone();
        let client = AwsClient { session_token, ..self.gateway.client((id, secret)).unwrap() };
        let answer = client.s3(method, target, &headers, body.to_owned()).await;
        answer.map(|_| Value::Null).map_err(|error| {
            let message = error.to_string();
            let reason = match &message[..3] {
                "403" if message.contains("AccessDenied") => DENIED,
                "400" | "404" | "409" | "412" => "OTHER",
                _ => "",
            };
            Refused { reason: reason.to_owned(), message }
        })
    }
}

fn shop() -> Value {
    json!([{ "tag_key": "team", "tag_value": "shop" }])
}

/// A condition that is true if each key has its value, or a later time.
fn condition<'a>(values: impl IntoIterator<Item = &'a (String, String)>) -> Value {
    let mut condition = json!({});
    for (name, value) in values {
        let key = ConditionKey::parse(name).0;
        let operator = match key.value_type() {
            ConditionValueType::Text if key.has_several_values() => "ForAnyValue:StringEquals",
            ConditionValueType::Text => "StringEquals",
            ConditionValueType::Number => "NumericEquals",
            ConditionValueType::Date => "DateGreaterThanEquals",
            ConditionValueType::Bool => "Bool",
            ConditionValueType::Address => "IpAddress",
            ConditionValueType::Arn => "ArnEquals",
        };
        condition[operator][name] = value.as_str().into();
    }
    condition
}

/// What a form of AWS STS says, as a message of gRPC.
fn message_of_form(action: &str, parameters: &str) -> Value {
    match StsRequest::parse(&format!("Action={action}&Version=2011-06-15&{parameters}")).unwrap() {
        StsRequest::AssumeRole(it) => {
            let tags =
                it.tags.iter().map(|(key, value)| json!({ "tag_key": key, "tag_value": value }));
            json!({
                "role": it.role, "session_name": it.session, "external_id": it.external_id,
                "tags": Value::from_iter(tags), "transitive_tag_keys": it.transitive_tag_keys,
                "source_identity": it.source_identity,
            })
        }
        StsRequest::AssumeRoleWithWebIdentity(it, token) => {
            json!({ "role": it.role, "session_name": it.session, "web_identity_token": token.as_str() })
        }
        _ => json!({}),
    }
}

/// The signature of a request to S3, as a gateway passes it on.
fn signature(signer: &AwsClient) -> Value {
    let now = jiff::Timestamp::now().strftime("%Y%m%dT%H%M%SZ").to_string();
    let scope = format!("{}/local/s3/aws4_request", &now[..8]);
    let signed = format!("AWS4-HMAC-SHA256\n{now}\n{scope}\n{}", "0".repeat(64));
    let mac = |key: Vec<u8>, text: &str| {
        hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), text.as_bytes()).as_ref().to_vec()
    };
    let signature = scope
        .split('/')
        .chain([&*signed])
        .fold(format!("AWS4{}", signer.secret_access_key).into_bytes(), mac);
    json!({ "access_key_id": signer.access_key_id, "scope": format!("{}/local", &now[..8]), "string_to_sign": signed, "signature": BASE64.encode(&signature) })
}
