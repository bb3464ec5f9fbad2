//! Checks of backups, shares and machines.

#![expect(clippy::unnecessary_wraps, reason = "all checks have one type")]

use std::collections::BTreeMap;

use strongroom_jobs::backup::exposure;
use strongroom_model::{self as model, DecisionContext, MissingBackups};
use strongroom_node::{
    cluster::setup,
    core::NodeCore,
    membership::{certificates::distrusting_member, installation::id},
    text::node_list,
};

use super::{CheckOutcome, CheckResult};

const SET_BACKUP_SCHEDULE_ADVICE: &str = "run `strongroom backup schedule set LOCATION`";

/// Evaluates a checklist item that each member checks locally and reports. In the message,
/// `problem` is followed by the affected nodes.
pub(super) fn check_member_reports(
    core: &NodeCore,
    id: &str,
    problem: &str,
    advice: &'static str,
    passed: &str,
) -> CheckOutcome {
    let mut members = setup::setup_by_member(core);
    let unknown = outcome_if_reports_missing(core);
    members
        .retain(|_, setup| setup.as_ref().is_some_and(|it| it.risks.iter().any(|risk| risk == id)));
    if members.is_empty() {
        return unknown.unwrap_or_else(|| CheckOutcome::passed(passed));
    }
    CheckOutcome::at_risk(format!("{problem} {}", node_list(members.into_keys())), advice)
}

/// Returns the checklist outcome "not checked" if a member has not reported how it is installed, or
/// `None` if all have.
pub(super) fn outcome_if_reports_missing(core: &NodeCore) -> Option<CheckOutcome> {
    let mut members = setup::setup_by_member(core);
    members.retain(|_, setup| setup.is_none());
    (!members.is_empty()).then(|| {
        let message = format!("there is no report of {}", node_list(members.into_keys()));
        CheckOutcome::not_checked(message, "start or upgrade all members")
    })
}

/// Checks for the production checklist whether the cluster has a backup schedule that is not
/// paused.
pub(super) fn check_backups_scheduled(_: &NodeCore, ctx: &DecisionContext<'_>) -> CheckResult {
    let Some(missing) = MissingBackups::find(ctx)? else {
        return Ok(CheckOutcome::passed("backups are scheduled"));
    };
    let message = format!("{}, so keys are lost with the nodes", missing.cause());
    Ok(CheckOutcome {
        subjects: missing.subjects(ctx),
        ..CheckOutcome::at_risk(message, SET_BACKUP_SCHEDULE_ADVICE)
    })
}

/// Checks for the production checklist whether backups go to an object store, or at least to
/// another file system than the nodes' data.
pub(super) fn check_backup_site(core: &NodeCore, ctx: &DecisionContext<'_>) -> CheckResult {
    Ok(match model::scheduled_backups(ctx)? {
        None => {
            CheckOutcome::not_checked("there are no scheduled backups", SET_BACKUP_SCHEDULE_ADVICE)
        }
        Some(it) if it.schedule.store.is_some() => {
            CheckOutcome::passed("backups go to an object store")
        }
        Some(_) => check_member_reports(
            core,
            id::BACKUP_SITE,
            "the backups are on the same file system as the data of",
            "use a network share or a bucket at another site",
            "backups and data are on different file systems",
        ),
    })
}

/// Checks for the production checklist whether new key material can be used only once continuous
/// backup has stored it.
pub(super) fn check_new_material_held(core: &NodeCore, ctx: &DecisionContext<'_>) -> CheckResult {
    let scheduled = model::scheduled_backups(ctx)?.filter(|it| !it.is_paused);
    if scheduled.as_ref().is_some_and(|it| it.progress.holds_new_material()) {
        return Ok(CheckOutcome::passed("new key material is used only once it is in the backup"));
    }
    let mut sentences = vec!["new keys and versions are used before a backup has them".to_owned()];
    sentences
        .extend(exposure::current_exposure(core).map(|it| it.message).filter(|it| !it.is_empty()));
    let advice = match scheduled {
        None => SET_BACKUP_SCHEDULE_ADVICE,
        Some(it) if it.progress.hold_awaits_segment => "see `strongroom backup schedule show`",
        Some(_) => "run `strongroom backup schedule update --continuous --hold-new-material`",
    };
    Ok(CheckOutcome::at_risk(sentences.join(". "), advice))
}

/// Returns the checklist outcome "not checked", for when this node has not read the seal
/// configuration yet.
fn seal_unread_check_result() -> CheckResult {
    Ok(CheckOutcome::not_checked("the node has not read its seal yet", "try again"))
}

/// Checks for the production checklist that one share alone can't unseal the cluster, and that one
/// lost share does not lose every key.
pub(super) fn check_share_threshold(core: &NodeCore, _: &DecisionContext<'_>) -> CheckResult {
    const REKEY_ADVICE: &str = "make new shares, such as 2 of 3: `strongroom rekey begin --help`";
    let Some(records) = core.seal.custody_status.records() else {
        return seal_unread_check_result();
    };
    let (threshold, shares) = (records.seal.threshold, records.seal.shares);
    Ok(if threshold == shares {
        CheckOutcome::at_risk("if one share is lost, every key is lost", REKEY_ADVICE)
    } else if threshold == 1 {
        CheckOutcome::at_risk("each holder alone has the root key", REKEY_ADVICE)
    } else {
        CheckOutcome::passed(format!("{threshold} of {shares} shares open the cluster"))
    })
}

/// Checks for the production checklist whether the holder of every share has verified it within the
/// last year.
pub(super) fn check_shares_verified(core: &NodeCore, _: &DecisionContext<'_>) -> CheckResult {
    let Ok(records) = strongroom_node::secrets::records::read_plain_records(&core.replica.state)
    else {
        return seal_unread_check_result();
    };
    let (verified, shares) =
        (records.seal.count_recently_verified_shares(core.clock.now()), records.seal.shares);
    let message = format!("{verified} of {shares} shares were verified within a year");
    Ok(if verified < shares.into() {
        CheckOutcome::at_risk(
            message,
            "each holder runs `strongroom share verify`; `strongroom status` shows who has",
        )
    } else {
        CheckOutcome::passed(message)
    })
}

/// Checks whether every holder knows the present members and CAs.
pub(super) fn check_holder_files(core: &NodeCore, _: &DecisionContext<'_>) -> CheckResult {
    let Ok(records) = strongroom_node::secrets::records::read_plain_records(&core.replica.state)
    else {
        return seal_unread_check_result();
    };
    let outdated = strongroom_node::seal::holder_files::outdated_shares(core, &records.seal);
    Ok(if outdated.is_empty() {
        CheckOutcome::passed("no holder is known to lack a member's address or a CA")
    } else {
        CheckOutcome::at_risk(
            format!(
                "the members or the CA have changed, and these holders have not checked their file since: {}",
                records.seal.holder_names(&outdated)
            ),
            "each of them runs `strongroom share verify`",
        )
    })
}

/// Checks whether AWS clients, which take only one address, have one that survives the loss of a
/// machine.
pub(super) fn check_shared_address(core: &NodeCore, _: &DecisionContext<'_>) -> CheckResult {
    const ADVICE: &str = "see \"One address\" in docs/deployment/install.md";
    let address = &core.config.cluster.shared_address;
    if address.is_empty() {
        let message =
            "cluster.shared_address is not set, so an AWS client may depend on one machine";
        return Ok(CheckOutcome::at_risk(message, ADVICE));
    }
    Ok(match core.cluster.setup.shared_address_problem() {
        Some(problem) => CheckOutcome::at_risk(problem, ADVICE),
        None => check_member_reports(
            core,
            id::SHARED_ADDRESS,
            &format!("DNS or the certificate is wrong for {address} on"),
            ADVICE,
            &format!("AWS clients can use {address}"),
        ),
    })
}

/// Checks for the production checklist whether the cluster has an unsealer, so that a restarted
/// node needs no shares.
pub(super) fn check_auto_unseal(core: &NodeCore, _: &DecisionContext<'_>) -> CheckResult {
    let Some(records) = core.seal.custody_status.records() else {
        return seal_unread_check_result();
    };
    Ok(if records.seal.custody.unsealers.is_empty() {
        CheckOutcome::at_risk(
            "a node that restarts stays sealed until holders enter their shares",
            "add an unsealer (docs/operations/auto-unseal.md), or accept this if enough holders are on call",
        )
    } else {
        CheckOutcome::passed("the cluster has an unsealer")
    })
}

/// Checks whether the failure of one machine would stop the cluster.
///
/// Nodes share a machine if they share a kernel. The package's systemd unit hides the kernel's id,
/// and then the host in the address is used instead.
pub(super) fn check_separate_machines(core: &NodeCore, _: &DecisionContext<'_>) -> CheckResult {
    let (setups, mut members) = (setup::setup_by_member(core), core.cluster.raft.status().members);
    members.retain(|it| it.voter);
    let mut by_machine = BTreeMap::<_, Vec<_>>::new();
    for member in members.iter().map(|it| &it.member) {
        let setup = setups.get(&member.node).and_then(Option::as_ref);
        let kernel = setup.map(|it| it.machine.as_str()).filter(|id| !id.is_empty());
        let host = member.address.rsplit_once(':').map(|(host, _)| host);
        by_machine.entry(kernel.or(host)).or_default().push(member.node);
    }
    Ok(match by_machine.into_values().find(|nodes| 2 * nodes.len() >= members.len()) {
        Some(nodes) => CheckOutcome::at_risk(
            format!("the cluster stops if one machine fails: that of {}", node_list(nodes)),
            "run three or five nodes, each on a machine of its own",
        ),
        None => outcome_if_reports_missing(core)
            .unwrap_or_else(|| CheckOutcome::passed("the nodes are on different hosts")),
    })
}

/// Checks for the production checklist whether the nodes can renew their TLS certificates
/// automatically with the cluster's CA.
pub(super) fn check_certificate_renewal(core: &NodeCore, ctx: &DecisionContext<'_>) -> CheckResult {
    let Some(ca) = model::read_checklist_settings(ctx)?.ca else {
        return Ok(CheckOutcome::at_risk(
            "the nodes don't renew their certificates",
            "run `strongroom cluster ca adopt DIR`, or accept this if another program renews them",
        ));
    };
    if let Some(node) = distrusting_member(core, &ca) {
        return Ok(CheckOutcome::at_risk(
            format!(
                "no certificate is renewed, because node {node} does not trust the cluster's CA"
            ),
            "see `strongroom cluster ca status`; adopt the CA that is in use, or add this one to tls.ca",
        ));
    }
    Ok(check_member_reports(
        core,
        id::CERTIFICATE_RENEWAL,
        "the file tls.certificate can't be replaced on",
        "let the node write to its directory, and keep the private key in another file",
        "the nodes renew their certificates",
    ))
}

/// Checks for the production checklist whether every node's metrics were read in the last hour.
pub(super) fn check_metrics_scraped(core: &NodeCore, _: &DecisionContext<'_>) -> CheckResult {
    Ok(check_member_reports(
        core,
        id::MONITORING,
        "in the last hour, nobody has read the metrics of",
        "let Prometheus scrape listen.monitor: see docs/operations/monitoring.md",
        "each node was scraped in the last hour, or has only just started",
    ))
}
