//! The loss of all nodes, with continuous backup and held material: no data is lost with them.

use super::backup::decrypted;
use crate::{
    history::History,
    kms::MAKES,
    verdict::{Checker, Verdict},
};

/// The restore after the loss of the site.
#[derive(Clone, Copy, Debug, Default)]
pub struct SiteLoss;

const BLOBS: &str = "every ciphertext that a caller got decrypts after the loss of the site";
const COMPLETE: &str = "the restored cluster was asked for every ciphertext";

impl Checker for SiteLoss {
    fn name(&self) -> &'static str {
        "site loss"
    }

    fn law(&self) -> &'static str {
        "Every ciphertext that any caller ever got decrypts after the site is lost and restored."
    }

    fn check(&self, history: &History) -> Verdict {
        let blobs: Vec<_> =
            history.operations().filter(|call| MAKES.contains(&call.f()) && call.is_ok()).collect();
        let mut violations = Vec::new();
        match decrypted(history, &blobs, BLOBS, "the loss", &mut violations) {
            Err(malformed) => malformed.into(),
            Ok(missing @ 1..) if violations.is_empty() => Verdict::unknown(
                COMPLETE,
                format!("{missing} of {} blobs were not decrypted", blobs.len()),
            ),
            Ok(_) => Verdict::of(blobs.len(), violations),
        }
    }
}
