//! Checks of secrets, rights and the audit log. Only auditors and administrators see their results.

#![expect(clippy::unnecessary_wraps, reason = "all checks have one type")]

use std::collections::BTreeSet;

use sha2::{Digest as _, Sha256};
use strongroom_model::{self as model, DecisionContext, ReadError, Role, RowId, RowTable};
use strongroom_node::{
    core::NodeCore, membership::installation::id, seal::init::DEFAULT_ADMINISTRATOR_NAME, text::hex,
};

use super::{CheckOutcome, CheckResult, cluster::check_member_reports};

/// Maximum number of names listed in a risk's message.
const NAMES_SHOWN: usize = 10;
/// Maximum number of names stored when a risk is accepted. A digest stands for the rest.
const NAMES_STORED: usize = 100;
/// Maximum number of holders of the waiver that a response lists.
const HOLDERS_LISTED: usize = 1000;

/// Lists the first few names for a risk's message, and counts the others.
pub(super) fn first_names(all: &[String]) -> String {
    let shown = all[..all.len().min(NAMES_SHOWN)].join(", ");
    match all.len().saturating_sub(NAMES_SHOWN) {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}

/// Returns the names in the form in which an acceptance stores them.
pub(super) fn to_subjects(mut all: Vec<String>) -> BTreeSet<String> {
    if all.len() > NAMES_STORED {
        let digest = Sha256::digest(all.split_off(NAMES_STORED).join("\n"));
        all.push(format!("the further users with the digest {}", hex(&digest)));
    }
    all.into_iter().collect()
}

/// Checks whether a node has an unsealer's key file on the same file system as its data, so that
/// one stolen disk reveals the root key.
pub(super) fn check_unsealer_key_location(core: &NodeCore, _: &DecisionContext<'_>) -> CheckResult {
    Ok(check_member_reports(
        core,
        id::UNSEALER_KEY,
        "one stolen disk gives the root key, because an unsealer's key file is beside the data of",
        "keep the key under a TPM, or on another device: see docs/operations/auto-unseal.md",
        "no unsealer's key file is on the file system of the data",
    ))
}

/// Checks whether a node has the CA's private key beside its `tls.ca` file, instead of in offline
/// storage.
pub(super) fn check_ca_key_location(core: &NodeCore, _: &DecisionContext<'_>) -> CheckResult {
    Ok(check_member_reports(
        core,
        id::CA_KEY,
        "the CA's private key is beside the file tls.ca of",
        "move ca-key.pem to offline storage",
        "no node has ca-key.pem beside its file tls.ca",
    ))
}

/// Collects the names that `find` returns for the rows of a table. Returns `None` if the request's
/// deadline passes first.
fn collect_names<T: Ord>(
    core: &NodeCore,
    ctx: &DecisionContext<'_>,
    table: RowTable,
    find: impl Fn(RowId) -> Result<Option<T>, ReadError>,
) -> Result<Option<BTreeSet<T>>, ReadError> {
    let mut names = BTreeSet::new();
    for row in core.replica.all_row_ids(table)? {
        if ctx.rows.is_abandoned() {
            return Ok(None);
        }
        names.extend(find(row)?);
    }
    Ok(Some(names))
}

/// Returns the names of the principals that have a valid token with this fixed role, or `None` if
/// the request's deadline passes first.
fn token_holders_with_role(
    core: &NodeCore,
    ctx: &DecisionContext<'_>,
    role: Role,
) -> Result<Option<BTreeSet<String>>, ReadError> {
    collect_names(core, ctx, RowTable::TokenIds, |row| {
        Ok(model::view_token_if_valid(ctx, row)?
            .filter(|it| it.role == role)
            .map(|it| it.principal_name))
    })
}

/// Returns the checklist outcome "not checked", for when the users and tokens could not all be read
/// in time.
fn timed_out_check_result() -> CheckResult {
    Ok(CheckOutcome::not_checked("not all users and tokens were read in time", "raise --timeout"))
}

/// Checks whether any token or policy allows the use of every key.
pub(super) fn check_access_to_all_keys(core: &NodeCore, ctx: &DecisionContext<'_>) -> CheckResult {
    let by_token = token_holders_with_role(core, ctx, Role::User)?;
    let by_policy = collect_names(core, ctx, RowTable::Principals, |row| {
        model::name_if_can_use_any_key(ctx, row)
    })?;
    let Some((by_token, by_policy)) = by_token.zip(by_policy) else {
        return timed_out_check_result();
    };
    let by_token = by_token.iter().map(|name| format!("{name} (a token of the role user)"));
    let all: Vec<_> =
        by_token.chain(by_policy.iter().map(|name| format!("{name} (a policy)"))).collect();
    if all.is_empty() {
        return Ok(CheckOutcome::passed("no token and no policy is for every key"));
    }
    let shown = first_names(&all);
    let advice = "give each only its keys (`strongroom key allow --help`), then revoke the token or detach the policy";
    let outcome = CheckOutcome::at_risk(format!("every key can be used by {shown}"), advice);
    Ok(CheckOutcome { subjects: to_subjects(all), ..outcome })
}

/// Checks whether the first administrator, whose audit events name no person, still has a token.
pub(super) fn check_shared_administrator(
    core: &NodeCore,
    ctx: &DecisionContext<'_>,
) -> CheckResult {
    let Some(holders) = token_holders_with_role(core, ctx, Role::Administrator)? else {
        return timed_out_check_result();
    };
    Ok(if holders.contains(DEFAULT_ADMINISTRATOR_NAME) {
        CheckOutcome::at_risk(
            format!(
                "the first administrator, {DEFAULT_ADMINISTRATOR_NAME}, has a token, and its events name no person"
            ),
            "give each administrator a token (`strongroom token create --user NAME --role administrator`), \
             and run `strongroom user revoke root` with one of them",
        )
    } else {
        CheckOutcome::passed(format!("nobody administers as {DEFAULT_ADMINISTRATOR_NAME}"))
    })
}

/// Checks for the production checklist whether dangerous changes need another administrator's
/// approval.
pub(super) fn check_approval_rule(_: &NodeCore, ctx: &DecisionContext<'_>) -> CheckResult {
    Ok(if model::read_checklist_settings(ctx)?.is_approval_rule_on {
        CheckOutcome::passed("dangerous changes need a second person")
    } else {
        CheckOutcome::at_risk(
            "one administrator alone can give access to any key, and delete it",
            "run `strongroom approval rule on`, let a second administrator approve it, and run it again",
        )
    })
}

/// Checks whether enough people can approve changes, so that the second-person rule blocks nothing
/// for ever.
pub(super) fn check_approvers(core: &NodeCore, ctx: &DecisionContext<'_>) -> CheckResult {
    if !model::read_checklist_settings(ctx)?.is_approval_rule_on {
        return Ok(CheckOutcome::passed("no change waits for an approver"));
    }
    Ok(match model::count_approvers(ctx, &|table| core.replica.all_row_ids(table))? {
        None => return timed_out_check_result(),
        Some(model::APPROVERS_NEEDED..) => {
            CheckOutcome::passed("at least two people can approve changes")
        }
        Some(count) => CheckOutcome::at_risk(
            strongroom_wire::describe_missing_approvers(count),
            strongroom_wire::MISSING_APPROVERS_ADVICE,
        ),
    })
}

/// Lists who manages keys without a second person. That is a risk only if it is not limited to the
/// holder's own keys, because two people have approved it.
pub(super) fn check_waiver_holders(core: &NodeCore, ctx: &DecisionContext<'_>) -> CheckResult {
    let find = |row| model::find_waiver_holder(ctx, row);
    let Some(holders) = collect_names(core, ctx, RowTable::Principals, find)? else {
        return timed_out_check_result();
    };
    if holders.is_empty() {
        return Ok(CheckOutcome::passed("no policy waives the second person"));
    }
    let mut all = Vec::from_iter(holders.iter().map(|holder| holder.name.clone()));
    let unlimited = holders.into_iter().filter(|holder| holder.covers_any_key);
    let unlimited = Vec::from_iter(unlimited.map(|holder| holder.name));
    let message = format!("no second person is needed for the own keys of {}", first_names(&all));
    let outcome = if unlimited.is_empty() {
        CheckOutcome::passed(message)
    } else {
        CheckOutcome::at_risk(
            format!("{message}, nor for the keys of others by {}", first_names(&unlimited)),
            "limit each statement with strongroom:ManageKeysWithoutApproval by a tag of the keys: see docs/security/policies.md",
        )
    };
    all.truncate(HOLDERS_LISTED);
    Ok(CheckOutcome { subjects: to_subjects(unlimited), remaining: all, ..outcome })
}

/// Checks for the production checklist whether the audit log has a size limit that is in force and
/// fits every node's disk.
pub(super) fn check_audit_size_limit(core: &NodeCore, ctx: &DecisionContext<'_>) -> CheckResult {
    const SET_AUDIT_LIMIT_ADVICE: &str =
        "set a size limit of less than half the disk: `strongroom audit retention set --help`";
    let retention_state = model::read_audit_retention_state(ctx)?;
    if retention_state.has_default_retention() {
        return Ok(match retention_state.is_default_in_force() {
            true => {
                CheckOutcome::passed("archived audit events are pruned before they fill a disk")
            }
            false => CheckOutcome::at_risk(
                "no archive takes old audit events. When they have filled the disks, no key can be used",
                "set a backup schedule, or see `strongroom audit retention show`",
            ),
        });
    }
    let Some(limit) = retention_state.retention().and_then(|(retention, _)| retention.max_bytes)
    else {
        let message =
            "the audit log has no size limit. When it has filled the disks, no key can be used";
        return Ok(CheckOutcome::at_risk(message, SET_AUDIT_LIMIT_ADVICE));
    };
    let rooms = strongroom_node::cluster::setup::setup_by_member(core).into_iter();
    let smallest = rooms.filter_map(|(node, setup)| Some((setup?.room_bytes, node))).min();
    Ok(if retention_state.explicit_limits_in_force().is_none() {
        CheckOutcome::at_risk(
            "the audit log's limit is not in force",
            "see `strongroom audit retention show`",
        )
    } else if let Some((room, node)) = smallest.filter(|(room, _)| limit > room / 2) {
        // Only half of the space is usable, because compaction and snapshots keep a second copy.
        let message = format!(
            "the audit log may take {} MiB, but node {} has room for {} MiB",
            limit >> 20,
            node,
            room >> 21
        );
        CheckOutcome::at_risk(message, SET_AUDIT_LIMIT_ADVICE)
    } else {
        CheckOutcome::passed(format!("the audit log is limited to {} MiB", limit >> 20))
    })
}

/// Checks for the production checklist whether audit events that exceed the retention limit go to
/// an archive.
pub(super) fn check_audit_archive(_: &NodeCore, ctx: &DecisionContext<'_>) -> CheckResult {
    let retention_state = model::read_audit_retention_state(ctx)?;
    Ok(match (retention_state.retention(), retention_state.archive()) {
        (_, Some((_, false))) => CheckOutcome::passed("old audit events go to an archive"),
        (None, _) => CheckOutcome::passed("no audit event is deleted"),
        _ => CheckOutcome::at_risk(
            "the audit log has a limit, but no archive takes its old events",
            "run `strongroom audit archive set LOCATION`, or accept this if a feed has them or nobody needs them",
        ),
    })
}
