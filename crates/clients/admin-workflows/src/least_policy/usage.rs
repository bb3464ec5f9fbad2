//! Derives from audit events the policy actions and resources that they needed.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use strongroom_operations::{Operation as Op, Reason};
use strongroom_policy::{Action, ActionResourceType, required_actions};

use crate::{
    events,
    search::{request, value},
    v1::Event,
};

/// The read actions that are assumed for every key that was used, because a successful read leaves
/// no audit event.
const KEY_READS: [Action; 8] = [
    Action::DescribeKey,
    Action::GetKeyPolicy,
    Action::GetKeyRotationStatus,
    Action::GetPublicKey,
    Action::ListGrants,
    Action::ListKeyPolicies,
    Action::ListKeyRotations,
    Action::ListResourceTags,
];

/// The `List` action for each kind of IAM entity, which a least-privilege policy allows if the
/// principal worked with that kind.
const IAM_LIST_ACTIONS: [(&str, Action); 4] = [
    ("group/", Action::IamListGroups),
    ("policy/", Action::IamListPolicies),
    ("role/", Action::IamListRoles),
    ("user/", Action::IamListUsers),
];

/// Why a permission is in the generated policy.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum PermissionEvidence {
    #[default]
    Used,
    /// The request failed for a reason other than permissions. A test may expect exactly that
    /// error.
    Tried,
    Assumed,
}

/// The resource on which a permission is needed.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum PermissionTarget {
    Key(String),
    KeyWithAlias(String),
    /// The keys that the caller created.
    NewKeys,
    /// The resource on which a `CreateKey` with tags needs `TagResource`.
    KeyInCreation,
    /// Any alias that names no key. Only then is an action on keys authorised against the alias, so
    /// that the caller learns that it is missing instead of being denied.
    MissingAlias,
    /// A resource given by its service and the last part of its ARN.
    Named(&'static str, String),
    Account,
}

/// The permissions that a principal's audit events needed, collected event by event.
#[derive(Default)]
pub(super) struct PermissionUsage {
    /// The needed actions, by their evidence, the service through which they were used, and their
    /// target.
    pub(super) rights:
        BTreeMap<(PermissionEvidence, String, PermissionTarget), BTreeSet<&'static str>>,
    /// The ids of the keys that the principal created, according to its audit events.
    pub(super) created_key_ids: BTreeSet<String>,
    /// Patterns for the tags that all new keys have had throughout.
    pub(super) tags_of_new_keys: Option<BTreeMap<String, String>>,
    /// The aliases of service-managed keys, by key id. The ids differ in each cluster, so the
    /// policy uses the aliases.
    pub(super) service_keys: BTreeMap<String, String>,
    /// Notes for the reviewer of the generated policy, such as which calls were left out.
    pub(super) notes: BTreeSet<String>,
    /// Patterns for the aliases, buckets, users and other resources that the caller created, by
    /// name.
    created: BTreeMap<String, String>,
    /// The evidence for the operation that is currently being added.
    current_evidence: PermissionEvidence,
    /// The `kms:ViaService` value of the operation that is being added, or empty for a direct call.
    current_via_service: String,
}

impl PermissionUsage {
    /// Adds the permissions that an event needed. Events must be added oldest first.
    pub(super) fn add(&mut self, event: &Event) {
        let Some(operation) = events::operation(event) else {
            return self.note_left_out(&event.operation, "this program does not know it");
        };
        if let Some(statements) = event.parameters.get(strongroom_base::fields::WAIVER_PARAMETER) {
            self.notes.insert(format!(
                "some changes needed no second person because of {statements}. Copy that, or they will wait"
            ));
        }
        let request = request(event);
        for single in events::single_operations(event) {
            if single.is_denied() || event.kind == "denial" {
                let why = if single.is_denied() { "it was denied" } else { "it was refused" };
                self.note_left_out(single.operation, why);
                continue;
            }
            if single.reason == Reason::KeyNotFound.text() {
                let note = "a request named a key id that does not exist: with another such id, it will be denied";
                self.notes.insert(note.to_owned());
            }
            self.current_evidence = if single.reason.is_empty() {
                PermissionEvidence::Used
            } else {
                PermissionEvidence::Tried
            };
            value(event, "via_service").clone_into(&mut self.current_via_service);
            match (operation, Action::from_name(value(event, "iam_action"))) {
                (Op::GetSessionToken | Op::RenewToken | Op::AssumeRoleWithWebIdentity, _) => {}
                // Each of its settings has an event of its own.
                (Op::ConfigureKey, _) => {}
                (Op::AccessObject, _) => self.object(event),
                _ if events::is_source(event, single) => {
                    self.allow_on_key(Action::ReEncryptFrom, single.key_id)
                }
                (Op::ReEncrypt | Op::ReEncryptBatch, _) => {
                    self.allow_on_key(Action::ReEncryptTo, single.key_id)
                }
                (_, Some(action)) => self.action(action, event, &request, single.key_id),
                (_, None) => {
                    for action in required_actions(operation) {
                        self.action(*action, event, &request, single.key_id);
                    }
                }
            }
        }
    }

    /// Records that an audit event needed this policy action on its resources, with any actions
    /// that the request implies, such as tagging.
    fn action(&mut self, action: Action, event: &Event, request: &Value, key_id: &str) {
        let (alias, has) = (value(event, "alias_name"), |field| !request[field].is_null());
        if alias.starts_with("alias/strongroom/") && key_id == event.key_id {
            self.service_keys.insert(key_id.to_owned(), alias.to_owned());
        }
        match action.resource() {
            ActionResourceType::Key => self.allow_on_key(action, key_id),
            ActionResourceType::AliasAndKey if !alias.is_empty() => {
                if action == Action::CreateAlias {
                    self.create(alias, alias);
                }
                let alias = self.pattern(alias);
                if action == Action::UpdateAlias {
                    self.allow(action, PermissionTarget::KeyWithAlias(alias.clone()));
                }
                self.allow(action, PermissionTarget::Named("kms", alias));
                self.allow_on_key(action, key_id);
            }
            ActionResourceType::Role => {
                self.allow_on_iam_entity(action, &["role/"], event, request);
                for (field, second) in
                    [("tags", Action::TagSession), ("source_identity", Action::SetSourceIdentity)]
                {
                    if has(field) {
                        self.allow_on_iam_entity(second, &["role/"], event, request);
                    }
                }
            }
            ActionResourceType::Iam(kinds) => {
                self.allow_on_iam_entity(action, kinds, event, request);
                if has("tags")
                    && let Some(second) =
                        Action::from_name(&action.name().replace(":Create", ":Tag"))
                {
                    self.allow_on_iam_entity(second, kinds, event, request);
                }
            }
            ActionResourceType::Any => {
                if action.iam_actions().next().is_some() {
                    self.notes
                        .insert(format!("{action} is allowed for all users, roles and policies"));
                }
                self.allow(action, PermissionTarget::Account);
            }
            ActionResourceType::AliasAndKey | ActionResourceType::Object => {
                self.note_left_out(action.name(), "its event names no resource")
            }
        }
        match action {
            Action::CreateKey => self.add_created_key(event, request),
            Action::ReplicateKey => {
                self.allow(Action::CreateKey, PermissionTarget::Account);
                if has("tags") {
                    self.allow_on_key(Action::TagResource, key_id);
                }
            }
            Action::TagResource | Action::UntagResource
                if self.created_key_ids.contains(key_id) =>
            {
                let is_changed =
                    |name: &String| event.request.contains(&Value::from(name.as_str()).to_string());
                self.tags_of_new_keys.get_or_insert_default().retain(|name, _| !is_changed(name));
            }
            _ => {}
        }
    }

    /// Records a `CreateKey` event: the new key, its tags, and the further permissions that its
    /// tags or policy need.
    fn add_created_key(&mut self, event: &Event, request: &Value) {
        if !request["tags"].is_null() {
            self.allow(Action::TagResource, PermissionTarget::KeyInCreation);
        }
        if self.current_evidence == PermissionEvidence::Used {
            self.created_key_ids.insert(event.key_id.clone());
            if !request["policy"].is_null()
                && request["bypass_policy_lockout_safety_check"].is_null()
            {
                // The author of a key policy must be able to change it again.
                self.allow(Action::PutKeyPolicy, PermissionTarget::NewKeys);
            }
            let tags = event.parameters.iter().filter_map(|(name, value)| {
                Some((name.strip_prefix("tag:")?.to_owned(), random_as_wildcards(value)))
            });
            let tags: BTreeMap<_, _> = tags.collect();
            let common = self.tags_of_new_keys.get_or_insert_with(|| tags.clone());
            common.retain(|name, value| tags.get(name) == Some(value));
        }
    }

    /// Records that the principal needs `action` on the key with this id.
    fn allow_on_key(&mut self, action: Action, id: &str) {
        match id {
            "" if action.resource() == ActionResourceType::Key => {
                self.allow(action, PermissionTarget::MissingAlias)
            }
            "" => self.note_left_out(action.name(), "a request named no key that exists"),
            _ if self.created_key_ids.contains(id) => self.allow(action, PermissionTarget::NewKeys),
            _ => self.allow(action, PermissionTarget::Key(id.to_owned())),
        }
    }

    /// Allows `action` on the IAM entity that the event is about. `kinds` are the prefixes that its
    /// name can have, such as `user/`.
    fn allow_on_iam_entity(
        &mut self,
        action: Action,
        kinds: &[&str],
        event: &Event,
        request: &Value,
    ) {
        let named = kinds.iter().find_map(|kind| {
            let parameter = value(event, kind.trim_end_matches('/').trim_start_matches("oidc-"));
            let name = value(event, "target").strip_prefix(kind).unwrap_or(parameter);
            (!name.is_empty()).then(|| (*kind, name.trim_start_matches("https://")))
        });
        let Some((kind, name)) = named else {
            return self.note_left_out(action.name(), "its event names no resource");
        };
        let short = format!("{kind}{name}");
        if let Some(path) = request["path"].as_str() {
            self.create(&short, &format!("{kind}{}{name}", path.trim_start_matches('/')));
        }
        if !self.created.contains_key(&short) && kind != "oidc-provider/" {
            // Events don't record IAM paths, but names are unique across paths, so allow any path.
            self.allow(
                action,
                PermissionTarget::Named("iam", format!("{kind}*/{}", escape_wildcards(name))),
            );
        }
        self.allow(action, PermissionTarget::Named("iam", self.pattern(&short)));
    }

    /// Adds the permissions that a request to an S3 gateway needed.
    fn object(&mut self, event: &Event) {
        let resource = value(event, "resource").split_once(":::").map(|(_, name)| name);
        let Some((action, resource)) = Action::from_name(value(event, "action")).zip(resource)
        else {
            return self.note_left_out(&event.operation, "its action is not known");
        };
        let (bucket, objects) = resource.split_once('/').map_or((resource, ""), |it| (it.0, "/*"));
        match action {
            Action::ListAllMyBuckets => return self.allow(action, PermissionTarget::Account),
            Action::CreateBucket => self.create(bucket, bucket),
            _ => {}
        }
        self.allow(action, PermissionTarget::Named("s3", self.pattern(bucket) + objects));
        // If the gateway had cached a bucket key, the key operation has no event of its own.
        if !event.key_id.is_empty() {
            "s3.*.amazonaws.com".clone_into(&mut self.current_via_service);
            let is_read = action == Action::GetObject;
            self.allow_on_key(
                if is_read { Action::Decrypt } else { Action::GenerateDataKey },
                &event.key_id,
            );
        }
    }

    /// Records that the principal created the alias, bucket or IAM entity `name`, with a pattern in
    /// which its random parts are wildcards.
    fn create(&mut self, name: &str, with_path: &str) {
        if self.current_evidence != PermissionEvidence::Used {
            return;
        }
        let pattern = random_as_wildcards(with_path);
        if pattern.contains('?') {
            self.notes.insert(format!(
                "{pattern} stands for random names, and matches any name of that form"
            ));
        }
        self.created.insert(name.to_owned(), pattern);
    }

    /// Returns the policy pattern for a resource name. It has wildcards only if the principal
    /// created the resource with a random-looking name.
    fn pattern(&self, name: &str) -> String {
        self.created.get(name).cloned().unwrap_or_else(|| escape_wildcards(name))
    }

    /// Records that the generated least-privilege policy must allow `action` on `target`.
    fn allow(&mut self, action: Action, target: PermissionTarget) {
        self.rights
            .entry((self.current_evidence, self.current_via_service.clone(), target))
            .or_default()
            .insert(action.name());
    }

    /// Adds a note for the reviewer that the generated policy does not cover a call, and why.
    fn note_left_out(&mut self, what: &str, why: &str) {
        self.notes.insert(format!("a call of {what} is left out: {why}"));
    }

    /// Removes duplicate permissions, and adds the usual reads, which leave no audit events.
    pub(super) fn finish(&mut self) {
        let all = self.rights.clone();
        self.rights.retain(|(evidence, via_service, target), actions| {
            if *evidence == PermissionEvidence::Tried
                && let Some(used) =
                    all.get(&(PermissionEvidence::Used, via_service.clone(), target.clone()))
            {
                *actions = &*actions - used;
            }
            !actions.is_empty()
        });
        if self.rights.keys().any(|(evidence, ..)| *evidence == PermissionEvidence::Tried) {
            let note = "the statements TriedAndFailed are for requests that failed, possibly before \
                        rights were checked: keep them only if a test expects those errors";
            self.notes.insert(note.to_owned());
        }

        (self.current_evidence, self.current_via_service) =
            (PermissionEvidence::Assumed, String::new());
        let direct = all
            .into_iter()
            .filter(|((_, via_service, _), _)| via_service.is_empty())
            .map(|((.., target), actions)| (target, actions));
        let created = (!self.created_key_ids.is_empty())
            .then(|| (PermissionTarget::NewKeys, BTreeSet::new()));
        for (target, actions) in direct.chain(created) {
            if matches!(target, PermissionTarget::Key(_) | PermissionTarget::NewKeys) {
                for action in KEY_READS {
                    self.allow(action, target.clone());
                }
                self.allow(Action::DescribeKey, PermissionTarget::MissingAlias);
                self.allow(Action::ListAliases, PermissionTarget::Account);
                self.allow(Action::ListKeys, PermissionTarget::Account);
            } else if let PermissionTarget::Named("iam", name) = &target
                && actions.iter().any(|it| it.starts_with("iam:"))
            {
                for (_, list) in IAM_LIST_ACTIONS.iter().filter(|(kind, _)| name.starts_with(kind))
                {
                    self.allow(*list, PermissionTarget::Account);
                }
                self.rights.insert(
                    (PermissionEvidence::Assumed, String::new(), target),
                    ["iam:Get*", "iam:List*"].into(),
                );
            }
        }
        self.notes
            .insert("successful reads leave no event: add the keys that were only read".to_owned());
    }
}

/// Escapes the wildcards in `text`, so that the policy pattern matches only that text.
fn escape_wildcards(text: &str) -> String {
    text.replace('$', "${$}").replace('*', "${*}").replace('?', "${?}")
}

/// Replaces the random-looking parts of a name with wildcards, for names that a test generates in
/// each run, such as `orders-3f9a1c07`.
fn random_as_wildcards(name: &str) -> String {
    let (name, is_digit) = (escape_wildcards(name), |it: &u8| it.is_ascii_hexdigit());
    let (mut pattern, mut follows_random) = (Vec::new(), false);
    for run in name.as_bytes().chunk_by(|one, next| is_digit(one) == is_digit(next)) {
        let decimals = run.iter().filter(|it| it.is_ascii_digit()).count();
        let is_account = run.len() == 12 && decimals == 12;
        // After a random part, four digits are enough, because the middle of a UUID has groups of
        // four.
        let is_random = is_digit(&run[0])
            && if follows_random {
                run.len() >= 4
            } else {
                !is_account && (run.len() >= 8 || (run.len() >= 6 && decimals > 0))
            };
        follows_random = is_random || (follows_random && run == b"-");
        pattern.extend(run.iter().map(|it| if is_random { b'?' } else { *it }));
    }
    let pattern = String::from_utf8_lossy(&pattern);
    // A short pattern without a fixed part would match ordinary names.
    let own = pattern.split_once('/').map_or(&*pattern, |it| it.1);
    if own.len() < 16 && own.bytes().all(|it| it == b'?') { name } else { pattern.into() }
}

#[cfg(test)]
mod tests {
    use super::random_as_wildcards;

    #[test]
    fn only_the_random_digits_of_a_name_become_wildcards() {
        for (name, pattern) in [
            ("alias/test-3f9a1c07-b", "alias/test-????????-b"),
            ("test1798903569", "test??????????"),
            ("3f9a1c07-1234-4abc-8def-123456789012", "????????-????-????-????-????????????"),
            ("a*${b}", "a${*}${$}{b}"),
        ] {
            assert_eq!(random_as_wildcards(name), pattern);
        }
        for name in ["alias/orders-2026", "user/3f9a1c07", "api-facade", "acme-111122223333-größe"]
        {
            assert_eq!(random_as_wildcards(name), name);
        }
    }
}
