//! `strongroom team share`, `unshare` and `update`, which edit the team's policy (its permissions
//! boundary).

use std::collections::BTreeSet;

use anyhow::{Context as _, ensure};
use clap::Args;
use strongroom_admin_workflows::{
    application, history, names,
    removal::{EndState, Holders, KeyAccess, Outcome},
    teams,
};
use strongroom_client::proto::*;
use strongroom_policy::{Action, PolicyCaller, PolicyDocument, PolicyKind, Team, TeamBoundary};

use crate::{connect::CommandSession, progress::with_spinner, removal, workflows};

#[derive(Args)]
pub(crate) struct SharedKeyArgs {
    /// Key id, alias, or ARN
    key_id: String,
    /// Team that the key is shared with
    #[arg(long, value_name = "NAME", value_parser = teams::parse_team_name)]
    team: Team,
}

/// Allows a team some operations on a key that it does not own, and returns the sentence that
/// describes the result.
pub(super) async fn share_key_with_team(
    args: SharedKeyArgs,
    operations: &[String],
    session: &CommandSession,
) -> anyhow::Result<String> {
    let key = workflows::describe_key(session, &args.key_id).await?;
    ensure!(
        key.key_manager != "AWS" && key.key_usage() != KeyUsage::SignSshCertificates,
        "service-managed keys and CAs of SSH can't be shared"
    );
    let actions = actions_named(&key, operations)?;
    require_not_owned_by_team(&key, &args.team, session).await?;
    change_shared_actions(&args.team, &key.key_id, |shared| shared.clone_from(&actions), session)
        .await?;

    warn_if_key_policy_blocks_sharing(&key, &actions, session).await;
    Ok(format!(
        "the boundary of the team {} allows {} on {}. Its members also need a policy or grant for that",
        args.team.name(),
        Vec::from_iter(actions).join(", "),
        args.key_id
    ))
}

/// Returns the actions, such as `kms:Verify`, that the values of `--operation` name.
fn actions_named(key: &KeyMetadata, operations: &[String]) -> anyhow::Result<BTreeSet<String>> {
    let supported = application::operations(key);
    let action = |given: &String| {
        let given_name = given.trim_start_matches("kms:");
        let name = supported.iter().find(|name| name.eq_ignore_ascii_case(given_name));
        let name = name.with_context(|| {
            format!("{given} can't be shared: choose from {}", supported.join(", "))
        })?;
        Ok(format!("kms:{name}"))
    };
    operations.iter().map(action).collect()
}

/// Removes some `operations` of a shared key from a team's permissions boundary, or all if none is
/// given. The exit code says whether a member still has that access.
pub(super) async fn unshare_key_with_team(
    args: SharedKeyArgs,
    operations: &[String],
    session: &CommandSession,
) -> anyhow::Result<u8> {
    let (key, actions) = match workflows::describe_key(session, &args.key_id).await {
        key if operations.is_empty() => (key, None),
        key => {
            let key = key?;
            let actions = actions_named(&key, operations)?;
            (Ok(key), Some(actions))
        }
    };
    // Accept the id of a deleted key too, because its entry still takes up room in the policy.
    let key_id = &key.as_ref().map_or(&args.key_id, |key| &key.key_id).clone();
    let remove = |shared: &mut BTreeSet<String>| {
        shared.retain(|action| actions.as_ref().is_some_and(|taken| !taken.contains(action)));
    };
    let was_shared = change_shared_actions(&args.team, key_id, remove, session).await?;
    match key {
        Ok(key) => require_not_owned_by_team(&key, &args.team, session).await?,
        Err(error) if !was_shared => return Err(error),
        Err(_) => {}
    }
    let state = if was_shared { "is no longer shared" } else { "was not shared" };
    let mut text = format!("{} {state} with the team {}", args.key_id, args.team.name());
    if let Some(actions) = &actions {
        text = format!("{text} for {}", Vec::from_iter(actions.clone()).join(", "));
    }
    // A share is for a key, so it stays behind when an alias moves.
    let mut others = OtherShares::default();
    if !was_shared || names::is_alias(&args.key_id) {
        others = find_other_shares(&args, was_shared, session).await?;
    }
    session.output.print_text(text)?;
    let (key_id, holders) = (key_id.clone(), Holders::Team(args.team));
    let end_state =
        EndState::NoAccess(KeyAccess { key_id, holders, actions, context: <_>::default() });
    let mut report = removal::check(session, Some(&end_state)).await;
    if others.is_history_hidden {
        report.outcome = report.outcome.max(Outcome::Unknown);
        let problem = "the keys that the alias named earlier: name the key by its id instead";
        report.unchecked.insert(problem.to_owned());
    }
    if others.has_earlier_key {
        report.outcome = Outcome::NotReached;
    }
    removal::finish(session, &report, others.warnings)
}

/// The shares that remain after `team unshare`, and that the caller may have meant.
#[derive(Default)]
struct OtherShares {
    warnings: Vec<String>,
    /// Whether the team still has a key that the given alias named earlier.
    has_earlier_key: bool,
    /// Whether the team has other shares, and the alias's earlier keys could not be read.
    is_history_hidden: bool,
}

/// Returns a warning for each remaining share that the caller may have meant. If nothing was shared
/// under the given name, that is every share. Otherwise it is each key that the alias named earlier.
async fn find_other_shares(
    args: &SharedKeyArgs,
    was_shared: bool,
    session: &CommandSession,
) -> anyhow::Result<OtherShares> {
    let (team, policy) = (args.team.name(), teams::fetch_team_policy(session, &args.team).await?);
    let mut shares = TeamBoundary::new(&args.team, &policy.arn, &policy.document).shares()?;
    let (mut earlier, mut is_history_hidden) = (BTreeSet::new(), false);
    if let Some(start) = args.key_id.find("alias/").filter(|_| !shares.is_empty()) {
        let request =
            ListChangesRequest { object: args.key_id[start..].to_owned(), ..<_>::default() };
        let moves = history::latest(session, request, 100).await;
        is_history_hidden = moves.is_none();
        let differences = moves.into_iter().flatten().flat_map(|change| change.differences);
        earlier.extend(differences.filter_map(|difference| difference.before));
    }
    shares.retain(|key_id, _| !was_shared || earlier.contains(key_id));
    let aliases = names::Aliases::of(session, shares.keys().cloned().collect()).await;
    let describe = |(key_id, actions): (String, BTreeSet<String>)| {
        format!(
            "the team {team} still has {} on the key {}{}. `strongroom team unshare {key_id} --team {team}` ends that",
            Vec::from_iter(actions).join(", "),
            aliases.label(&key_id),
            if earlier.contains(&key_id) {
                format!(", which {} named earlier", args.key_id)
            } else {
                String::new()
            }
        )
    };
    let has_earlier_key = shares.keys().any(|key_id| earlier.contains(key_id));
    Ok(OtherShares {
        warnings: shares.into_iter().map(describe).collect(),
        has_earlier_key,
        is_history_hidden,
    })
}

/// Adds the actions that new teams get to an existing team's policy.
pub(super) async fn update_team(team: &Team, session: &CommandSession) -> anyhow::Result<String> {
    let policy = teams::fetch_team_policy(session, team).await?;
    let updated = TeamBoundary::new(team, &policy.arn, &policy.document).with_latest_actions();
    if let Some(document) =
        updated.with_context(|| format!("can't add actions to {}", policy.policy_name))?
    {
        replace_policy_if_unchanged(&policy, document, session).await?;
    }

    super::warn_of_outsiders(team, session).await;
    Ok(format!("the team {} has the actions of a new team", team.name()))
}

/// Refuses to share a key with a team, or to stop sharing it, if the key has that team's own tag.
async fn require_not_owned_by_team(
    key: &KeyMetadata,
    team: &Team,
    session: &CommandSession,
) -> anyhow::Result<()> {
    let request = ListResourceTagsRequest { key_id: key.key_id.clone(), ..<_>::default() };
    ensure!(
        !teams::has_tag(team, &session.client.list_resource_tags(request).await?.tags),
        "the team {} owns this key, and can use it: --team names the guest",
        team.name()
    );
    Ok(())
}

/// Changes the actions that a team may perform on a shared key. Without any, the key is no longer
/// shared. Returns whether anything changed.
async fn change_shared_actions(
    team: &Team,
    key_id: &str,
    change: impl FnOnce(&mut BTreeSet<String>),
    session: &CommandSession,
) -> anyhow::Result<bool> {
    let policy = teams::fetch_team_policy(session, team).await?;
    let failure = || format!("can't change {}", policy.policy_name);
    let boundary = TeamBoundary::new(team, &policy.arn, &policy.document);
    let mut shares = boundary.shares().with_context(failure)?;
    let before = shares.remove(key_id).unwrap_or_default();
    let mut actions = before.clone();
    change(&mut actions);
    if actions == before {
        return Ok(false);
    }
    if !actions.is_empty() {
        shares.insert(key_id.to_owned(), actions);
    }
    replace_policy_if_unchanged(
        &policy,
        boundary.with_shares(&shares).with_context(failure)?,
        session,
    )
    .await?;
    Ok(true)
}

/// Replaces the team's policy, and fails if it has changed since it was read. Otherwise a `share`
/// could undo somebody else's `unshare`.
async fn replace_policy_if_unchanged(
    policy: &Policy,
    document: String,
    session: &CommandSession,
) -> anyhow::Result<()> {
    let present = policy.versions.iter().find(|version| version.is_default);
    let request = PutPolicyRequest {
        policy_name: policy.policy_name.clone(),
        document,
        replaced_version: present.context("the server sent no version")?.version,
    };
    with_spinner(session.output, "changing the team's policy", session.client.put_policy(request))
        .await?;
    Ok(())
}

/// Warns if a key's own policy does not leave the shared actions to the account, so that sharing it
/// with a team is not enough.
async fn warn_if_key_policy_blocks_sharing(
    key: &KeyMetadata,
    actions: &BTreeSet<String>,
    session: &CommandSession,
) {
    let request = GetKeyPolicyRequest { key_id: key.key_id.clone() };
    let Ok(Some(stored)) = workflows::look_up(&session.client, request).await else { return };
    let Ok(policy) = PolicyDocument::parse(PolicyKind::Key, stored.policy.as_bytes()) else {
        return;
    };
    // Only the account part of this ARN matters.
    let account = PolicyCaller::Root { arn: &key.arn };
    let mut actions = actions.iter().filter_map(|name| Action::from_name(name));
    if let Some(action) = actions.find(|action| !policy.can_allow_caller(*action, account, true)) {
        eprintln!(
            "warning: the key's own policy does not leave {action} to the account. Name the guests \
             there, or run `strongroom key allow {} --user NAME`",
            key.key_id
        );
    }
}
