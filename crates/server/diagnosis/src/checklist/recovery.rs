//! The steps that are left after the secrets of a compromised cluster were replaced (ADR 0109).

#![expect(clippy::unnecessary_wraps, reason = "all checks have one type")]

use strongroom_base::KeyVersion;
use strongroom_model::{
    DecisionContext, Key, KeyOrigin, KeyState, ReadError, RowTable,
    recovery::tasks::{self, KeyRemedy},
};
use strongroom_node::{cluster::setup, core::NodeCore, secrets::records};
use strongroom_wire::v1::{Risk, RiskState};

use super::{
    CheckOutcome, CheckResult, ChecklistItem,
    access::{first_names, to_subjects},
    cluster::outcome_if_reports_missing,
    restricted_checklist_item as step,
};

/// The maximum number of lines in `Risk.remaining`.
const REMAINING_MAX: usize = 1000;

/// The steps, in the order in which people take them.
pub(super) static STEPS: [ChecklistItem; 10] = [
    step("recovery-ca", check_old_ca),
    step("recovery-shares", check_new_shares),
    step("recovery-credentials", check_credentials_elsewhere),
    step("recovery-access", check_access_reviewed),
    step("recovery-users", check_users),
    step("recovery-providers", check_providers),
    step("recovery-rotation", check_current_versions),
    step("recovery-successors", check_successors),
    step("recovery-versions", check_earlier_versions),
    step("recovery-old-copies", check_old_copies),
];

/// Returns the item that says whether the recovery is complete. Nobody can accept it.
pub(super) fn conclusion(steps: &[Risk]) -> Risk {
    let is_left = |it: &&Risk| !matches!(it.state(), RiskState::Passed | RiskState::Accepted);
    let (state, message, advice) = match steps.iter().filter(is_left).count() {
        0 => (RiskState::Passed, "the recovery from the compromise is complete".to_owned(), ""),
        left => (
            RiskState::Open,
            format!("the recovery from a compromise is not complete; steps left: {left}"),
            "follow docs/security/compromised-node.md",
        ),
    };
    let (id, advice) = ("recovery".to_owned(), advice.to_owned());
    Risk { id, state: state.into(), message, advice, ..Risk::default() }
}

/// Returns the outcome of a step that is left for each of `things`. A thing has a name, which an
/// acceptance covers, and a remark, which may change afterwards.
fn outcome(
    mut things: Vec<(String, String)>,
    [problem, passed]: [&str; 2],
    advice: &'static str,
) -> CheckResult {
    if things.is_empty() {
        return Ok(CheckOutcome::passed(passed));
    }
    things.sort_unstable();
    let mut remaining =
        Vec::from_iter(things.iter().map(|(name, remark)| format!("{name}{remark}")));
    let outcome = CheckOutcome::at_risk(format!("{problem}: {}", first_names(&remaining)), advice);
    remaining.truncate(REMAINING_MAX);
    let subjects = to_subjects(things.into_iter().map(|(name, _)| name).collect());
    Ok(CheckOutcome { subjects, remaining, ..outcome })
}

fn without_remarks(names: impl IntoIterator<Item = String>) -> Vec<(String, String)> {
    names.into_iter().map(|name| (name, String::new())).collect()
}

fn check_old_ca(core: &NodeCore, ctx: &DecisionContext<'_>) -> CheckResult {
    let exposed = Vec::from_iter(ctx.cluster.exposed_cas.iter().map(ToString::to_string));
    let mut members = setup::setup_by_member(core);
    members.retain(|_, it| {
        it.as_ref().is_some_and(|it| it.trusted.iter().any(|ca| exposed.contains(ca)))
    });
    if let Some(unknown) = outcome_if_reports_missing(core).filter(|_| members.is_empty()) {
        return Ok(unknown);
    }
    outcome(
        without_remarks(members.keys().map(|node| format!("node {node}"))),
        ["these nodes trust a CA from before the compromise", "no node trusts the old CA"],
        "take the old CA out of their file tls.ca",
    )
}

/// Returns the holders of the shares that nobody has entered yet.
fn holders_of_untried_shares(core: &NodeCore) -> Result<Vec<String>, ReadError> {
    let records = records::read_plain_records(&core.replica.state);
    let seal =
        records.map_err(|error| ReadError { table: RowTable::Keys, source: error.into() })?.seal;
    let untried = seal.holders().into_iter().zip(1..=u8::MAX).filter(|(it, _)| it.proved_ms == 0);
    Ok(untried.map(|(_, index)| seal.holder_names(&[index])).collect())
}

fn check_new_shares(core: &NodeCore, _: &DecisionContext<'_>) -> CheckResult {
    outcome(
        without_remarks(holders_of_untried_shares(core)?),
        ["these new shares were never entered", "every new share was entered once"],
        "each holder runs `strongroom share verify`",
    )
}

fn check_credentials_elsewhere(_: &NodeCore, ctx: &DecisionContext<'_>) -> CheckResult {
    let mut all = tasks::exposed_credentials(ctx)?;
    all.insert("whatever was in the old machines' files, such as an unsealer's PIN".to_owned());
    outcome(
        without_remarks(all),
        ["the attacker has these credentials for other systems", ""],
        "revoke each at its own system, and then run `strongroom doctor accept recovery-credentials --reason TEXT`",
    )
}

fn check_access_reviewed(_: &NodeCore, _: &DecisionContext<'_>) -> CheckResult {
    Ok(CheckOutcome::at_risk(
        "the attacker can have added users, policies, grants and aliases without an audit event",
        "review the list that `backup replace-secrets` has printed, and then run `strongroom doctor accept recovery-access --reason TEXT`",
    ))
}

fn check_users(core: &NodeCore, ctx: &DecisionContext<'_>) -> CheckResult {
    let users = tasks::users_without_credential(ctx, &|table| core.replica.all_row_ids(table))?;
    outcome(
        without_remarks(users.iter().map(|user| user.name.clone())),
        ["these users have no new credential", "no user waits for a new credential"],
        "give each a token, an access key or a certificate login, or delete the user",
    )
}

fn check_providers(core: &NodeCore, ctx: &DecisionContext<'_>) -> CheckResult {
    let providers = tasks::unconfirmed_providers(ctx, &|table| core.replica.all_row_ids(table))?;
    outcome(
        without_remarks(providers.iter().map(|provider| provider.issuer.clone())),
        ["these identity providers are off", "no identity provider waits for a confirmation"],
        "set each again from your own records with `strongroom identity-provider put`, or delete it",
    )
}

fn check_current_versions(core: &NodeCore, ctx: &DecisionContext<'_>) -> CheckResult {
    let list_rows = |table| core.replica.all_row_ids(table);
    let keys = tasks::exposed_keys(ctx, &list_rows, |it| it == KeyRemedy::Rotate)?;
    let remark = |key: &Key| match (key.origin, &key.multi_region) {
        (KeyOrigin::External, _) => " (import new material first)",
        (_, Some(regions)) if !regions.others.is_empty() => " (recover its other regions first)",
        _ if key.restoration.is_none() => " (it has too many versions, so replace it)",
        _ if key.state == KeyState::Disabled => " (restored from an old backup; enable it first)",
        _ => " (restored from an old backup)",
    };
    outcome(
        keys.iter().map(|key| (key.id.to_string(), remark(key).to_owned())).collect(),
        [
            "these keys still use exposed material, and need a new version",
            "no key encrypts with an exposed version",
        ],
        "run `strongroom key rotate KEY` for each",
    )
}

fn check_successors(core: &NodeCore, ctx: &DecisionContext<'_>) -> CheckResult {
    let list_rows = |table| core.replica.all_row_ids(table);
    let keys = tasks::exposed_keys(ctx, &list_rows, |it| it == KeyRemedy::Replace)?;
    let keys = keys.iter().map(|key| (key.id.to_string(), format!(" ({})", key.spec.name())));
    let objects = tasks::exposed_kmip_objects(ctx, &list_rows)?;
    let objects = objects.iter().map(|it| (it.id.to_string(), " (a KMIP object)".to_owned()));
    outcome(
        keys.chain(objects).collect(),
        [
            "these exposed keys can't be rotated",
            "every exposed key that can't be rotated is disabled",
        ],
        "move their users to a new key, withdraw the public key wherever it is trusted, and disable the old key",
    )
}

fn check_earlier_versions(core: &NodeCore, ctx: &DecisionContext<'_>) -> CheckResult {
    let list_rows = |table| core.replica.all_row_ids(table);
    let mut things = Vec::new();
    for key in tasks::exposed_keys(ctx, &list_rows, |it| matches!(it, KeyRemedy::Retire(_)))? {
        let Some(KeyRemedy::Retire(through)) = key.remedy() else { continue };
        let last_use = describe_last_use(core, ctx, &key, through)?;
        things
            .push((key.id.to_string(), format!(" (below version {}, {last_use})", through.0 + 1)));
    }
    outcome(
        things,
        ["these keys still decrypt with exposed versions", "no exposed version is left to retire"],
        "encrypt their data again under new data keys, and then run `strongroom key retire-versions KEY`",
    )
}

/// Says when any of a key's versions up to `through` was last used.
fn describe_last_use(
    core: &NodeCore,
    ctx: &DecisionContext<'_>,
    key: &Key,
    through: KeyVersion,
) -> Result<String, ReadError> {
    let tables = core.replica.state.latest();
    let uses =
        strongroom_state::uses_of_key(&tables, &key.id, KeyVersion::FIRST, through.0 as usize)
            .map_err(|error| ReadError { table: RowTable::Keys, source: error.into() })?;
    let Some(last) = uses.iter().filter(|it| it.version <= through).map(|it| it.last).max() else {
        return Ok("never used".to_owned());
    };
    let time = ctx.rows.committed_at(last)?;
    let time = time.and_then(|it| jiff::Timestamp::from_second((it.0 / 1000).cast_signed()).ok());
    Ok(time
        .map_or_else(|| format!("last used in event {}", last.0), |it| format!("last used {it}")))
}

/// Nobody is told to destroy the old shares before the new ones are known to work.
fn check_old_copies(core: &NodeCore, ctx: &DecisionContext<'_>) -> CheckResult {
    let accepted = strongroom_model::read_checklist_settings(ctx)?.accepted;
    let is_waived = accepted.0.contains_key("recovery-shares");
    if !is_waived && !holders_of_untried_shares(core)?.is_empty() {
        let message = "the old shares and backups are needed until each new share was entered";
        return Ok(CheckOutcome {
            is_blocking: true,
            ..CheckOutcome::at_risk(message, "keep them")
        });
    }
    Ok(CheckOutcome::at_risk(
        "the old shares open the old backups, and a restore of one would bring the leak back",
        "once a drill has opened a new backup, destroy the old backups, disks and shares, and run `strongroom doctor accept recovery-old-copies --reason TEXT`",
    ))
}
