//! Finds the ordinary `strongroom` command that sets a property to a wanted value.
//!
//! An old row is never written back directly: that would bypass indexes and approvals, and revive
//! credentials.

use serde_json::{Map, Value};
use strongroom_operations::{JournalProperty, ObjectKind as Kind, stored_text::journal};

use super::plan::{self, ReplayDirection};
use crate::{
    shell::ShellCommand,
    v1::{Change, Difference},
};

/// What must be done to give one property its wanted value.
#[derive(Clone, PartialEq, Eq)]
pub(crate) enum RemediationStep {
    Done,
    /// A command that is safe to run unreviewed, because it only removes access.
    Run(ShellCommand),
    /// A command that a person must review before running it, and the reason.
    Review(ShellCommand, &'static str),
    /// No command can do it. The text is advice for the person.
    Manual(String),
}

impl RemediationStep {
    /// Turns a command that would run unreviewed into one that needs review, for this `reason`.
    /// Other steps are unchanged.
    pub(crate) fn require_review(&mut self, reason: &'static str) {
        if let Self::Run(command) = self {
            *self = Self::Review(command.clone(), reason);
        }
    }
}

/// Why an undo command that could grant access must be reviewed before it is run.
const REASON_GIVES_ACCESS: &str = "this can give access, also to a later holder of a name";
/// Why an undo command that disables, deletes or redirects something in use must be reviewed before
/// it is run.
const REASON_STOPS_APPLICATIONS: &str = "this can stop applications, or lose data";
/// Why an undo command that changes a cluster-wide setting must be reviewed before it is run.
const REASON_CHANGES_SETTING: &str = "this changes a setting of the cluster";
/// Why an undo command must be reviewed if it needs an object store's secrets, which the journal of
/// changes does not contain.
const REASON_NEEDS_SECRETS: &str = "this needs the secrets of the store again";
/// The advice for a journal entry of an earlier release about a setting that has been removed.
const ADVICE_SETTING_REMOVED: &str = "this setting no longer exists, so no command can set it";
/// The options in journal entries of earlier releases that no command accepts, each with the value
/// that always applies.
const REMOVED_OPTIONS: [(&str, &str); 2] = [("extended-names", "on"), ("event-names", "aws")];

/// Creates an undo step whose `strongroom` command is safe to run without review.
fn run(words: &str, arguments: &[&str]) -> RemediationStep {
    RemediationStep::Run(ShellCommand::new(words, arguments))
}

/// Creates an undo step whose `strongroom` command a person must review first, for this `reason`.
fn review(words: &str, arguments: &[&str], reason: &'static str) -> RemediationStep {
    step_for_review(&ShellCommand::new(words, arguments), reason)
}

/// Wraps a shell command as an undo step that a person must review first, for this `reason`.
fn step_for_review(command: &ShellCommand, reason: &'static str) -> RemediationStep {
    RemediationStep::Review(command.clone(), reason)
}

/// Creates an undo step that has no command, only advice for a person.
fn manual(advice: &str) -> RemediationStep {
    RemediationStep::Manual(advice.to_owned())
}

/// A property with its wanted and its actual value, from which the command that sets it is derived.
pub(super) struct PropertyGoal<'a> {
    /// The journal's record of the property change that is to be undone or repeated.
    difference: &'a Difference,
    /// The first change of the property in its run.
    change: &'a Change,
    /// The object's name, without the prefix for its kind.
    name: &'a str,
    /// Which tag, grant, token or policy is meant, for a property that has several items.
    item: &'a str,
    /// The value that the undo or repeat command should give the property, or `None` to remove it.
    wanted: Option<&'a str>,
    /// The value that the property has before the command runs, or `None` if the object lacks it.
    actual: Option<&'a str>,
    /// Whether the property's change is being undone, or made again after a restore.
    direction: ReplayDirection,
}

impl<'a> PropertyGoal<'a> {
    pub(super) fn new(
        difference: &'a Difference,
        change: &'a Change,
        wanted: Option<&'a str>,
        actual: Option<&'a str>,
        direction: ReplayDirection,
    ) -> Self {
        let name = difference.object.split_once('/').map_or("", |(_, name)| name);
        Self { difference, change, name, item: &difference.item, wanted, actual, direction }
    }

    /// Returns the command or advice that gives the property its wanted value, or `Done` if it has
    /// that value already.
    pub(super) fn step(&self) -> RemediationStep {
        let (Some(kind), Some(property)) =
            (plan::kind(self.difference), plan::changed_property(self.difference))
        else {
            return manual("this program is too old to know that");
        };
        if !self.difference.present_unknown
            && plan::is_same_value(Some(property), self.wanted, self.actual)
        {
            return RemediationStep::Done;
        }
        match self.command(kind, property) {
            // The principal was deleted, so the command would affect a later one with the same
            // name, if any.
            RemediationStep::Run(command)
                if self.difference.principal_deleted && self.direction == ReplayDirection::Undo =>
            {
                RemediationStep::Review(
                    command,
                    "it was deleted, and another one may have its name",
                )
            }
            step => step,
        }
    }

    /// Chooses the `strongroom` command or advice that sets this kind of property to its wanted
    /// value.
    #[expect(
        clippy::too_many_lines,
        reason = "one exhaustive match, so that no property is left out"
    )]
    fn command(&self, kind: Kind, property: JournalProperty) -> RemediationStep {
        use JournalProperty as P;
        let Self { name, item, .. } = *self;
        let on_off = if self.wanted.is_some() { "on" } else { "off" };
        match (property, self.wanted) {
            (P::Exists, None) => self.remove(kind),
            (P::Exists, Some(_)) => self.create(kind),
            (P::Description, wanted) => self.describe(kind, wanted.unwrap_or("")),
            (P::Tag, _) => self.tag(kind),
            (P::Settings, Some(wanted)) => self.settings(kind, wanted),
            // These are removed with their object, or follow from another property.
            (P::Settings | P::State | P::Document | P::TrustPolicy | P::LongestSession, None)
            | (P::KeyPolicy | P::DeletionDate, None)
            | (P::DefaultVersion | P::DetachedRole | P::CurrentVersion, _) => RemediationStep::Done,
            (P::Secret, None) if kind == Kind::Node => RemediationStep::Done,
            (P::Secret | P::CertificateAuthority, _) => {
                manual("the journal keeps no secrets: set it again from your own copy")
            }
            (P::NameGeneration, _) if self.direction == ReplayDirection::Repeat => {
                RemediationStep::Done
            }
            (P::NameGeneration, _) => {
                manual("names were reused, and the document now means their later holders")
            }

            (P::State, Some(wanted)) => self.state(kind, wanted),
            (P::DeletionDate, Some(date)) if self.actual.is_none() => {
                RemediationStep::Manual(format!("the deletion was due at {date}"))
            }
            (P::DeletionDate, Some(_)) => {
                manual("the date has moved: cancel the deletion, and schedule it again")
            }
            (P::Rotation, Some(days)) => step_for_review(
                &ShellCommand::new("key enable-rotation", &[name])
                    .option("duration", &format!("{days}d")),
                "this begins a new period",
            ),
            (P::Rotation, None) => {
                review("key disable-rotation", &[name], "this weakens a protection")
            }
            (P::KeyVersion | P::Restoration, None) => {
                manual("can't be undone: new material stays, because data may depend on it")
            }
            (P::KeyVersion | P::Restoration, Some(_)) => {
                manual("only `strongroom key restore` brings material back")
            }
            (P::ImportedMaterial, _) => self.imported_material_step(),
            (P::Region, _) => manual(
                "can't be undone: a region keeps the material that it got. See docs/applications/multi-region.md",
            ),
            (P::RetiredVersions, wanted) => step_for_review(
                &ShellCommand::new("key retire-versions", &[name])
                    .option("before", wanted.unwrap_or("1")),
                "this changes which data can be decrypted",
            ),
            (P::DigestRecording, _) => review(
                "key record-digests",
                &[name, on_off],
                "this changes what the audit log reveals",
            ),
            (P::AliasTarget, _) => self.alias(),
            (P::KeyPolicy, Some(text)) => step_for_review(
                &ShellCommand::new("key policy put", &[name, "-"]).input(text),
                REASON_GIVES_ACCESS,
            ),
            (P::Grant, None) => run("grant revoke", &[name, item]),
            (P::Grant, Some(grant)) => {
                review_with_json_options("grant create", &[name], grant, REASON_GIVES_ACCESS)
            }
            (P::KmipName, Some(_)) => {
                review("kmip give-name", &[name, item], REASON_STOPS_APPLICATIONS)
            }
            (P::KmipName | P::KmipAttributes, _) => {
                manual("only the object's client can change that")
            }

            (P::Token, None) => run("token revoke", &[item]),
            (P::Token, Some(_)) => manual("a token can't be brought back: create a new one"),
            (P::AccessKey, _) => self.access_key(),
            (P::CertificateLogin, _) => self.certificate_login(),
            (P::LoginCertificate, None) => {
                review("user certificate-login", &[name, "off"], REASON_STOPS_APPLICATIONS)
            }
            (P::LoginCertificate, Some(_)) => step_for_review(
                &ShellCommand::new("user certificate-login", &[name, "on"])
                    .option("certificate-id", item),
                REASON_GIVES_ACCESS,
            ),
            (P::Revocations, _) => self.revocations(kind),
            (P::LockOut, None) => review("user unlock", &[name], REASON_GIVES_ACCESS),
            (P::LockOut, Some(_)) => run("lock-out", &[self.lock_out_argument(kind)]),
            (P::FixedRole, _) => self.fixed_role_step(),
            (P::AttachedPolicy, None) => {
                RemediationStep::Run(self.command_for_policy_holder(kind, "policy detach", &[item]))
            }
            (P::AttachedPolicy, Some(_)) => step_for_review(
                &self.command_for_policy_holder(kind, "policy attach", &[item]),
                REASON_GIVES_ACCESS,
            ),
            (P::InlinePolicy, None) => RemediationStep::Run(self.command_for_policy_holder(
                kind,
                "policy inline delete",
                &[item],
            )),
            (P::InlinePolicy, Some(text)) => step_for_review(
                &self
                    .command_for_policy_holder(kind, "policy inline put", &[item, "-"])
                    .input(text),
                REASON_GIVES_ACCESS,
            ),
            (P::Membership, None) => run("group remove", &[item, name]),
            (P::Membership, Some(_)) => review("group add", &[item, name], REASON_GIVES_ACCESS),
            (P::Boundary, None) => {
                review("policy boundary", &[self.principal()], REASON_GIVES_ACCESS)
            }
            (P::Boundary, Some(policy)) => review(
                "policy boundary --replace",
                &[self.principal(), policy],
                REASON_GIVES_ACCESS,
            ),
            (P::TrustPolicy, Some(text)) => step_for_review(
                &ShellCommand::new("role update --trust=-", &[name]).input(text),
                REASON_GIVES_ACCESS,
            ),
            (P::LongestSession, Some(span)) => step_for_review(
                &ShellCommand::new("role update", &[name]).option("max-session", span),
                "this changes how long sessions last",
            ),
            (P::Document, Some(text)) => step_for_review(
                &ShellCommand::new("policy put", &[name, "-"]).input(text),
                REASON_GIVES_ACCESS,
            ),
            (P::PolicyVersion, None) => manual(
                "it is not in force, but a rollback can reach it: delete it with a client of IAM",
            ),
            (P::PolicyVersion | P::Thumbprints, _) => {
                manual("it has no effect on access; set it again with a client of IAM")
            }
            (P::Approver, None) => run("approval reject", &[name]),
            (P::Approver, Some(_)) => RemediationStep::Done,
            (P::Revoked, None) => review("certificate reinstate", &[name], REASON_GIVES_ACCESS),
            (P::Revoked, Some(_)) => run("certificate revoke", &[name]),
            (P::BucketPolicy, _) => manual(
                "the cluster can't see the bucket: compare `aws s3api get-bucket-policy` with the earlier policy",
            ),

            (P::ApprovalRule, None) => review("approval rule", &["off"], REASON_CHANGES_SETTING),
            (P::ApprovalRule, Some(hours)) => step_for_review(
                &ShellCommand::new("approval rule", &["on"])
                    .option("duration", &format!("{hours}h")),
                REASON_CHANGES_SETTING,
            ),
            (P::AcceptedRisk, None) => review("doctor reopen", &[item], REASON_CHANGES_SETTING),
            (P::AcceptedRisk, Some(wanted)) => {
                let reason = wanted.lines().next().unwrap_or_default();
                step_for_review(
                    &ShellCommand::new("doctor accept", &[item]).option("reason", reason),
                    REASON_CHANGES_SETTING,
                )
            }
            (P::StrictPermissions | P::IamPermissions, _) => manual(ADVICE_SETTING_REMOVED),
            (P::HeldByMigration, Some(_)) => {
                manual("can't be undone: change the policies and feeds that were accepted")
            }
            (P::HeldByMigration, None) => {
                manual("`strongroom cluster migration` shows what is held back")
            }
            (P::AuditRetention, None) => {
                review("audit retention set --default", &[], REASON_CHANGES_SETTING)
            }
            (P::AuditRetention, Some(wanted)) if self.differs_only_by_pause(wanted) => {
                manual("pruning is paused: `strongroom status` says what resumes it")
            }
            (P::AuditRetention, Some(wanted)) => {
                review_with_json_options("audit retention set", &[], wanted, REASON_CHANGES_SETTING)
            }
            (P::AuditArchive, None) => review("audit archive remove", &[], REASON_CHANGES_SETTING),
            (P::AuditArchive, Some(wanted)) => {
                review_with_json_options("audit archive set", &[], wanted, REASON_CHANGES_SETTING)
            }
            (P::BackupSchedule, None) => {
                review("backup schedule remove", &[], REASON_CHANGES_SETTING)
            }
            (P::BackupSchedule, Some(wanted)) => {
                review_with_json_options("backup schedule set", &[], wanted, REASON_CHANGES_SETTING)
            }
            (P::ContinuousBackup, None) => {
                review("backup schedule update --no-continuous", &[], REASON_CHANGES_SETTING)
            }
            (P::ContinuousBackup, Some(wanted)) => review_with_json_options(
                "backup schedule update",
                &[],
                wanted,
                REASON_CHANGES_SETTING,
            ),
            (P::Invitation, _) => self.invitation(),
            (P::Unsealer, None) => review("unsealer remove", &[item], REASON_CHANGES_SETTING),
            (P::MaintenanceWindow, None) => {
                review("maintenance close", &[], REASON_CHANGES_SETTING)
            }
            (P::Shares | P::Unsealer | P::MaintenanceWindow | P::SealedAll, _) => {
                manual("only holders of shares can change that: see docs/operations/ceremonies.md")
            }
        }
    }

    /// Returns `true` if the actual audit retention settings equal the `wanted` ones, except that
    /// pruning is paused.
    fn differs_only_by_pause(&self, wanted: &str) -> bool {
        let Ok(Value::Object(mut paused)) = wanted.parse() else { return false };
        paused.insert("paused".to_owned(), true.into());
        self.actual.and_then(|actual| actual.parse().ok()) == Some(Value::Object(paused))
    }

    /// Returns the principal as commands accept it: `ann` or `role/night`.
    fn principal(&self) -> &str {
        self.difference.object.strip_prefix("user/").unwrap_or(&self.difference.object)
    }

    /// Returns the argument for `lock-out`. A user keeps its prefix, as in `user/ann`, so that it
    /// can't be mistaken for a file name.
    fn lock_out_argument(&self, kind: Kind) -> &str {
        if kind == Kind::Person { self.name } else { &self.difference.object }
    }

    /// Builds a policy command with the `--group` or `--user` option that names the changed object.
    fn command_for_policy_holder(
        &self,
        kind: Kind,
        words: &str,
        arguments: &[&str],
    ) -> ShellCommand {
        let command = ShellCommand::new(words, arguments);
        if kind == Kind::Group {
            command.option("group", self.name)
        } else {
            command.option("user", self.principal())
        }
    }

    /// Returns the difference for another property of the same object in the same change.
    fn sibling(&self, property: JournalProperty) -> Option<&Difference> {
        self.change
            .differences
            .iter()
            .find(|it| it.object == self.difference.object && it.property == property.name())
    }

    /// Returns the undo or repeat step that deletes, disables or locks out an object that should
    /// not exist.
    fn remove(&self, kind: Kind) -> RemediationStep {
        let name = &[self.name];
        let is_undo = self.direction == ReplayDirection::Undo;
        match kind {
            Kind::Key | Kind::Kmip if !is_undo => review(
                &format!("{} schedule-deletion", kind.name()),
                name,
                REASON_STOPS_APPLICATIONS,
            ),
            Kind::Key | Kind::Kmip => {
                match self.sibling(JournalProperty::State).map(Difference::present) {
                    Some("Disabled" | "PendingDeletion") => RemediationStep::Done,
                    _ if self.actual.is_some_and(journal::is_service_managed) => {
                        manual("can't be undone: nobody manages this key")
                    }
                    Some("PendingImport") => {
                        review("key schedule-deletion", name, REASON_STOPS_APPLICATIONS)
                    }
                    _ => {
                        review(&format!("{} disable", kind.name()), name, REASON_STOPS_APPLICATIONS)
                    }
                }
            }
            Kind::User if self.actual == Some(JournalProperty::LOCKED_OUT) => RemediationStep::Done,
            Kind::User if !is_undo => run("user delete", name),
            Kind::User => {
                review("lock-out", &[self.lock_out_argument(kind)], REASON_STOPS_APPLICATIONS)
            }
            Kind::Role => run("role delete", &[self.principal()]),
            Kind::Group => review("group delete", name, "others may use it by now"),
            Kind::Policy => review("policy delete", name, "others may use it by now"),
            Kind::Provider => {
                review("identity-provider delete", name, "this signs out all its people")
            }
            Kind::Feed => run("audit feed delete", name),
            Kind::Approval => run("approval reject", name),
            Kind::Node if is_undo => {
                review("cluster remove", name, "the cluster may need this member")
            }
            // A restored cluster has its own members.
            Kind::Node => RemediationStep::Done,
            Kind::Alias | Kind::Bucket | Kind::Certificate | Kind::Cluster | Kind::Person => {
                manual("can't be undone")
            }
        }
    }

    /// Returns the undo or repeat step that creates a missing object, such as a user or role,
    /// again.
    fn create(&self, kind: Kind) -> RemediationStep {
        let path = self.wanted.and_then(journal::path);
        let wanted = |property| {
            let sibling = self.sibling(property)?;
            if self.direction == ReplayDirection::Undo {
                sibling.before.as_deref()
            } else {
                sibling.after.as_deref()
            }
        };
        let options = [("path", path), ("boundary", wanted(JournalProperty::Boundary))];
        let mut command = ShellCommand::new(&format!("{} create", kind.name()), &[self.name]);
        for (name, value) in options.into_iter().filter_map(|(name, value)| Some((name, value?))) {
            command = command.option(name, value);
        }
        match (kind, wanted(JournalProperty::TrustPolicy)) {
            _ if self.actual.is_some() => {
                manual("it was deleted, and created again in another form")
            }
            (Kind::Key | Kind::Kmip, _) => manual("only `strongroom key restore` brings it back"),
            (Kind::User | Kind::Group, _) => step_for_review(&command, REASON_GIVES_ACCESS),
            (Kind::Role, Some(trust)) => {
                step_for_review(&command.option("trust", "-").input(trust), REASON_GIVES_ACCESS)
            }
            (Kind::Policy, _) if path.is_none() => {
                wanted(JournalProperty::Document).map_or(RemediationStep::Done, |text| {
                    step_for_review(
                        &ShellCommand::new("policy put", &[self.name, "-"]).input(text),
                        REASON_GIVES_ACCESS,
                    )
                })
            }
            // The command that sets their settings also creates them.
            (Kind::Provider | Kind::Feed, _) => RemediationStep::Done,
            (Kind::Approval, _)
                if self.change.operation
                    != strongroom_operations::Operation::RejectChange.name() =>
            {
                RemediationStep::Done
            }
            (Kind::Node, _) if self.direction == ReplayDirection::Repeat => RemediationStep::Done,
            _ => manual("no command brings it back: create it again"),
        }
    }

    /// Returns the undo or repeat step that sets the description of a key or role to `text`.
    fn describe(&self, kind: Kind, text: &str) -> RemediationStep {
        /// Why the command that restores a description is marked for review.
        const REASON: &str = "this has no effect on access";
        match kind {
            Kind::Key => review("key update-description", &[self.name, text], REASON),
            Kind::Role => step_for_review(
                &ShellCommand::new("role update", &[self.name]).option("description", text),
                REASON,
            ),
            _ => manual("it can be given only when the object is created"),
        }
    }

    /// Returns the step that sets or removes a tag. It always needs review, because a policy
    /// condition can make any tag, or its absence, give access.
    fn tag(&self, kind: Kind) -> RemediationStep {
        let (set, remove, object) = match kind {
            Kind::Key => ("key tag set", "key tag remove", self.name),
            Kind::User | Kind::Role => ("user tag", "user untag", self.principal()),
            _ => return manual("change it with a client of IAM"),
        };
        match self.wanted {
            None if kind != Kind::Key => review(
                remove,
                &[object, self.item],
                "this removes the tag in every letter case, which can give access",
            ),
            None => review(remove, &[object, self.item], REASON_GIVES_ACCESS),
            Some(_) if self.item.contains('=') => manual("set it with a client of AWS"),
            Some(value) => {
                review(set, &[object, &format!("{}={value}", self.item)], REASON_GIVES_ACCESS)
            }
        }
    }

    /// Returns the undo or repeat step that restores the settings of an identity provider or audit
    /// feed from their JSON.
    fn settings(&self, kind: Kind, wanted: &str) -> RemediationStep {
        let actual = self.actual.filter(|_| !self.difference.present_unknown);
        if let Some(step) = actual.and_then(|actual| step_for_removed_options(wanted, actual)) {
            return step;
        }
        match kind {
            Kind::Provider => review_with_json_options(
                // Without this option, the command would leave the required claims as they are.
                match [wanted, self.actual.unwrap_or("")]
                    .map(|it| it.contains("\"required-claims\":"))
                {
                    [false, true] => "identity-provider put --required-claims=none",
                    _ => "identity-provider put",
                },
                &[self.name],
                wanted,
                REASON_GIVES_ACCESS,
            ),
            Kind::Feed => review_with_json_options(
                "audit feed create --replace",
                &[self.name],
                wanted,
                REASON_NEEDS_SECRETS,
            ),
            _ => manual("can't be undone"),
        }
    }

    /// Returns the undo or repeat step that enables or disables a key or KMIP object, or schedules
    /// or cancels its deletion.
    fn state(&self, kind: Kind, wanted: &str) -> RemediationStep {
        let words = |verb| format!("{} {verb}", kind.name());
        match (self.actual, wanted) {
            (None, _) => manual("it is deleted: only `strongroom key restore` brings it back"),
            // Cancelling leaves the key disabled, so the plan adds a step that enables it.
            (Some("PendingDeletion"), _) => run(&words("cancel-deletion"), &[self.name]),
            (_, "PendingDeletion") => {
                review(&words("schedule-deletion"), &[self.name], REASON_STOPS_APPLICATIONS)
            }
            (Some("Disabled"), "Enabled") => {
                review(&words("enable"), &[self.name], REASON_GIVES_ACCESS)
            }
            (Some("Enabled"), "Disabled") => {
                review(&words("disable"), &[self.name], REASON_STOPS_APPLICATIONS)
            }
            _ => manual("it follows from the imported material"),
        }
    }

    /// Returns the undo or repeat step that deletes a key's imported material, or advises importing
    /// it again.
    fn imported_material_step(&self) -> RemediationStep {
        let is_there = |value: Option<&str>| value.is_some_and(journal::is_imported);
        match (is_there(self.wanted), is_there(self.actual)) {
            (true, _) => manual("import it again from your own copy"),
            (false, true) => step_for_review(
                &ShellCommand::new("key delete-material", &[self.name])
                    .option("material-id", self.item),
                REASON_STOPS_APPLICATIONS,
            ),
            (false, false) => manual("can't be undone: the key accepts only this material"),
        }
    }

    /// Returns the undo or repeat step that creates, moves or deletes an alias, so that it names
    /// the wanted key.
    fn alias(&self) -> RemediationStep {
        let alias = self.difference.object.as_str();
        match (self.wanted, self.actual) {
            _ if alias.starts_with("alias/strongroom/") => manual("nobody manages this alias"),
            (None, _) => review("alias delete", &[alias], REASON_STOPS_APPLICATIONS),
            (Some(key), _) if key.starts_with('(') => manual("it named a key that you may not see"),
            (Some(key), None) => review("alias create", &[alias, key], REASON_GIVES_ACCESS),
            (Some(key), Some(_)) => {
                review("alias update", &[alias, key], REASON_STOPS_APPLICATIONS)
            }
        }
    }

    /// Returns the undo or repeat step that activates, deactivates or deletes an access key.
    fn access_key(&self) -> RemediationStep {
        match (self.wanted, self.actual) {
            (Some("active"), Some(_)) => {
                review("access-key activate", &[self.item], REASON_GIVES_ACCESS)
            }
            (Some("active"), None) => {
                manual("an access key can't be brought back: create a new one")
            }
            (None, _) if self.direction == ReplayDirection::Repeat => {
                run("access-key delete", &[self.item])
            }
            (_, Some("active")) => run("access-key deactivate", &[self.item]),
            _ => RemediationStep::Done,
        }
    }

    /// Returns the undo or repeat step that turns a user's certificate login on or off.
    fn certificate_login(&self) -> RemediationStep {
        match (self.wanted, self.actual) {
            (Some("on"), _) => {
                review("user certificate-login", &[self.name, "on"], REASON_GIVES_ACCESS)
            }
            // The commands for the individual certificates turn the login on.
            (Some(_), None) => RemediationStep::Done,
            _ => run("user certificate-login", &[self.name, "off"]),
        }
    }

    /// Returns the undo or repeat step that attaches a fixed role to a user, or detaches it.
    fn fixed_role_step(&self) -> RemediationStep {
        match (self.wanted, self.actual) {
            (None, _) => run("role detach", &[self.name, self.item]),
            (Some(_), None) => review("role attach", &[self.name, self.item], REASON_GIVES_ACCESS),
            _ if self.direction == ReplayDirection::Undo => {
                manual("the role is attached again, but its earlier tokens stay invalid")
            }
            _ => manual("detach the role and attach it again: that ends its earlier tokens"),
        }
    }

    /// Returns the step that revokes sessions or tokens again after a restore. A revocation can't
    /// be undone.
    fn revocations(&self, kind: Kind) -> RemediationStep {
        if self.direction == ReplayDirection::Undo {
            return manual("can't be undone: their holders need new credentials");
        }
        match (kind, self.item) {
            _ if self.wanted.is_none() => RemediationStep::Done,
            (Kind::Role, _) => run("role revoke-sessions", &[self.name]),
            (Kind::User, "sessions") => run("user revoke-sessions", &[self.name]),
            (Kind::Cluster, item) => RemediationStep::Run(
                ShellCommand::new("token revoke", &[])
                    .option("role", item.rsplit(' ').next().unwrap_or(item)),
            ),
            _ => run("lock-out", &[self.lock_out_argument(kind)]),
        }
    }

    /// Returns the undo step that withdraws an invitation to join the cluster, or removes the node
    /// that used it.
    fn invitation(&self) -> RemediationStep {
        match self.actual {
            _ if self.direction == ReplayDirection::Repeat => RemediationStep::Done,
            Some("used") => review(
                "cluster remove",
                &[self.name],
                "a node has got its certificate by this invitation",
            ),
            Some(_) => run("cluster remove", &[self.name]),
            None => RemediationStep::Done,
        }
    }
}

/// Returns the step for two JSON objects of options that differ only in [`REMOVED_OPTIONS`], or
/// `None` if a command has something to set.
fn step_for_removed_options(wanted: &str, actual: &str) -> Option<RemediationStep> {
    let mut wanted: Map<String, Value> = serde_json::from_str(wanted).ok()?;
    let mut actual: Map<String, Value> = serde_json::from_str(actual).ok()?;
    let mut step = RemediationStep::Done;
    for (name, fixed_value) in REMOVED_OPTIONS {
        actual.remove(name);
        if wanted.remove(name).is_some_and(|value| value != fixed_value) {
            step = RemediationStep::Manual(format!("{name}: {ADVICE_SETTING_REMOVED}"));
        }
    }
    (wanted == actual).then_some(step)
}

/// Builds a command for review whose options are the fields of the JSON object `options`.
pub(super) fn review_with_json_options(
    words: &str,
    arguments: &[&str],
    options: &str,
    mut reason: &'static str,
) -> RemediationStep {
    let Ok(Value::Object(options)) = serde_json::from_str(options) else {
        return manual("this program is too old to know that");
    };
    let destination = options.get("destination").and_then(Value::as_str);
    let mut command = ShellCommand::new(words, &[arguments, destination.as_slice()].concat());
    if ["destination", "endpoint"].iter().any(|name| {
        options.get(*name).and_then(Value::as_str).is_some_and(|url| url.starts_with("http://"))
    }) {
        command = command.switch("allow-http");
    }
    for (name, value) in &options {
        match (name.as_str(), value) {
            ("destination", _) => {}
            _ if REMOVED_OPTIONS.iter().any(|(removed, _)| removed == name) => {}
            ("paused", _) => return manual("it was paused, and no command pauses it again"),
            ("access-key-id", _) => reason = REASON_NEEDS_SECRETS,
            ("keys", Value::String(keys)) => command = command.option(name, "-").input(keys),
            (_, Value::Bool(_)) => command = command.switch(name),
            (_, Value::String(text)) => command = command.option(name, text),
            (_, Value::Array(all)) => {
                command = all
                    .iter()
                    .filter_map(Value::as_str)
                    .fold(command, |command, text| command.option(name, text))
            }
            (_, number) => command = command.option(name, &number.to_string()),
        }
    }
    step_for_review(&command, reason)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_removed_option_is_in_no_command() {
        let stored = r#"{"audience":["shop"],"extended-names":"off"}"#;
        let RemediationStep::Review(command, _) =
            review_with_json_options("identity-provider put", &["url"], stored, "")
        else {
            panic!("no command");
        };
        assert!(command.to_string().contains("--audience=shop"), "{command}");
        assert!(!command.to_string().contains("extended"), "{command}");
    }

    #[test]
    fn a_change_of_only_a_removed_option_cannot_be_undone() {
        let step = |wanted| step_for_removed_options(wanted, r#"{"format":"ocsf"}"#);
        let advice = format!("event-names: {ADVICE_SETTING_REMOVED}");
        assert!(step(r#"{"format":"ocsf","event-names":"strongroom"}"#) == Some(manual(&advice)));
        assert!(step(r#"{"format":"ocsf","event-names":"aws"}"#) == Some(RemediationStep::Done));
        assert!(step(r#"{"format":"cloudtrail","event-names":"strongroom"}"#).is_none());
    }
}
