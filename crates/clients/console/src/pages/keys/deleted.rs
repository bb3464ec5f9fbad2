//! Deleted keys and deleted imported materials: their list, the page at the address of a deleted
//! key, and their certificates of destruction.

use askama::Template;
use axum::{
    extract::Path,
    response::{IntoResponse as _, Redirect},
};
use http::{Uri, header};
use strongroom_admin_workflows::deleted_keys;
use strongroom_wire::v1::{
    DescribeDeletedKeyResponse, GetDestructionCertificateRequest, KeyDeletion,
    ListDeletedKeysRequest, ListDeletedKeysResponse,
};
use tokio::time::Instant;

use super::{SEARCH_TIME_MAX, query::KeyTableQuery};
use crate::{
    download,
    pages::{PageFrame, html, key::encoded},
    problem::{ConsoleError, PageResult},
    text,
    visitor::Visitor,
};

/// One deletion of a key or of one of its imported materials, in words.
pub(crate) struct DeletionRow {
    pub(crate) key_id: String,
    /// The id of the deleted material, or empty if the whole key was deleted.
    pub(crate) material_id: String,
    /// What was deleted, such as "The whole key".
    pub(crate) subject: String,
    pub(crate) aliases: String,
    pub(crate) tags: String,
    pub(crate) deleted: String,
    /// When the material was or will be destroyed.
    pub(crate) destroyed: String,
    /// What prevents the destruction, or empty.
    pub(crate) obstacle: String,
    /// The copies that the cluster could not check, or `None` until the material is destroyed.
    pub(crate) unchecked_copies: Option<String>,
}

impl DeletionRow {
    fn new(deletion: &KeyDeletion) -> Self {
        Self {
            key_id: deletion.key_id.clone(),
            material_id: deletion.key_material_id.clone(),
            subject: match deletion.key_version {
                0 => "The whole key".to_owned(),
                version => format!("The material of version {version}"),
            },
            aliases: deleted_keys::aliases_text(deletion),
            tags: deleted_keys::tags_text(deletion),
            deleted: text::time(deletion.deleted_ms),
            destroyed: deleted_keys::destruction_text(deletion, text::time),
            obstacle: deletion.obstacle.clone(),
            unchecked_copies: deletion.destruction.as_ref().map(deleted_keys::unchecked_text),
        }
    }
}

/// The deletions of one key, for the template `key/deletions.html`.
pub(crate) struct KeyDeletions {
    pub(crate) rows: Vec<DeletionRow>,
    /// Whether the key has more deletions than these.
    pub(crate) is_truncated: bool,
}

impl KeyDeletions {
    pub(crate) fn new(response: &DescribeDeletedKeyResponse) -> Self {
        let rows = response.deletions.iter().map(DeletionRow::new).collect();
        Self { rows, is_truncated: response.truncated }
    }
}

/// The console page at the address of a key that is deleted.
#[derive(Template)]
#[template(path = "deleted_key.html")]
struct DeletedKeyPage {
    frame: PageFrame,
    /// The record of the whole key.
    key: KeyDeletion,
    deletions: KeyDeletions,
}

impl DeletedKeyPage {
    fn is_destroyed(&self) -> bool {
        self.key.destruction.is_some()
    }

    /// Returns the page's heading: the key's first former alias, or else its id.
    fn title(&self) -> &str {
        let alias = self.key.alias_names.first().and_then(|alias| alias.strip_prefix("alias/"));
        alias.unwrap_or(&self.key.key_id)
    }
}

/// Renders the page of a deleted key. `key` is the record of the whole key among `found`.
pub(crate) fn key_page(
    visitor: &Visitor,
    key: &KeyDeletion,
    found: &DescribeDeletedKeyResponse,
) -> PageResult {
    let deletions = KeyDeletions::new(found);
    Ok(html(&DeletedKeyPage { frame: PageFrame::of(visitor), key: key.clone(), deletions })?)
}

/// Sends the certificate of destruction of a key, or of the material that the query names.
pub(crate) async fn certificate(visitor: Visitor, Path(id): Path<String>) -> PageResult {
    let material = visitor.query.text("material");
    let request = GetDestructionCertificateRequest {
        key_id: id.clone(),
        key_material_id: material.to_owned(),
    };
    let certificate = match visitor.api.send(request).await {
        Ok(response) => response.certificate,
        Err(status) => {
            visitor.show_failure(ConsoleError::from(status).shown()?);
            let page = format!("/console/keys/{}?tab=versions", encoded(&id));
            return Ok(Redirect::to(&page).into_response());
        }
    };
    let name = match material.get(..8) {
        Some(material) => format!("destruction-{}-{}.txt", encoded(&id), encoded(material)),
        None => format!("destruction-{}.txt", encoded(&id)),
    };
    let headers = [
        (header::CONTENT_TYPE, "text/plain; charset=utf-8".to_owned()),
        (header::CONTENT_DISPOSITION, download::attachment(&name)),
    ];
    Ok((headers, certificate).into_response())
}

/// The console page that lists deleted keys and deleted materials.
#[derive(Template)]
#[template(path = "deleted_keys.html")]
struct DeletedKeysPage {
    frame: PageFrame,
    query: KeyTableQuery,
    rows: Vec<DeletionRow>,
    /// The query string of the next page, or empty if this is the last one.
    next: String,
    /// Why deletions that may match are left out, if any are.
    gap: Option<String>,
    /// The error message to show if the deletions could not be listed, or empty.
    problem: String,
}

/// Shows one page of the deletions that match the search.
pub(crate) async fn list(visitor: Visitor, uri: Uri) -> PageResult {
    let query = KeyTableQuery::read(uri.query().unwrap_or_default());
    let (found, problem) = match find(&visitor, &query).await {
        Ok(found) => (found, String::new()),
        Err(error) => (ListDeletedKeysResponse::default(), error.shown()?),
    };
    let page = DeletedKeysPage {
        frame: PageFrame::of(&visitor),
        rows: found.deletions.iter().map(DeletionRow::new).collect(),
        next: match found.next_marker.as_str() {
            "" => String::new(),
            marker => query.with("", marker),
        },
        gap: (found.unchecked > 0).then(|| deleted_keys::unreadable_text(found.unchecked.into())),
        query,
        problem,
    };
    Ok(html(&page)?)
}

/// Reads the cluster's pages until the console's page is full, because they can be empty.
async fn find(
    visitor: &Visitor,
    query: &KeyTableQuery,
) -> Result<ListDeletedKeysResponse, ConsoleError> {
    let filter = query.filter()?;
    let deadline = Instant::now() + SEARCH_TIME_MAX;
    let mut found = ListDeletedKeysResponse { next_marker: query.marker.clone(), ..<_>::default() };
    let mut missing = query.size;
    loop {
        let (marker, filter) = (found.next_marker, Some(filter.clone()));
        let page =
            visitor.api.send(ListDeletedKeysRequest { limit: missing, marker, filter }).await?;
        missing = missing.saturating_sub(u32::try_from(page.deletions.len()).unwrap_or(u32::MAX));
        found.deletions.extend(page.deletions);
        found.unchecked += page.unchecked;
        found.next_marker = page.next_marker;
        if found.next_marker.is_empty() || missing == 0 || Instant::now() >= deadline {
            return Ok(found);
        }
    }
}
