//! Generates a least-privilege policy from what a user or role has done according to the audit log
//! (ADR 0097). The policy only narrows what the principal's present policies allow.

mod narrowing;
mod usage;

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use serde_json::{Value, json};
use strongroom_operations::Reason;
use strongroom_policy::{MISSING_ALIAS_SID_PART, NarrowedStatement, limits::MANAGED_CHARS_MAX};

use self::narrowing::PoliciesInForce;
use self::usage::{PermissionEvidence, PermissionTarget, PermissionUsage};
use crate::{
    Calls, names,
    optional::Optional,
    search::AuditLogSearch,
    v1::{EventFilter, KeyFilter, ListKeysRequest, ListKeysResponse, WhoAmIRequest},
};

/// The maximum number of existing keys that a statement about new keys excludes by name. Two such
/// lists must fit into a policy.
const EXCEPTED_KEYS_MAX: usize = 25;

/// A generated least-privilege policy, with notes for its reviewer.
pub struct LeastPolicy {
    /// The IAM policy that allows what the principal did according to the audit log.
    pub document: GeneratedPolicyDocument,
    /// Notes on where the policy is wider or narrower than the audit events require.
    pub notes: BTreeSet<String>,
    /// A warning if the policy could not be compared with those in force, and may allow more.
    pub warning: Option<&'static str>,
}

/// A generated policy document, which serialises its elements in the usual order.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct GeneratedPolicyDocument {
    /// The version of the IAM policy language, which is always `2012-10-17`.
    version: &'static str,
    /// The generated `Allow` statements, and then each `Deny` of the policies in force.
    statement: Vec<AnyStatement>,
}

/// A statement of a generated policy.
#[derive(Serialize)]
#[serde(untagged)]
enum AnyStatement {
    Generated(GeneratedStatement),
    Copied(Value),
}

/// One `Allow` statement of a generated least-privilege policy.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct GeneratedStatement {
    /// The statement's id, which tells a reviewer why it is in the policy, such as
    /// `UsedOnNewKeys1`.
    sid: String,
    /// The IAM `Effect` element, which is always `Allow`.
    effect: &'static str,
    /// The policy actions that the statement allows, such as `kms:Decrypt`.
    action: BTreeSet<&'static str>,
    /// The resources and conditions to which the statement applies.
    #[serde(flatten)]
    scope: GeneratedStatementScope,
}

/// The `Resource`, `NotResource` and `Condition` elements of a statement in a generated
/// least-privilege policy.
#[derive(Default, Serialize)]
#[serde(rename_all = "PascalCase")]
struct GeneratedStatementScope {
    /// The ARN patterns to which the policy statement applies.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    resource: BTreeSet<String>,
    /// The ARN patterns that the policy statement excludes. It applies to all other resources.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    not_resource: BTreeSet<String>,
    /// The policy statement's `Condition` element, or `null` if it has none.
    #[serde(skip_serializing_if = "Value::is_null")]
    condition: Value,
}

/// Generates the least-privilege policy for the audit events of `principal` since `from_ms`.
///
/// # Errors
///
/// Fails if a call does, or if no event shows a needed permission.
pub async fn of<C: Calls>(
    calls: &C,
    principal: &str,
    from_ms: u64,
) -> Result<LeastPolicy, C::Error> {
    let (mut search, mut usage) = (AuditLogSearch::begin(calls).await?, PermissionUsage::default());
    let name = names::with_user_prefix(&names::searched_principal(calls, principal).await?);
    let filter = EventFilter { principal: name, from_ms, ..<_>::default() };
    search.for_each_event(filter, |event| usage.add(event)).await?;
    if usage.rights.is_empty() {
        return Err(C::refusal(format!(
            "the audit log has no allowed request of {principal} in this time. `strongroom audit stats \
             --by caller` shows who has events"
        )));
    }
    usage.finish();
    let keys = match Optional(calls).call(ListKeysRequest { limit: 1000, ..<_>::default() }).await {
        Err(error) if C::reason(&error) == Reason::AccessDenied => {
            ListKeysResponse { truncated: true, ..<_>::default() }
        }
        keys => keys?,
    };
    let filter = Some(KeyFilter { alias_name: "alias/strongroom/".to_owned(), ..<_>::default() });
    let service_managed_keys = Optional(calls)
        .call(ListKeysRequest { limit: 1000, filter, details: true, ..<_>::default() })
        .await;
    // If this listing failed, the policy names service-managed keys by id instead of by alias.
    for key in service_managed_keys.ok().unwrap_or_default().keys {
        usage
            .service_keys
            .extend(key.details.and_then(|mut it| Some((key.key_id, it.alias_names.pop()?))));
    }
    let caller_arn = calls.call(WhoAmIRequest {}).await?.arn;
    let mut notes = &usage.notes | &search.gaps;
    let in_force = PoliciesInForce::read(calls, principal, &usage).await?;
    let warning = in_force.is_none().then_some(
        "the present policies could not be read, so this one lacks their conditions and each Deny, and may \
         allow more than they do. That needs the rights to read the user, its groups and its policies",
    );
    let document =
        LeastPolicyBuilder { usage: &usage, in_force, keys, caller_arn, notes: &mut notes }
            .document();
    if json!(document).to_string().len() > MANAGED_CHARS_MAX {
        notes.insert(format!(
            "a policy can have {MANAGED_CHARS_MAX} characters: split this one in two or more"
        ));
    }
    Ok(LeastPolicy { document, notes, warning })
}

/// Turns the permissions that a principal used into the statements of a policy.
struct LeastPolicyBuilder<'a> {
    /// The permissions that the principal's audit events needed.
    usage: &'a PermissionUsage,
    /// The principal's present policies, if the caller may read them.
    in_force: Option<PoliciesInForce>,
    /// The first page of the cluster's existing keys, which statements about new keys must exclude.
    keys: ListKeysResponse,
    /// The ARN of the user who generates the policy, which supplies the partition and account of
    /// its ARNs.
    caller_arn: String,
    /// Notes for the reviewer on where the policy is wider or narrower than the audit events
    /// require.
    notes: &'a mut BTreeSet<String>,
}

impl LeastPolicyBuilder<'_> {
    /// Builds the policy document, and merges statements that differ only in their resources.
    fn document(mut self) -> GeneratedPolicyDocument {
        let mut statements: Vec<GeneratedStatement> = Vec::new();
        for ((evidence, via_service, target), actions) in &self.usage.rights {
            let mut scope = self.scope(target);
            if !via_service.is_empty() {
                scope.condition["StringLike"]["kms:ViaService"] = via_service.as_str().into();
            }
            let start = match evidence {
                PermissionEvidence::Used => "Used",
                PermissionEvidence::Tried => "TriedAndFailed",
                PermissionEvidence::Assumed => "UsualReadsNotInTheLog",
            };
            let end = match target {
                PermissionTarget::NewKeys => "OnNewKeys",
                PermissionTarget::KeyInCreation => "WhileCreatingAKey",
                PermissionTarget::MissingAlias => MISSING_ALIAS_SID_PART,
                _ => "",
            };
            let sid = format!("{start}{end}");
            let GeneratedStatementScope { resource, not_resource, condition } = scope;
            let wanted = NarrowedStatement {
                actions: actions.clone(),
                resources: resource,
                not_resources: not_resource,
                condition,
            };
            let parts = match &self.in_force {
                Some(in_force) => in_force.narrow(&wanted, (*evidence, target), self.notes),
                None => vec![wanted],
            };
            parts.into_iter().for_each(|part| add_statement(&mut statements, &sid, part));
        }
        let mut counts = BTreeMap::<String, u32>::new();
        for statement in &mut statements {
            let count = counts.entry(statement.sid.clone()).or_default();
            *count += 1;
            statement.sid += &count.to_string();
        }
        if statements.is_empty() {
            self.notes.insert("no call needed an Allow in a policy of its own".to_owned());
        }
        let denials =
            self.in_force.iter().flat_map(PoliciesInForce::denials).map(AnyStatement::Copied);
        let statement =
            statements.into_iter().map(AnyStatement::Generated).chain(denials).collect();
        GeneratedPolicyDocument { version: "2012-10-17", statement }
    }

    /// Returns the ARN of the resource `name` of a service (`kms`, `iam` or `s3`) in this cluster.
    fn arn(&self, service: &str, name: &str) -> String {
        let own = |at| self.caller_arn.split(':').nth(at).unwrap_or("*");
        let region = self.keys.keys.first().and_then(|key| key.key_arn.split(':').nth(3));
        let (region, account) = match service {
            "s3" => ("", ""),
            "iam" => ("", own(4)),
            // Use any region for a multi-Region key, because some calls also need their action on
            // the replica.
            _ => (region.filter(|_| !name.starts_with("key/mrk-")).unwrap_or("*"), own(4)),
        };
        format!("arn:{}:{service}:{region}:{account}:{name}", own(1))
    }

    fn key_arn(&self, id: &str) -> String {
        self.arn("kms", &format!("key/{id}"))
    }

    /// Converts the target of a used permission to the resources and conditions of a policy
    /// statement.
    fn scope(&mut self, target: &PermissionTarget) -> GeneratedStatementScope {
        let only = |arn| GeneratedStatementScope { resource: [arn].into(), ..<_>::default() };
        let with_alias = |alias| GeneratedStatementScope {
            condition: json!({ "ForAnyValue:StringLike": { "kms:ResourceAliases": alias } }),
            ..only(self.key_arn("*"))
        };
        match target {
            PermissionTarget::Account => only("*".to_owned()),
            PermissionTarget::Key(id) => {
                self.usage.service_keys.get(id).map_or_else(|| only(self.key_arn(id)), with_alias)
            }
            PermissionTarget::KeyWithAlias(alias) => with_alias(alias),
            // `${*}` is a literal asterisk, which is not the id of any existing key.
            PermissionTarget::KeyInCreation => only(self.key_arn("${*}")),
            PermissionTarget::MissingAlias => only(self.arn("kms", "alias/*")),
            PermissionTarget::Named(service, name) => only(self.arn(service, name)),
            PermissionTarget::NewKeys => self.new_keys(),
        }
    }

    /// Returns the scope for the keys that the caller created. They will have other ids next time,
    /// and no condition key identifies a key's creator, so it uses their tags or excludes the other
    /// keys.
    fn new_keys(&mut self) -> GeneratedStatementScope {
        let (mut scope, created) =
            (GeneratedStatementScope::default(), &self.usage.created_key_ids);
        for (name, value) in self.usage.tags_of_new_keys.iter().flatten() {
            scope.condition["StringLike"][format!("aws:ResourceTag/{name}")] =
                value.as_str().into();
        }
        let others = self.keys.keys.iter().filter(|key| !created.contains(&key.key_id));
        let others: BTreeSet<_> = others.map(|key| self.key_arn(&key.key_id)).collect();
        let can_except = !self.keys.truncated && others.len() <= EXCEPTED_KEYS_MAX;
        let has_tags = !scope.condition.is_null();
        let covered = match (can_except, has_tags) {
            (true, true) => "every later key with the same tags",
            (true, false) => {
                "EVERY LATER KEY, whoever creates it. To narrow them, give new keys a tag"
            }
            (false, true) => "every key with the same tags",
            (false, false) => "no later key. To cover those, give new keys a tag",
        };
        self.notes
            .insert(format!("the caller created keys: the statements OnNewKeys cover {covered}"));
        if can_except && !others.is_empty() {
            scope.not_resource = others;
            scope.not_resource.insert(self.arn("kms", "alias/*"));
        } else if can_except || has_tags {
            scope.resource.insert(self.key_arn("*"));
        } else {
            scope.resource = created.iter().map(|id| self.key_arn(id)).collect();
        }
        scope
    }
}

/// Adds an `Allow`, or only its resources if a statement differs from it in nothing else.
fn add_statement(statements: &mut Vec<GeneratedStatement>, sid: &str, new: NarrowedStatement) {
    let NarrowedStatement { actions, resources, not_resources, condition } = new;
    let is_alike = |it: &&mut GeneratedStatement| {
        (it.sid.as_str(), &it.action, &it.scope.not_resource, &it.scope.condition)
            == (sid, &actions, &not_resources, &condition)
    };
    match statements.iter_mut().find(is_alike) {
        Some(alike) => alike.scope.resource.extend(resources),
        None => statements.push(GeneratedStatement {
            sid: sid.to_owned(),
            effect: "Allow",
            action: actions,
            scope: GeneratedStatementScope {
                resource: resources,
                not_resource: not_resources,
                condition,
            },
        }),
    }
}
