//! Checks that the resources of a `Deny` can exist in the cluster, and fit its actions.

use super::{ACTIONS_IN_OTHER_REGIONS, ItemFit, check_items};
use crate::{
    actions::{Action, ActionResourceType, ActionSet},
    document::{NegatableList, PolicyDocument, PolicyKind, Statement},
    glob::{WILDCARD_MANY, WILDCARD_ONE},
    lint::{
        ArnScope, DenyFlaw, PolicySite, RestrictionGap, forms,
        matching::{arn_resource_part, arn_service},
        pattern_for_message,
        reach::needs_value,
    },
    text::PolicyPattern,
};

/// A kind of resource that a request is decided on, other than `*`.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ResourceKind {
    Key,
    /// A multi-Region key in another region, or the key that `CreateKey` is about to create.
    OtherKey,
    Alias,
    /// A user, role, group, policy or provider, with the prefix and the form of its ARNs.
    Iam(&'static str, &'static str),
    Bucket,
    Object,
}

impl ResourceKind {
    const ALL: [Self; 10] = [
        Self::Key,
        Self::OtherKey,
        Self::Alias,
        Self::Iam("user/", forms::USER_ARN),
        Self::Iam("role/", forms::ROLE_ARN),
        Self::Iam("group/", forms::GROUP_ARN),
        Self::Iam("policy/", forms::POLICY_ARN),
        Self::Iam("oidc-provider/", forms::PROVIDER_ARN),
        Self::Bucket,
        Self::Object,
    ];

    /// Whether a document of the kind `policy` decides `action` on resources of this kind.
    fn is_target_of(self, action: Action, policy: PolicyKind) -> bool {
        use ActionResourceType as Type;
        let is_on_object = || {
            action.name().contains("Object")
                || matches!(action, Action::AbortMultipartUpload | Action::ListMultipartUploadParts)
        };
        match (self, action.resource()) {
            (Self::Key, Type::Key | Type::AliasAndKey) => true,
            (Self::OtherKey, Type::Key) => ACTIONS_IN_OTHER_REGIONS.contains(&action),
            (Self::Alias, Type::AliasAndKey) => policy != PolicyKind::Key,
            (Self::Iam(prefix, _), Type::Role) => prefix == "role/",
            (Self::Iam(prefix, _), Type::Iam(prefixes)) => prefixes.contains(&prefix),
            (Self::Bucket, Type::Object) => !is_on_object(),
            (Self::Object, Type::Object) => is_on_object(),
            _ => false,
        }
    }

    /// Returns the form of this kind's ARNs, as messages show it.
    const fn shown_form(self) -> &'static str {
        match self {
            Self::Key | Self::OtherKey => forms::KEY_ARN,
            Self::Alias => forms::ALIAS_ARN,
            Self::Iam(_, form) => form,
            Self::Bucket => forms::BUCKET_ARN,
            Self::Object => forms::OBJECT_ARN,
        }
    }

    /// Whether a pattern can match a resource of this kind. A key's or bucket's own policy decides
    /// only about its owner.
    fn can_match(self, pattern: &[u8], site: PolicySite<'_>) -> bool {
        let form = self.shown_form();
        let has_id = |scope: ArnScope<'_>, id| scope.has_form(&form.replace("<id>", id), pattern);
        let anywhere = ArnScope { region: ArnScope::UNKNOWN.region, ..site.scope };
        match (self, site.owner) {
            (Self::Key, Some(id)) => has_id(site.scope, id),
            (Self::Key, None) => has_id(site.scope, "<uuid>") || has_id(site.scope, "mrk-<hex>"),
            (Self::OtherKey, Some(id)) => id.starts_with("mrk-") && has_id(anywhere, id),
            (Self::OtherKey, None) => has_id(anywhere, "mrk-<hex>") || has_id(site.scope, "*"),
            (Self::Bucket | Self::Object, Some(bucket)) => {
                site.scope.has_form(&form.replace("<name>", bucket), pattern)
            }
            // The list of all buckets has the name `*`.
            (Self::Bucket, None) if site.scope.has_form(&form.replace("<name>", "*"), pattern) => {
                true
            }
            _ => site.scope.has_form(form, pattern),
        }
    }
}

/// Whether the statement is only about the resources of other AWS services, for which it also has
/// actions.
pub(super) fn are_of_other_services(statement: &Statement) -> bool {
    let is_foreign = |text: &PolicyPattern| {
        let pattern = text.with_variables_as_wildcards();
        let service = arn_service(&pattern);
        let resource = arn_resource_part(&pattern);
        !matches!(service.as_slice(), b"" | b"iam" | b"kms" | b"s3" | b"sts")
            && !service.iter().any(|byte| [WILDCARD_MANY, WILDCARD_ONE].contains(byte))
            // A key's ARN with a misspelt service is not that of another service.
            && !resource.starts_with(b"key/")
    };
    let is_wider =
        |pattern: &str| pattern.starts_with('*') || ActionSet::matching(pattern).is_empty();
    let patterns = &statement.action_patterns;
    let resources = statement.resources.as_ref();
    resources.is_some_and(|resources| !resources.except && resources.list.iter().all(is_foreign))
        && (patterns.except || patterns.list.iter().any(|pattern| is_wider(pattern)))
}

/// Returns those of `actions` that can be requested for a resource of the statement.
pub(super) fn check(
    document: &PolicyDocument,
    statement: &Statement,
    actions: ActionSet,
    site: PolicySite<'_>,
) -> Result<ActionSet, RestrictionGap> {
    let Some(NegatableList { except, list }) = &statement.resources else { return Ok(actions) };
    let has_any = list.iter().any(PolicyPattern::is_any);
    if *except && has_any {
        let flaw = DenyFlaw::new("`NotResource` excepts every resource", "write `Resource`");
        return Err(flaw.never_matches());
    }
    if *except || has_any {
        return Ok(actions);
    }

    let policy = document.kind;
    let is_target = |kind: &ResourceKind| actions.iter().any(|one| kind.is_target_of(one, policy));
    let targets = ResourceKind::ALL.into_iter().filter(is_target).collect();
    let checker = ResourceChecker { policy, site, targets };
    let patterns = Vec::from_iter(list.iter().map(PolicyPattern::with_variables_as_wildcards));
    check_items(patterns.iter().map(|pattern| checker.resource_fit(pattern)))?;

    let first_of = |kind: ResourceKind| {
        let pattern = patterns.iter().find(|pattern| kind.can_match(pattern, site))?;
        checker.targets.contains(&kind).then_some(pattern)
    };
    let mut matched = checker.targets.clone();
    matched.retain(|kind| first_of(*kind).is_some());
    let is_matched =
        |action: &Action| matched.iter().any(|kind| kind.is_target_of(*action, policy));
    let matched_actions: ActionSet = actions.iter().filter(is_matched).collect();

    // `kms:*` on an alias matches `kms:DeleteAlias`, but its author meant the use of the key.
    let missed = actions.without(matched_actions);
    // These come with `s3:List*`, or with forbidding replicas, which are right without the resource.
    let incidental = [Action::ListMultipartUploadParts, Action::ReplicateKey].into_iter().collect();
    let missed = missed.without(incidental);
    let misses = |kind: ResourceKind| missed.iter().any(|action| kind.is_target_of(action, policy));
    let stand_in = [
        (ResourceKind::Key, ResourceKind::Alias),
        (ResourceKind::Key, ResourceKind::OtherKey),
        (ResourceKind::Object, ResourceKind::Bucket),
    ];
    for (meant, named) in stand_in {
        if let Some(pattern) = first_of(named).filter(|_| misses(meant)) {
            return Err(checker.explain(pattern).misses_some());
        }
    }
    if matched == [ResourceKind::Alias] && !matched_actions.contains(crate::WAIVER_ACTION) {
        check_conditions_on_alias(statement)?;
    }
    Ok(matched_actions)
}

/// Refuses a condition on a key's properties in a statement that matches only aliases. An alias is
/// decided apart from its key.
fn check_conditions_on_alias(statement: &Statement) -> Result<(), RestrictionGap> {
    let mut conditions = statement.conditions.iter();
    let Some(condition) = conditions.find(|one| needs_value(one) && one.key.describes_kms_key())
    else {
        return Ok(());
    };
    let problem = format!("only keys have `{}`, and it names only aliases", condition.key_text());
    Err(DenyFlaw::new(problem, "write `\"Resource\": \"*\"`").misses_some())
}

/// Judges the resource patterns of one statement.
struct ResourceChecker<'a> {
    policy: PolicyKind,
    site: PolicySite<'a>,
    /// The kinds of resource that the statement's actions are decided on.
    targets: Vec<ResourceKind>,
}

impl ResourceChecker<'_> {
    fn resource_fit(&self, pattern: &[u8]) -> ItemFit {
        if self.targets.iter().any(|kind| kind.can_match(pattern, self.site)) {
            return ItemFit::Good;
        }
        // AWS KMS has only these kinds, too. The other services have further ones there.
        let is_of_kms = [ResourceKind::Key, ResourceKind::Alias]
            .iter()
            .any(|kind| kind.can_match(pattern, ArnScope::UNKNOWN.into()));
        match arn_service(pattern) == b"kms" && !is_of_kms {
            true => ItemFit::Malformed(self.explain(pattern)),
            false => ItemFit::Elsewhere(self.explain(pattern)),
        }
    }

    /// Says why a pattern misses the resources of the statement's actions, and what to write.
    fn explain(&self, pattern: &[u8]) -> DenyFlaw {
        let arn = pattern_for_message(pattern);
        let resource = arn_resource_part(pattern);
        let has = |kind| self.targets.contains(&kind);
        if self.policy == PolicyKind::Key {
            let problem = format!("`{arn}` is not the ARN of this key");
            return DenyFlaw::new(problem, "in a key policy, write `\"Resource\": \"*\"`");
        }
        if resource.starts_with(b"alias/")
            && has(ResourceKind::Key)
            && (!has(ResourceKind::Alias) || ResourceKind::Alias.can_match(pattern, self.site))
        {
            let advice = format!(
                "write `\"Resource\": \"*\"` and the condition `\"ForAnyValue:StringLike\": \
                 {{\"kms:ResourceAliases\": \"{}\"}}`, or deny only `kms:*Alias`",
                pattern_for_message(resource)
            );
            return DenyFlaw::new("the ARN of an alias does not stand for its key", advice);
        }
        if has(ResourceKind::Object) && ResourceKind::Bucket.can_match(pattern, self.site) {
            let advice = format!("add `{arn}/*`, or deny only actions on the bucket");
            return DenyFlaw::new("the ARN of a bucket does not stand for its objects", advice);
        }
        // Propose the kind that the pattern names, or else one of the same service.
        let likeness = |form: &&str| {
            let kind = |arn: &[u8]| {
                arn_resource_part(arn).split(|byte| *byte == b'/').next().map(<[u8]>::to_vec)
            };
            (
                kind(form.as_bytes()) != kind(pattern),
                arn_service(form.as_bytes()) != arn_service(pattern),
            )
        };
        let advice = match self.targets.iter().map(|kind| kind.shown_form()).min_by_key(likeness) {
            Some(form) => format!("write {}", self.site.scope.describe_forms(&[form])),
            None => "write `\"Resource\": \"*\"`".to_owned(),
        };
        DenyFlaw::new(
            format!("its actions have other resources in this cluster than `{arn}`"),
            advice,
        )
    }
}
