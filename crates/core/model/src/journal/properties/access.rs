//! The journalled properties of users, roles, groups, policies and identity providers.

use serde_json::json;
use strongroom_operations::{JournalProperty, ObjectKind, stored_text::journal::PATH_PREFIX};

use super::{PropertySet, expiry_suffix, format_options};
use crate::rows::*;

impl PropertySet {
    /// Records for the journal that the current IAM entity exists, with its path if it has one.
    fn set_exists_on_path(&mut self, path: &str) {
        self.set(
            JournalProperty::Exists,
            if path.is_empty() { "yes".to_owned() } else { format!("{PATH_PREFIX}/{path}") },
        );
    }

    /// Adds the journalled properties of a user or role: its path, tags, certificate login and
    /// revocation counts.
    pub(super) fn add_principal(&mut self, principal: &Principal) {
        // The lock row records whether the user is locked out. A new holder of a name is a
        // different object.
        let Principal {
            id,
            account: _,
            name: _,
            path,
            created: _,
            tags,
            kind: _,
            access_keys: _,
            certificate_login,
            allowed_certificates,
            session_revocations,
            locked: _,
            lock_out_count,
            deleted,
            predecessor: _,
            name_generation: _,
            lost_credentials: _,
        } = principal;
        if *deleted {
            return;
        }
        self.current_object = principal_object(*id);
        self.set_exists_on_path(path);
        self.set_tags(tags);
        let certificates = if allowed_certificates.is_some() { "named certificates" } else { "on" };
        self.set_optional(
            JournalProperty::CertificateLogin,
            certificate_login.then_some(certificates),
        );
        self.set_each_item(
            JournalProperty::LoginCertificate,
            allowed_certificates.iter().flatten(),
            "accepted",
        );
        self.set_count(JournalProperty::Revocations, "sessions", *session_revocations);
        self.set_count(JournalProperty::Revocations, "all credentials", *lock_out_count);
    }

    /// Adds a bearer token's fixed role and expiry as a journalled property of its user.
    pub(super) fn add_token(&mut self, token: &TokenRecord) {
        // `issued` changes only to exempt the caller's token when its role's tokens are revoked.
        let TokenRecord {
            id,
            principal,
            role,
            created: _,
            expires,
            created_by: _,
            issued_revision: _,
            sole_holder: _,
            handed_over_by: _,
            lock_out_count: _,
        } = token;
        self.current_object = principal_object(*principal);
        self.set_item(
            JournalProperty::Token,
            id,
            format!("role {role}{}", expiry_suffix(*expires)),
        );
    }

    /// Adds an access key's state. Its secret is not compared, because it is never replaced.
    pub(super) fn add_access_key(&mut self, key: &UserAccessKey) {
        let UserAccessKey {
            id,
            principal,
            secret: _,
            active,
            created: _,
            sole_holder: _,
            lock_out_count: _,
        } = key;
        self.current_object = principal_object(*principal);
        self.set_item(JournalProperty::AccessKey, id, if *active { "active" } else { "inactive" });
    }

    /// Adds whether a person is locked out, as a property for the journal of changes.
    pub(super) fn add_lock(
        &mut self,
        LockOutRecord {
            account: _,
            subject,
            locked,
            lock_out_count,
            since: _,
            delegated: _,
            by_team: _,
        }: &LockOutRecord,
    ) {
        if let Some(subject) = subject {
            self.current_object = ObjectKind::Person.object(subject);
            self.set_count(JournalProperty::Revocations, "sessions", *lock_out_count);
        }
        self.set_optional(JournalProperty::LockOut, locked.then_some(JournalProperty::LOCKED_OUT));
    }

    /// Adds the last revocation of all tokens of a fixed role, as a property for the journal of
    /// changes.
    pub(super) fn add_fixed_role(
        &mut self,
        FixedRoleState { role, tokens_revoked_through }: &FixedRoleState,
    ) {
        if tokens_revoked_through.0 > 0 {
            let value = format!("through revision {}", tokens_revoked_through.0);
            self.set_item(
                JournalProperty::Revocations,
                format!("tokens of the role {role}"),
                value,
            );
        }
    }

    /// Adds the journalled properties for a principal's fixed roles, attached policies, groups and
    /// permissions boundary.
    pub(super) fn add_attachments(&mut self, attachments: &PrincipalAttachments) {
        let PrincipalAttachments { roles, detached, generation: _, rules } = attachments;
        let AttachedPolicies { policies, groups, boundary, inline: _ } = rules;
        for (role, since) in roles {
            // The revision matters, because attaching a role again does not revive its earlier
            // tokens.
            self.set_item(
                JournalProperty::FixedRole,
                role,
                format!("attached at revision {}", since.0),
            );
        }
        self.set_each_item(JournalProperty::DetachedRole, detached, "yes");
        self.set_each_item(JournalProperty::AttachedPolicy, policies, "attached");
        self.set_each_item(JournalProperty::Membership, groups, "member");
        self.set_optional(JournalProperty::Boundary, boundary.as_ref());
    }

    /// Adds an IAM role's journalled settings: its trust policy, maximum session duration,
    /// description and session revocations.
    pub(super) fn add_role_trust(&mut self, trust: &RoleTrust) {
        let RoleTrust {
            text,
            document: _,
            session_seconds_max,
            description,
            revocations,
            name_generation,
        } = trust;
        self.set(JournalProperty::TrustPolicy, text);
        self.set(JournalProperty::LongestSession, format!("{session_seconds_max}s"));
        self.set_text(JournalProperty::Description, description);
        self.set_count(JournalProperty::Revocations, "sessions", *revocations);
        self.set_count(JournalProperty::NameGeneration, "", *name_generation);
    }

    /// Adds the journalled properties of an IAM group: its path, attached policies and tags.
    pub(super) fn add_group(&mut self, group: &Group) {
        let Group { name, policies, created: _, path, inline: _, tags } = group;
        self.current_object = ObjectKind::Group.object(name);
        self.set_exists_on_path(path);
        self.set_each_item(JournalProperty::AttachedPolicy, policies, "attached");
        self.set_tags(tags);
    }

    /// Adds the journalled properties of a managed policy: its path and the document of its default
    /// version.
    pub(super) fn add_policy(&mut self, policy: &ManagedPolicy) {
        let ManagedPolicy { name, text, document: _, created: _, updated: _, path } = policy;
        self.current_object = ObjectKind::Policy.object(name);
        self.set_exists_on_path(path);
        self.set(JournalProperty::Document, text);
    }

    /// Adds a managed policy's description, tags and default version number as journalled
    /// properties.
    pub(super) fn add_policy_details(&mut self, details: &PolicyDetails) {
        let PolicyDetails {
            account: _,
            description,
            tags,
            versions: _,
            default_version,
            last_version: _,
        } = details;
        self.set_text(JournalProperty::Description, description);
        self.set_tags(tags);
        self.set(JournalProperty::DefaultVersion, default_version);
    }

    /// Adds the document of a non-default policy version as a journalled property. An emptied row
    /// adds nothing.
    pub(super) fn add_policy_version(
        &mut self,
        PolicyVersion { account: _, number, text }: &PolicyVersion,
    ) {
        if *number > 0 {
            self.set_item(JournalProperty::PolicyVersion, number, text);
        }
    }

    /// Adds an inline policy's document as a journalled property of its user, role or group.
    pub(super) fn add_inline_policy(&mut self, policy: &InlinePolicy) {
        let InlinePolicy { account: _, label, text, document: _ } = policy;
        // The label begins with the policy's name, which contains no space.
        let name = label.split_once(", ").map_or(label.as_str(), |(name, _)| name);
        self.set_item(JournalProperty::InlinePolicy, name, text);
    }

    /// Adds an identity provider's audiences, keys, thumbprints and tags as journalled properties.
    pub(super) fn add_identity_provider(&mut self, provider: &IdentityProvider) {
        let IdentityProvider {
            issuer,
            audiences,
            keys,
            ca,
            created: _,
            tags,
            thumbprints,
            stored_extended_names: _,
            required_claims,
            unconfirmed,
        } = provider;
        self.current_object = ObjectKind::Provider.object(issuer);
        self.set_exists_on_path("");
        let settings = json!({
            "audience": audiences, "keys": keys,
            "required-claims": Some(required_claims).filter(|all| !all.is_empty()),
        });
        self.set(JournalProperty::Settings, format_options(settings));
        // The CA file is hidden, because people often save a private key in the same file.
        self.set_hidden(JournalProperty::Secret, "CA file", ca.as_bytes());
        // Confirming a provider can't be undone, so the journal shows only that something has changed.
        if *unconfirmed {
            self.set_hidden(JournalProperty::Secret, "confirmation", b"pending");
        }
        self.set_text(JournalProperty::Thumbprints, &thumbprints.join(" "));
        self.set_tags(tags);
    }

    /// Adds a pending change. Its description is left out, because it can contain fingerprints of
    /// secrets.
    pub(super) fn add_pending_change(&mut self, change: &PendingChange) {
        let PendingChange {
            operation,
            parts: _,
            requested_by: _,
            requester_arn,
            created: _,
            expires,
            approver,
            barred_approver: _,
            step_rows: _,
            steps_done: _,
            new_keys: _,
        } = change;
        self.set(
            JournalProperty::Exists,
            format!("{operation} by {requester_arn}{}", expiry_suffix(Some(*expires))),
        );
        self.set_optional(
            JournalProperty::Approver,
            approver.as_ref().map(|Approver { person: _, arn }| arn),
        );
    }
}
