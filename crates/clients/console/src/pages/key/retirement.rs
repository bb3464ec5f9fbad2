//! The confirmation page for retiring a key's old versions, or for bringing them back.

use askama::Template;
use axum::extract::Path;
use strongroom_admin_workflows::{
    key_versions::{self, RECENT_USE_DAYS, RetirementEffect},
    names::Aliases,
    pages::look_up_all,
};
use strongroom_wire::v1::{KeyMetadata, RetireKeyVersionsRequest};

use super::{describe, redirect_to_tab};
use crate::{
    form::Form,
    pages::{PageFrame, html},
    problem::{ConsoleError, PageResult},
    text,
    visitor::{PostedForm, Visitor},
};

/// The console page that confirms a new lowest version that decrypts.
#[derive(Template)]
#[template(path = "retirement.html")]
struct RetirementPage {
    frame: PageFrame,
    key: KeyMetadata,
    /// The key's alias and id.
    label: String,
    /// The lowest version that decrypts now.
    present: u32,
    /// The lowest version that is to decrypt.
    lowest: u32,
    /// The versions that change, or `None` if the visitor may not list them.
    effect: Option<RetirementEffect>,
}

impl RetirementPage {
    fn retires(&self) -> bool {
        self.lowest > self.present
    }

    fn heading(&self) -> String {
        let verb = if self.retires() { "Retire" } else { "Bring back" };
        format!("{verb} {}", versions_text(self.present, self.lowest))
    }

    /// Returns a warning if data may still need a version that is about to be retired.
    fn warning(&self) -> Option<String> {
        match &self.effect {
            Some(effect) if effect.retires_version_in_use(text::now_ms()) => {
                Some(format!("A version was used in the last {RECENT_USE_DAYS} days."))
            }
            None if self.retires() => Some("You may not see whether they are in use.".to_owned()),
            _ => None,
        }
    }
}

/// Names the versions that change if the lowest one that decrypts moves between two different values.
fn versions_text(from: u32, to: u32) -> String {
    match (from.min(to), from.max(to) - 1) {
        (first, last) if first == last => format!("version {first}"),
        (first, last) => format!("versions {first} to {last}"),
    }
}

/// Returns the lowest version of a key that decrypts.
fn lowest_version(key: &KeyMetadata) -> u32 {
    key.min_decryption_version.max(1)
}

/// Reads the lowest version that is to decrypt.
fn requested_version(form: &Form, key: &KeyMetadata) -> Result<u32, ConsoleError> {
    let lowest = form.number("before").filter(|lowest| (1..=key.current_version).contains(lowest));
    lowest.ok_or_else(|| {
        ConsoleError::refused("Only versions before the current one can be retired.")
    })
}

/// Shows which versions would change.
pub(crate) async fn page(visitor: Visitor, Path(id): Path<String>) -> PageResult {
    let api = &visitor.api;
    let key = describe(&visitor, &id).await?;
    let (present, lowest) = (lowest_version(&key), requested_version(&visitor.query, &key)?);
    if present == lowest {
        visitor.show_success(format!("Version {lowest} is already the oldest one that decrypts."));
        return Ok(redirect_to_tab(&key.key_id, "versions"));
    }
    let versions = look_up_all(api, key_versions::list_request(&key.key_id)).await?;
    let page = RetirementPage {
        frame: PageFrame::for_key(&visitor, &key.key_id).await,
        label: Aliases::of(api, [key.key_id.clone()].into()).await.label(&key.key_id),
        effect: versions.map(|versions| RetirementEffect::of(&versions, lowest)),
        key,
        present,
        lowest,
    };
    Ok(html(&page)?)
}

/// Sets the lowest version that decrypts, unless it has changed since the page was shown.
pub(crate) async fn confirm(
    Path(id): Path<String>,
    PostedForm { visitor, form }: PostedForm,
) -> PageResult {
    let key = describe(&visitor, &id).await?;
    let (present, lowest) = (lowest_version(&key), requested_version(&form, &key)?);
    // The request sets a limit. After somebody else has retired more, it would bring versions back.
    if form.number("seen") != Some(present) || present == lowest {
        visitor.show_failure(
            "The retired versions have changed since you opened that page, so nothing was done.",
        );
        return Ok(redirect_to_tab(&key.key_id, "versions"));
    }
    let versions = versions_text(present, lowest);
    let (verb, outcome) = if lowest > present {
        ("retire", "no longer decrypts")
    } else {
        ("bring back", "decrypts again")
    };
    let intent = format!("{verb} {versions} of the key {}", key.key_id);
    if let Some(page) = visitor.require_recent_sign_in(&form, &intent) {
        return page;
    }
    let request =
        RetireKeyVersionsRequest { key_id: key.key_id.clone(), min_decryption_version: lowest };
    let scope = if key.multi_region { " This affects only this region." } else { "" };
    let done = format!("The key {outcome} with {versions}.{scope}");
    visitor.report(visitor.api.send(request).await, &done);
    Ok(redirect_to_tab(&key.key_id, "versions"))
}
