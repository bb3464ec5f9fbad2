//! A cluster that consists of a description, and answers only reads.
//!
//! The description has one item after another, separated by semicolons, such as `policy allow; user
//! ann policy=allow owner=platform`. An item is a kind, a name and properties. `hidden OPERATION`
//! denies a look-up. The caller is the user `root`, and the id of everything is `id-NAME`.

use std::{any::Any, fmt, path::Path, sync::Mutex};

use serde_json::json;
use strongroom_admin_workflows::{Calls, Rpc, names, v1::*};
use strongroom_operations::Reason;

use crate::{ApplyHost, OWNER_TAG, StoreTable};

const ACCOUNT: &str = "arn:aws:iam::000000000000";

/// Returns the document that a name stands for: `allow`, `deny`, `trusts/PRINCIPAL`, or
/// `names/PRINCIPAL` for a key policy.
pub(super) fn document(name: &Path) -> anyhow::Result<String> {
    let name = name.to_str().unwrap();
    let statement = match name.split_once('/') {
        Some(("trusts", principal)) => json!({
            "Effect": "Allow", "Action": "sts:AssumeRole",
            "Principal": { "AWS": format!("{ACCOUNT}:{principal}") },
        }),
        Some((_, principal)) => json!({
            "Effect": "Allow", "Action": "kms:*", "Resource": "*",
            "Principal": { "AWS": format!("{ACCOUNT}:{principal}") },
        }),
        None => {
            let effect = if name == "deny" { "Deny" } else { "Allow" };
            json!({ "Effect": effect, "Action": "kms:Decrypt", "Resource": "*" })
        }
    };
    Ok(json!({ "Version": "2012-10-17", "Statement": [statement] }).to_string())
}

#[derive(Clone, Copy)]
struct Item<'a> {
    kind: &'a str,
    name: &'a str,
    text: &'a str,
}

impl Item<'_> {
    fn all(self, property: &str) -> Vec<String> {
        let values = self.text.split(' ').filter_map(|word| word.split_once('='));
        values.filter(|(name, _)| *name == property).map(|(_, value)| value.to_owned()).collect()
    }

    fn one(self, property: &str) -> Option<String> {
        self.all(property).pop()
    }

    fn id(self) -> String {
        format!("id-{}", self.name)
    }

    fn arn(self) -> String {
        let path = self.one("path").unwrap_or("/".to_owned());
        format!("{ACCOUNT}:{}{path}{}", self.kind, self.name)
    }

    /// Returns the tags: `tag=KEY:VALUE` and `owner=NAME`.
    fn tags(self) -> Vec<Tag> {
        let owner = self.one("owner").map(|owner| format!("{OWNER_TAG}:{owner}"));
        let tags = self.all("tag").into_iter().chain(owner).map(|tag| {
            let (key, value) = tag.split_once(':').unwrap();
            Tag { tag_key: key.to_owned(), tag_value: value.to_owned() }
        });
        tags.collect()
    }

    /// Returns the document that `document=NAME` names, or else `default`.
    fn document(self, default: &str) -> String {
        document(Path::new(&self.one("document").unwrap_or(default.to_owned()))).unwrap()
    }

    fn user(self) -> User {
        User {
            principal_id: self.id(),
            principal_name: self.name.to_owned(),
            arn: self.arn(),
            policy_names: self.all("policy"),
            group_names: self.all("group"),
            permissions_boundary: self.one("boundary").unwrap_or_default(),
            tags: self.tags(),
            ..<_>::default()
        }
    }

    fn role(self) -> IamRole {
        let trust_policy = self.document("trusts/user/root");
        IamRole { principal: Some(self.user()), trust_policy, ..<_>::default() }
    }

    fn group(self) -> Group {
        let (group_name, policy_names) = (self.name.to_owned(), self.all("policy"));
        Group { group_name, policy_names, arn: self.arn(), tags: self.tags(), ..<_>::default() }
    }

    fn policy(self) -> Policy {
        Policy {
            policy_name: self.name.to_owned(),
            document: self.document(self.name),
            arn: self.arn(),
            tags: self.tags(),
            created_ms: 1,
            ..<_>::default()
        }
    }

    fn key(self) -> KeyMetadata {
        KeyMetadata {
            key_id: self.id(),
            key_spec: KeySpec::SymmetricDefault.into(),
            key_usage: KeyUsage::EncryptDecrypt.into(),
            enabled: self.one("state").is_none(),
            deletion_date_ms: u64::from(self.one("state").as_deref() == Some("deleting")),
            ..<_>::default()
        }
    }

    /// Returns the grants `grant=NAME@USER`, which allow `Decrypt`.
    fn grants(self) -> Vec<GrantListEntry> {
        let grants = self.all("grant").into_iter().map(|grant| {
            let (name, user) = grant.split_once('@').unwrap();
            GrantListEntry {
                grant_id: format!("id-{name}"),
                name: name.to_owned(),
                grantee_principal: format!("{ACCOUNT}:user/{user}"),
                operations: vec!["Decrypt".to_owned()],
                ..<_>::default()
            }
        });
        grants.collect()
    }
}

#[derive(Debug)]
struct Refusal {
    reason: Reason,
    /// If the name was that of a deleted user, the owner who has pruned it.
    pruned_by: Option<String>,
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.reason.text())
    }
}

pub(super) struct DescribedCluster {
    description: String,
    /// The response to `ListEffectiveAccess`.
    pub(super) access: Vec<PrincipalAccess>,
    /// The notes and warnings of the planner.
    pub(super) shown: Mutex<Vec<String>>,
}

impl DescribedCluster {
    pub(super) fn new(description: &str) -> Self {
        let description = format!("user root; {description}");
        Self { description, access: Vec::new(), shown: <_>::default() }
    }

    fn items(&self, wanted: &'static str) -> impl Iterator<Item = Item<'_>> {
        self.description.split("; ").filter_map(move |text| {
            let mut words = text.split(' ');
            let (kind, name) = (words.next()?, words.next()?);
            (kind == wanted).then_some(Item { kind, name, text })
        })
    }

    fn find(&self, kind: &'static str, name: &str) -> anyhow::Result<Item<'_>> {
        let name = names::principal(name);
        let name = name.strip_prefix(&format!("{kind}/")).unwrap_or(&name);
        let is_named = |item: &Item<'_>| item.name == name || item.id() == name;
        self.items(kind).find(is_named).ok_or_else(|| {
            let pruned_by = self.items("deleted").find(is_named).and_then(|item| item.one("by"));
            anyhow::Error::msg(Refusal { reason: Reason::PrincipalNotFound, pruned_by })
        })
    }

    /// Finds a key by its id, by the alias that is its name, or by an item `alias NAME key=KEY`.
    fn find_key(&self, id: &str) -> anyhow::Result<Item<'_>> {
        let name = id.trim_start_matches("alias/");
        let target = self.find("alias", name).ok().and_then(|alias| alias.one("key"));
        self.find("key", target.as_deref().unwrap_or(name))
    }

    fn respond(&self, request: &dyn Any) -> anyhow::Result<Option<Box<dyn Any>>> {
        /// Answers each of these requests with a response that has one field.
        macro_rules! respond {
            ($($name:pat_param in $request:ident => $field:ident: $value:expr;)*) => {$(
                if let Some($name) = request.downcast_ref::<$request>() {
                    let mut response = <$request as Rpc>::Response::default();
                    response.$field = $value;
                    return Ok(Some(Box::new(response)));
                }
            )*};
        }
        let is_hidden = |look_up: &LookUp| self.find("hidden", &look_up.operation).is_ok();
        let risk = |item: Item<'_>| Risk { id: item.name.to_owned(), ..<_>::default() };
        let listed = |key: Item<'_>| KeyListEntry { key_id: key.id(), ..<_>::default() };
        respond! {
            asked in CheckOwnRightsRequest => denied: asked.look_ups.iter().map(is_hidden).collect();
            get in GetUserRequest => user: Some(self.find("user", &get.principal).or_else(|error| {
                self.find("role", &get.principal).map_err(|_| error)
            })?.user());
            get in GetRoleRequest => role: Some(self.find("role", &get.role)?.role());
            get in GetGroupRequest => group: Some(self.find("group", &get.group_name)?.group());
            get in GetPolicyRequest => policy: Some(self.find("policy", &get.policy_name)?.policy());
            get in DescribeKeyRequest => key_metadata: Some(self.find_key(&get.key_id)?.key());
            get in GetKeyPolicyRequest => policy: self.find_key(&get.key_id)?.document("names/root");
            list in ListResourceTagsRequest => tags: self.find_key(&list.key_id)?.tags();
            list in ListGrantsRequest => grants: self.find_key(&list.key_id)?.grants();
            _ in ListUsersRequest => users: self.items("user").map(Item::user).collect();
            _ in ListRolesRequest => roles: self.items("role").map(Item::role).collect();
            _ in ListGroupsRequest => groups: self.items("group").map(Item::group).collect();
            _ in ListPoliciesRequest => policies: self.items("policy").map(Item::policy).collect();
            _ in ListKeysRequest => keys: self.items("key").map(listed).collect();
            _ in ListRisksRequest => risks: self.items("risk").map(risk).collect();
            _ in ListEffectiveAccessRequest => principals: self.access.clone();
        }
        if request.is::<WhoAmIRequest>() {
            let User { principal_id, arn, .. } = self.find("user", "root")?.user();
            return Ok(Some(Box::new(WhoAmIResponse { principal_id, arn, ..<_>::default() })));
        }
        Ok(None)
    }
}

impl Calls for DescribedCluster {
    type Error = anyhow::Error;

    fn reason(error: &anyhow::Error) -> Reason {
        error.downcast_ref::<Refusal>().map_or(Reason::Unrecognised, |refusal| refusal.reason)
    }

    /// Both `deleted` and `pruned_by` are set for a deleted user.
    fn metadata<'a>(error: &'a anyhow::Error, _: &str) -> Option<&'a str> {
        error.downcast_ref::<Refusal>()?.pruned_by.as_deref()
    }

    fn refusal(message: String) -> anyhow::Error {
        anyhow::Error::msg(message)
    }

    fn skipped() -> anyhow::Error {
        anyhow::Error::msg(Refusal { reason: Reason::AccessDenied, pruned_by: None })
    }

    async fn call<R: Rpc>(&self, request: R) -> anyhow::Result<R::Response> {
        if let Some(response) = self.respond(&request)? {
            return Ok(*response.downcast::<R::Response>().unwrap());
        }
        let is_read = R::PATH.contains("/Get") || R::PATH.contains("/List");
        assert!(is_read, "the planner has sent {}", R::PATH);
        Ok(R::Response::default())
    }
}

impl ApplyHost for DescribedCluster {
    fn note(&self, text: &str) {
        self.shown.lock().unwrap().push(format!("note: {text}"));
    }

    fn warn(&self, text: &str) {
        self.shown.lock().unwrap().push(format!("warning: {text}"));
    }

    fn object_store(&self, _: &str, _: &StoreTable) -> anyhow::Result<Option<ObjectStore>> {
        Ok(None)
    }
}
