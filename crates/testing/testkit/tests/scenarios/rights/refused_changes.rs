//! A request of transit, KMIP or IAM that is refused has changed nothing.
//!
//! Each test takes its protocol's requests from the code, and fails for one that it has no case for.

use std::collections::BTreeSet;

use strongroom_kmip::KmipRequest;
use strongroom_policy::{AccessLevel, Action};
use strongroom_testkit::{
    TransitClient,
    kmip::{KmipTestClient, KmipVersion, TtlvTag, TtlvValue, code, text_field},
};

use super::*;

/// The requests of the transit API that change something, in an order in which all succeed: the
/// operation, the request, its body, and the `kms:` actions that it needs.
const TRANSIT_CHANGES: &str = r#"
CreateKey | transit/keys/a | null | CreateKey CreateAlias
CreateKey | transit/keys/b | {"auto_rotate_period": "90d"} | CreateKey CreateAlias EnableKeyRotation
RotateKey | transit/keys/a/rotate | null | DescribeKey RotateKeyOnDemand
ConfigureKey | transit/keys/a/config | {"min_decryption_version": 2, "auto_rotate_period": "90d", "deletion_allowed": false} | DescribeKey PutKeyPolicy EnableKeyRotation TagResource
ConfigureKey | transit/keys/a/config | {"min_decryption_version": 1} | DescribeKey PutKeyPolicy
ConfigureKey | transit/keys/a/config | {"auto_rotate_period": "100d"} | DescribeKey EnableKeyRotation
ConfigureKey | transit/keys/a/config | {"auto_rotate_period": 0} | DescribeKey DisableKeyRotation
ConfigureKey | transit/keys/a/config | {"deletion_allowed": true} | DescribeKey TagResource
ConfigureKey | transit/keys/b/config | {"auto_rotate_period": 0, "deletion_allowed": true} | DescribeKey DisableKeyRotation TagResource
DeleteKey | DELETE transit/keys/a | null | DescribeKey ListResourceTags ScheduleKeyDeletion DeleteAlias"#;

/// The other operations of the transit API.
const TRANSIT_READS: &str = "Encrypt Decrypt Rewrap DataKey WrappedDataKey ReadKey ListKeys \
                             LookUpToken RenewToken Health Leader";

/// The IAM actions that change something, with their parameters, in an order in which all succeed.
const IAM_CHANGES: &str = "
CreatePolicy PolicyName=p&PolicyDocument=$DOCUMENT&$TAGS
CreatePolicyVersion PolicyArn=$POLICY&PolicyDocument=$OTHER_DOCUMENT&SetAsDefault=true
SetDefaultPolicyVersion PolicyArn=$POLICY&VersionId=v1
DeletePolicyVersion PolicyArn=$POLICY&VersionId=v2
UntagPolicy PolicyArn=$POLICY&TagKeys.member.1=t
TagPolicy PolicyArn=$POLICY&$TAGS
CreateUser UserName=u&PermissionsBoundary=$POLICY&$TAGS
DeleteUserPermissionsBoundary UserName=u
PutUserPermissionsBoundary UserName=u&PermissionsBoundary=$POLICY
UntagUser UserName=u&TagKeys.member.1=t
TagUser UserName=u&$TAGS
AttachUserPolicy UserName=u&PolicyArn=$POLICY
DetachUserPolicy UserName=u&PolicyArn=$POLICY
PutUserPolicy UserName=u&PolicyName=i&PolicyDocument=$DOCUMENT
DeleteUserPolicy UserName=u&PolicyName=i
CreateAccessKey UserName=u
UpdateAccessKey UserName=u&AccessKeyId=$ACCESS_KEY&Status=Inactive
DeleteAccessKey UserName=u&AccessKeyId=$ACCESS_KEY
CreateGroup GroupName=g
AddUserToGroup GroupName=g&UserName=u
RemoveUserFromGroup GroupName=g&UserName=u
AttachGroupPolicy GroupName=g&PolicyArn=$POLICY
DetachGroupPolicy GroupName=g&PolicyArn=$POLICY
PutGroupPolicy GroupName=g&PolicyName=i&PolicyDocument=$DOCUMENT
DeleteGroupPolicy GroupName=g&PolicyName=i
DeleteGroup GroupName=g
DeleteUser UserName=u
CreateRole RoleName=r&AssumeRolePolicyDocument=$TRUST&PermissionsBoundary=$POLICY&$TAGS
DeleteRolePermissionsBoundary RoleName=r
PutRolePermissionsBoundary RoleName=r&PermissionsBoundary=$POLICY
UntagRole RoleName=r&TagKeys.member.1=t
TagRole RoleName=r&$TAGS
UpdateRole RoleName=r&Description=one&MaxSessionDuration=7200
UpdateRoleDescription RoleName=r&Description=two
UpdateAssumeRolePolicy RoleName=r&PolicyDocument=$OTHER_TRUST
AttachRolePolicy RoleName=r&PolicyArn=$POLICY
DetachRolePolicy RoleName=r&PolicyArn=$POLICY
PutRolePolicy RoleName=r&PolicyName=i&PolicyDocument=$DOCUMENT
DeleteRolePolicy RoleName=r&PolicyName=i
DeleteRole RoleName=r
DeletePolicy PolicyArn=$POLICY
CreateOpenIDConnectProvider Url=https://localhost:1&ClientIDList.member.1=a&$TAGS
AddClientIDToOpenIDConnectProvider $PROVIDER&ClientID=b
RemoveClientIDFromOpenIDConnectProvider $PROVIDER&ClientID=a
UpdateOpenIDConnectProviderThumbprint $PROVIDER&ThumbprintList.member.1=$THUMBPRINT
UntagOpenIDConnectProvider $PROVIDER&TagKeys.member.1=t
TagOpenIDConnectProvider $PROVIDER&$TAGS
DeleteOpenIDConnectProvider $PROVIDER";

/// Every KMIP operation on an object, in an order in which all succeed, and whether it changes it.
const KMIP_OPERATIONS: [(u32, bool); 14] = [
    (code::LOCATE, false),
    (code::GET, false),
    (code::CHECK, false),
    (code::GET_ATTRIBUTES, false),
    (code::GET_ATTRIBUTE_LIST, false),
    (code::ADD_ATTRIBUTE, true),
    (code::MODIFY_ATTRIBUTE, true),
    (code::DELETE_ATTRIBUTE, true),
    (code::ACTIVATE, true),
    (code::ENCRYPT, false),
    (code::DECRYPT, false),
    (code::REKEY, true),
    (code::REVOKE, true),
    (code::DESTROY, true),
];

/// What a request did once its caller had enough rights.
struct Completion<T> {
    response: T,
    /// The actions that its refusals asked for, in order.
    actions: Vec<String>,
    has_changed_state: bool,
}

impl Site {
    /// Starts a cluster with the user `app`, who has no rights. Returns its access key too.
    async fn with_app(name: &str) -> (Self, Value) {
        let builder = Cluster::builder(name).nodes(1).kmip().set("transit", "enabled", true);
        let site = Self::on(builder.serving().await.unwrap());
        site.administer("Policies/CreateUser", json!({ "principal_name": "app" })).await;
        site.give("app", &allow("kms:GenerateRandom")).await;
        let key = site.administer("Access/CreateAccessKey", json!({ "principal": "app" })).await;
        (site, key)
    }

    fn transit(&self, access_key: &Value) -> TransitClient {
        let address = self.cluster.node(1).client_address().unwrap();
        TransitClient::new(&self.cluster, address, &text(&access_key["token"])).unwrap()
    }

    /// Returns the newest entry of the journal, which compares the rows of every transaction. Entries
    /// that only store a pending change don't count.
    async fn newest_change(&self) -> Value {
        let page = self.administer("Audit/ListChanges", json!({ "limit": 10 })).await;
        let is_beyond_approvals = |entry: &&Value| {
            let mut differences = entry["differences"].as_array().unwrap().iter();
            differences.any(|difference| !text(&difference["object"]).starts_with("approval/"))
        };
        page["changes"].as_array().unwrap().iter().find(is_beyond_approvals).unwrap().clone()
    }

    /// Sends a request as `app`, first without rights, and then with each action that a refusal has
    /// named. So each check of the request fails once, after all checks before it have passed.
    async fn with_each_right_missing<T>(
        &self,
        request: &str,
        send: impl AsyncFn() -> Result<T, String>,
    ) -> Completion<T> {
        let mut actions = Vec::<String>::new();
        loop {
            let allowed = [&actions[..], &["kms:GenerateRandom".to_owned()]].concat();
            self.put("app", &allow(allowed)).await.unwrap();
            let before = self.newest_change().await;
            let result = send().await;
            let after = self.newest_change().await;
            let refusal = match result {
                Ok(response) => {
                    assert!(!actions.is_empty(), "{request} needs no right");
                    return Completion { response, actions, has_changed_state: after != before };
                }
                Err(refusal) => refusal,
            };
            assert!(after == before, "{request}: {refusal}, but there is {after:#}");
            let named = refusal.split_once("not authorized to perform: ");
            let action = named.and_then(|(_, rest)| rest.split(' ').next()).map(str::to_owned);
            let action = action.filter(|action| !actions.contains(action));
            actions.push(action.unwrap_or_else(|| panic!("{request} with {actions:?}: {refusal}")));
        }
    }
}

fn transit_changes() -> impl Iterator<Item = [&'static str; 4]> {
    let columns = |line: &'static str| Vec::from_iter(line.split(" | ")).try_into().unwrap();
    TRANSIT_CHANGES.lines().skip(1).map(columns)
}

async fn send_transit(client: &TransitClient, line: &str, body: &str) -> Result<(), String> {
    match client.send(line, body.parse().unwrap()).await.unwrap() {
        (204, _) => Ok(()),
        (_, refusal) => Err(refusal.to_string()),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refused_request_of_transit_changes_nothing() {
    let source = include_str!("../../../../../formats/transit/src/route.rs");
    let (_, variants) = source.split_once("pub enum TransitOperation {\n").unwrap();
    let variants = variants.lines().take_while(|line| *line != "}").map(str::trim);
    let operations = variants.filter(|line| !line.starts_with("//"));
    let operations = operations.filter_map(|line| line.split([',', '(']).next());
    let tried = transit_changes().map(|[operation, ..]| operation);
    assert_eq!(
        BTreeSet::from_iter(operations),
        BTreeSet::from_iter(tried.chain(TRANSIT_READS.split(' ')))
    );

    let (site, access_key) = Site::with_app("refused-transit").await;
    let app = site.transit(&access_key);
    for [_, line, body, actions] in transit_changes() {
        let send = async || send_transit(&app, line, body).await;
        let done = site.with_each_right_missing(line, send).await;
        assert!(done.has_changed_state, "{line} {body}");
        assert_eq!(done.actions.join(" ").replace("kms:", ""), actions, "{line} {body}");
    }

    // A later setting can also be refused for the key's state.
    site.put("app", &allow("kms:*")).await.unwrap();
    send_transit(&app, "transit/keys/b/rotate", "null").await.unwrap();
    site.shell().expect_output("key disable b", 0, "");
    let before = site.newest_change().await;
    let settings = json!({ "min_decryption_version": 2, "auto_rotate_period": "90d" });
    app.refused("transit/keys/b/config", settings, 400, "KEY_DISABLED").await.unwrap();
    assert_eq!(site.newest_change().await, before);
    site.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_of_transit_waits_for_one_approval_and_changes_nothing_meanwhile() {
    let (site, access_key) = Site::with_app("waiting-transit").await;
    site.put("app", &allow("kms:*")).await.unwrap();
    site.require_second_person().await;
    let app = site.transit(&access_key);
    for [_, line, body, _] in transit_changes().filter(|[operation, ..]| *operation != "RotateKey")
    {
        let before = site.newest_change().await;
        let refusal = send_transit(&app, line, body).await.unwrap_err();
        assert_eq!(send_transit(&app, line, body).await.unwrap_err(), refusal);
        assert_eq!(site.newest_change().await, before, "{line} {body}");
        let [id] = &site.approve_all().await[..] else { panic!("{line} {body}: {refusal}") };
        assert!(refusal.contains(id), "{refusal}");
        send_transit(&app, line, body).await.unwrap();
        // A rotation never waits, and later requests need the second version.
        send_transit(&app, "transit/keys/b/rotate", "null").await.ok();
        send_transit(&app, "transit/keys/a/rotate", "null").await.ok();
    }
    let keys = site.administer("Keys/ListKeys", json!({})).await;
    // The test cluster has one key of its own.
    assert_eq!(keys["keys"].as_array().unwrap().len(), 1 + 2, "{keys}");
    site.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_settings_and_the_deletion_of_a_transit_key_can_be_undone() {
    let (site, access_key) = Site::with_app("undone-transit").await;
    site.put("app", &allow("kms:*")).await.unwrap();
    site.shell().expect_output("key create --alias a", 0, "");
    site.shell().expect_output("key rotate a", 0, "");
    let app = site.transit(&access_key);
    let before = app.data("GET transit/keys/a", Value::Null).await.unwrap();
    let settings =
        r#"{"min_decryption_version": 2, "auto_rotate_period": "90d", "deletion_allowed": true}"#;
    send_transit(&app, "transit/keys/a/config", settings).await.unwrap();
    send_transit(&app, "DELETE transit/keys/a", "null").await.unwrap();
    let (code, result) = site.undo_all("--since 1h --by app");
    assert_eq!(code, 0, "{result:#}");
    assert_eq!(app.data("GET transit/keys/a", Value::Null).await.unwrap(), before);
    site.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refused_request_of_iam_changes_nothing() {
    let (site, access_key) = Site::with_app("refused-iam").await;
    let app = site.person(&access_key);
    let send = async |action: &str, parameters: &str| {
        let form = format!("Action={action}&Version=2010-05-08&{parameters}");
        let (status, xml) = app.aws.query("iam", &form).await.unwrap();
        if status == 200 { Ok(xml) } else { Err(xml) }
    };
    let cases = IAM_CHANGES.lines().filter_map(|line| line.split_once(' '));
    let changing = Action::ALL
        .iter()
        .filter(|action| !matches!(action.access_level(), AccessLevel::List | AccessLevel::Read));
    for name in changing.filter_map(|action| action.name().strip_prefix("iam:")) {
        // Some of these actions are only for calls of gRPC.
        if cases.clone().all(|(action, _)| action != name) {
            let refusal = send(name, "").await.unwrap_err();
            assert_eq!(element(&refusal, "Code"), "InvalidAction", "{name} has no case");
        }
    }

    let mut created_access_key = String::new();
    for (action, parameters) in cases {
        let mut parameters = parameters.to_owned();
        for (name, value) in [
            ("$ACCESS_KEY", created_access_key.clone()),
            ("$DOCUMENT", document(&allow("kms:ListKeys"))),
            ("$OTHER_DOCUMENT", document(&allow("kms:ListAliases"))),
            ("$OTHER_TRUST", document(&trust("AWS", &arn("user/app")))),
            ("$POLICY", arn("policy/p")),
            ("$PROVIDER", format!("OpenIDConnectProviderArn={}", arn("oidc-provider/localhost:1"))),
            ("$TAGS", "Tags.member.1.Key=t&Tags.member.1.Value=v".to_owned()),
            ("$THUMBPRINT", "a".repeat(40)),
            ("$TRUST", document(&trust("AWS", ACCOUNT))),
        ] {
            parameters = parameters.replace(name, &value);
        }
        let done =
            site.with_each_right_missing(action, async || send(action, &parameters).await).await;
        assert!(done.has_changed_state, "{action}");
        if action == "CreateAccessKey" {
            created_access_key = element(&done.response, "AccessKeyId");
        }
    }
    site.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refused_request_of_kmip_changes_nothing() {
    // The first function of `Query` lists the operations.
    let mut served = KmipRequest::capabilities(&[TtlvValue::Enumeration(1)], KmipVersion::LATEST);
    let others = [code::CREATE, code::REGISTER, code::QUERY, code::DISCOVER_VERSIONS];
    for operation in KMIP_OPERATIONS.map(|(operation, _)| operation).into_iter().chain(others) {
        let position =
            served.iter().position(|item| item.value == TtlvValue::Enumeration(operation));
        served.remove(position.unwrap());
    }
    assert!(served.is_empty(), "{} operations have no case", served.len());

    let (site, _) = Site::with_app("refused-kmip").await;
    let login = json!({ "principal": "app", "allowed": true });
    site.administer("Policies/SetCertificateLogin", login).await;
    let app = KmipTestClient::named(&site.cluster, "app").unwrap();
    let complete = async |operation: u32, object: &str| {
        let send =
            async || app.call_on_object(operation, object).await.map_err(|error| error.message);
        site.with_each_right_missing(&format!("operation {operation}"), send).await
    };
    assert!(complete(code::REGISTER, "registered").await.has_changed_state);
    let created = complete(code::CREATE, "created").await;
    assert!(created.has_changed_state);
    let id = text_field(&created.response, TtlvTag::UNIQUE_IDENTIFIER);
    for (operation, is_change) in KMIP_OPERATIONS {
        assert_eq!(complete(operation, &id).await.has_changed_state, is_change, "{operation}");
    }
    site.finish().await;
}

/// The console's form runs the same workflow.
#[tokio::test(flavor = "multi_thread")]
async fn a_refused_key_allow_leaves_no_user() {
    let (site, access_key) = Site::with_app("refused-allow").await;
    site.shell().expect_output("key create --alias orders", 0, "");
    let app = CliRunner::new(&site.cluster, &text(&access_key["token"]));
    let needed = ["kms:CreateGrant", "strongroom:CreateAccessKey"];
    for missing in needed {
        site.put("app", &json!([allow(["kms:*", "strongroom:*"]), deny(missing)])).await.unwrap();
        let before = site.newest_change().await;
        app.expect_output("key allow orders --user shop --token-out shop.token", 1, DENIED);
        assert_eq!(site.newest_change().await, before, "{missing}");
    }
    site.finish().await;
}
