//! Describes the work that follows a rekey, until the earlier shares are locked out.

use strongroom_client::proto::{NodeStatusResponse, RekeyProgress};

use crate::times::time_text;

/// What a share holder is told when the new shares come into force.
pub(super) const PROTECTION_NOTE: &str = "The earlier shares are locked out once `strongroom status` \
    says that the rekey is finished, in about 36 hours. They still open the earlier backups. If \
    somebody may have had enough of them AND a backup, a rekey is not enough: see docs/security/after-a-leak.md.";

/// Returns the lines of `strongroom status` about the latest rekey, if there was one.
pub(in crate::commands) fn progress_lines(statuses: &[&NodeStatusResponse]) -> Vec<String> {
    // A node that lags may not know the latest rekey.
    let newest = statuses.iter().max_by_key(|status| status.applied_index);
    newest.and_then(|status| status.rekey.as_ref()).map(describe).unwrap_or_default()
}

fn describe(progress: &RekeyProgress) -> Vec<String> {
    let RekeyProgress { finished, keys_replaced, rows_left, unerased_node_ids, sessions_end_ms } =
        progress;
    if *finished {
        return vec!["The last rekey is finished".to_owned()];
    }
    let mut lines = vec!["The last rekey is not finished:".to_owned()];
    if !keys_replaced {
        lines.push("  It kept the keys that encrypt rows, events and sessions".to_owned());
        return lines;
    }
    let nodes: Vec<_> = unerased_node_ids.iter().map(ToString::to_string).collect();
    lines.push(match (rows_left, nodes.as_slice()) {
        (0, []) => "  The old rows are erased".to_owned(),
        (0, _) => format!("  Nodes that may still have the old rows: {}", nodes.join(", ")),
        _ => format!("  Rows to encrypt again: {rows_left}"),
    });
    if *sessions_end_ms != 0 {
        let end = time_text(*sessions_end_ms);
        lines.push(format!("  Sessions under the old key are accepted until {end}"));
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_that_lags_behind_a_rekey_does_not_make_it_look_finished() {
        let status = |applied_index, rekey| NodeStatusResponse {
            applied_index,
            rekey: Some(rekey),
            ..Default::default()
        };
        let earlier = RekeyProgress { finished: true, keys_replaced: true, ..Default::default() };
        let latest = RekeyProgress { finished: false, unerased_node_ids: vec![1, 3], ..earlier };
        let (behind, ahead) = (status(5, earlier), status(9, latest));
        assert_eq!(progress_lines(&[&behind]), ["The last rekey is finished"]);
        assert_eq!(
            progress_lines(&[&ahead, &behind]),
            ["The last rekey is not finished:", "  Nodes that may still have the old rows: 1, 3"]
        );
    }
}
