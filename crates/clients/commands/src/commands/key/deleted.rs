//! Deleted keys in `strongroom key show` and `key list --deleted`, and `key destruction-certificate`.

use anyhow::ensure;
use clap::Args;
use serde::Serialize;
use strongroom_admin_workflows::deleted_keys::{
    self, CSV_COLUMNS, aliases_text, destruction_text, tags_text, unchecked_text, unreadable_text,
};
use strongroom_client::{
    limits,
    proto::{GetDestructionCertificateRequest, KeyDeletion, KeyFilter, ListDeletedKeysRequest},
};

use crate::{
    connect::CommandSession,
    names,
    output::{
        CellTone, Output,
        list::{CsvArg, ListPrinter},
        write_all,
    },
    progress::with_spinner,
    times::time_text,
    views::KeyTagView,
};

const TABLE_TITLES: [&str; 6] = ["KEY ID", "MATERIAL", "DELETED", "DESTROYED", "ALIASES", "TAGS"];

#[derive(Args)]
#[command(after_help = "\
The certificate exists once no member and no file of the backup location has the material.
`strongroom key show` says when that will be. Anybody can check it offline.

Example:
  strongroom key destruction-certificate KEY-ID > certificate.txt
  strongroom audit verify --public-key audit.pub certificate.txt")]
pub(crate) struct CertificateArgs {
    /// Key id or ARN, or the alias of a key that still exists
    pub(super) key_id: String,
    /// Certify one deleted imported material, as `key show` lists it [default: the whole key]
    #[arg(long, value_name = "ID", default_value = "")]
    material_id: String,
}

/// Runs `strongroom key destruction-certificate`.
pub(super) async fn print_certificate(
    args: CertificateArgs,
    session: &CommandSession,
) -> anyhow::Result<()> {
    #[derive(Serialize)]
    struct CertificateView<'a> {
        certificate: &'a str,
        verifier_key: &'a str,
    }
    let request =
        GetDestructionCertificateRequest { key_id: args.key_id, key_material_id: args.material_id };
    let call = session.client.get_destruction_certificate(request);
    let response = with_spinner(session.output, "asking for the certificate", call).await?;
    if !session.output.is_json() {
        return write_all(response.certificate.as_bytes());
    }
    let (certificate, verifier_key) = (&response.certificate, &response.verifier_key);
    session.output.json(&CertificateView { certificate, verifier_key })
}

/// Fetches the deletions of a key and of its materials, oldest first.
pub(super) async fn fetch_deletions(
    session: &CommandSession,
    key_id: &str,
) -> anyhow::Result<Vec<KeyDeletion>> {
    let response = deleted_keys::look_up_deletions(session, key_id).await?;
    if response.truncated {
        eprintln!("note: some deletions are left out: see `strongroom key list --deleted KEY-ID`");
    }
    Ok(response.deletions)
}

/// Prints a deleted key for `strongroom key show`. `key` is the deletion of the whole key, and
/// `deletions` also has those of its materials.
pub(super) fn print_deleted_key(
    output: Output,
    key: &KeyDeletion,
    deletions: &[KeyDeletion],
) -> anyhow::Result<()> {
    #[derive(Serialize)]
    struct DeletedKeyView<'a> {
        key_metadata: MetadataView<'a>,
        deletions: Vec<DeletionView<'a>>,
    }
    #[derive(Serialize)]
    struct MetadataView<'a> {
        key_id: &'a str,
        arn: &'a str,
        key_state: &'static str,
    }
    if output.is_json() {
        return output.json(&DeletedKeyView {
            key_metadata: MetadataView {
                key_id: &key.key_id,
                arn: &key.key_arn,
                key_state: "Deleted",
            },
            deletions: deletions.iter().map(Into::into).collect(),
        });
    }
    let plain = |text: &str| output.cell(text, CellTone::Plain);
    let mut rows = vec![
        ("key id", plain(&key.key_id)),
        ("arn", plain(&key.key_arn)),
        ("state", output.cell("Deleted", CellTone::Bad)),
        ("spec", plain(names::key_spec(key.key_spec))),
        ("usage", plain(names::key_usage(key.key_usage))),
        ("origin", plain(&key.origin)),
        ("created", plain(&time_text(key.created_ms))),
        ("aliases", plain(&aliases_text(key))),
        ("tags", plain(&tags_text(key))),
    ];
    rows.extend(deletion_rows(deletions).into_iter().map(|(title, text)| (title, plain(&text))));
    output.show(&output.key_value_table(rows))
}

/// Returns the rows of `strongroom key show` that say what was deleted, and when it is destroyed.
pub(super) fn deletion_rows(deletions: &[KeyDeletion]) -> Vec<(&'static str, String)> {
    let mut rows = Vec::new();
    for deletion in deletions {
        let what = match deletion.key_material_id.as_str() {
            "" => "the key".to_owned(),
            id => format!("material {id} of version {}", deletion.key_version),
        };
        rows.push(("deleted", format!("{}: {what}", time_text(deletion.deleted_ms))));
        rows.push(("destroyed", destruction_text(deletion, time_text)));
        if !deletion.obstacle.is_empty() {
            rows.push(("held up", deletion.obstacle.clone()));
        }
        rows.extend(
            deletion.destruction.as_ref().map(|found| ("not checked", unchecked_text(found))),
        );
    }
    rows
}

/// Runs `strongroom key list --deleted`: prints all deletions that match, page by page.
pub(super) async fn list(
    filter: KeyFilter,
    csv_arg: CsvArg,
    session: &CommandSession,
) -> anyhow::Result<()> {
    let output = session.output;
    let mut list =
        ListPrinter::new(output, "deletions", &TABLE_TITLES).with_csv(csv_arg, &CSV_COLUMNS)?;
    let limit = limits::KEYS_PAGE_MAX as u32;
    let mut request = ListDeletedKeysRequest { limit, marker: String::new(), filter: Some(filter) };
    let mut unchecked = 0;
    loop {
        let call = session.client.list_deleted_keys(request.clone());
        let page = with_spinner(output, "listing deleted keys", call).await?;
        unchecked += u64::from(page.unchecked);
        list.print_page_with_csv(
            &page.deletions,
            DeletionView::from,
            |deletion| table_texts(deletion).map(|text| output.cell(text, CellTone::Plain)),
            deleted_keys::csv_line,
        )?;
        if page.next_marker.is_empty() {
            break;
        }
        request.marker = page.next_marker;
    }
    list.finish_with(&serde_json::json!({ "unchecked": unchecked }))?;
    ensure!(unchecked == 0, "the list may be incomplete: {}", unreadable_text(unchecked));
    Ok(())
}

fn table_texts(deletion: &KeyDeletion) -> [String; TABLE_TITLES.len()] {
    let material = match deletion.key_version {
        0 => "all".to_owned(),
        version => format!("version {version}"),
    };
    [
        deletion.key_id.clone(),
        material,
        time_text(deletion.deleted_ms),
        destruction_text(deletion, time_text),
        aliases_text(deletion),
        tags_text(deletion),
    ]
}

/// One deletion in JSON. A time that is not known, or has not come, is 0.
#[derive(Serialize)]
pub(super) struct DeletionView<'a> {
    key_id: &'a str,
    key_arn: &'a str,
    key_spec: &'static str,
    key_usage: &'static str,
    origin: &'a str,
    created_ms: u64,
    /// Empty if the whole key was deleted.
    key_material_id: &'a str,
    key_version: u32,
    alias_names: &'a [String],
    aliases_hidden: bool,
    /// `None` if the caller may not read the tags.
    tags: Option<Vec<KeyTagView<'a>>>,
    operation: &'a str,
    deleted_ms: u64,
    expected_destruction_ms: u64,
    postponed_from_ms: u64,
    /// What prevents the destruction. Empty if nothing is known to.
    obstacle: &'a str,
    destroyed_ms: u64,
    /// `None` until the material is destroyed.
    unchecked_copies: Option<UncheckedCopiesView>,
}

#[derive(Serialize)]
struct UncheckedCopiesView {
    manual_backups: u32,
    earlier_locations: u32,
    other_regions: u32,
    uncounted_copies: bool,
}

impl<'a> From<&'a KeyDeletion> for DeletionView<'a> {
    fn from(deletion: &'a KeyDeletion) -> Self {
        let destruction = deletion.destruction.as_ref();
        Self {
            key_id: &deletion.key_id,
            key_arn: &deletion.key_arn,
            key_spec: names::key_spec(deletion.key_spec),
            key_usage: names::key_usage(deletion.key_usage),
            origin: &deletion.origin,
            created_ms: deletion.created_ms,
            key_material_id: &deletion.key_material_id,
            key_version: deletion.key_version,
            alias_names: &deletion.alias_names,
            aliases_hidden: deletion.aliases_hidden,
            tags: (!deletion.tags_hidden).then(|| deletion.tags.iter().map(Into::into).collect()),
            operation: &deletion.operation,
            deleted_ms: deletion.deleted_ms,
            expected_destruction_ms: deletion.expected_destruction_ms,
            postponed_from_ms: deletion.postponed_from_ms,
            obstacle: &deletion.obstacle,
            destroyed_ms: destruction.map_or(0, |destruction| destruction.destroyed_ms),
            unchecked_copies: destruction.map(|destruction| UncheckedCopiesView {
                manual_backups: destruction.manual_backups,
                earlier_locations: destruction.earlier_locations,
                other_regions: destruction.other_regions,
                uncounted_copies: destruction.uncounted_copies,
            }),
        }
    }
}
