//! `strongroom backup restore`.

use std::{
    ffi::OsString,
    fs::File,
    io::{self, Read, Seek as _, SeekFrom},
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use anyhow::{Context as _, bail, ensure};
use clap::Args;
use futures::TryStreamExt as _;
use serde::Serialize;
use strongroom_archive::{Archive, Check};
use strongroom_client::{
    Error, ErrorKind, Node,
    limits::RESTORE_BYTES_MAX,
    proto::{RestoreBackupRequest, RestoredCluster},
};

use super::{
    place::{Place, StoreArgs, needs_name},
    verify::{read, read_archived},
};
use crate::{
    connect::Session,
    files,
    output::Output,
    progress::{Transfer, waiting},
    settings::Environment,
};

/// A node that restores has this long for one call: the last one forms the cluster.
const RESTORE_TIMEOUT: Duration = Duration::from_secs(60);
/// A node that does not answer is tried again for this long.
const PATIENCE: Duration = Duration::from_secs(30);
/// Between two tries.
const PAUSE: Duration = Duration::from_millis(500);

#[derive(Args)]
#[command(after_help = "\
This needs an operator certificate (--cert, --key) of the backup's cluster id. All nodes in
`cluster.members` must be running with empty data directories; their number can differ from that of
the old cluster. Afterwards the nodes are sealed: unseal them with the shares of the backup's time.

Make sure that no node of the old cluster is still running: it would go on as a cluster of its own.

Example:
  strongroom --profile operator backup restore s3://backups/strongroom/NAME.srb")]
pub(crate) struct RestoreArgs {
    /// File or pipe, or s3://BUCKET/PREFIX/NAME; - is standard input
    #[arg(value_name = "BACKUP")]
    file: OsString,
    /// Accept a backup without a signature, which a sealed node created
    #[arg(long)]
    allow_unsigned: bool,
    #[command(flatten)]
    store: StoreArgs,
}

/// A backup that is read piece by piece.
enum Source {
    File(PathBuf),
    Archived(Archive, String),
    /// It can be read only once, so it is checked on its way.
    Pipe(Box<Pipe>),
}

struct Pipe {
    reader: Box<dyn Read>,
    /// Until the end was read.
    check: Option<Check>,
    /// The last piece, which the node may ask for again, and where it begins.
    piece: Vec<u8>,
    from: u64,
}

impl Pipe {
    fn open(path: &Path) -> anyhow::Result<Self> {
        let reader: Box<dyn Read> = if path == Path::new("-") {
            Box::new(io::stdin())
        } else {
            Box::new(files::open(path)?)
        };
        Ok(Self { reader, check: Some(Check::default()), piece: Vec::new(), from: 0 })
    }

    fn piece(&mut self, from: u64) -> anyhow::Result<Vec<u8>> {
        if from == self.from + self.piece.len() as u64 {
            (self.from, self.piece) = (from, Vec::new());
            if let Some(mut check) = self.check.take() {
                let mut next = self.reader.by_ref().take(RESTORE_BYTES_MAX as u64);
                next.read_to_end(&mut self.piece).context("can't read the backup")?;
                check.pass(&self.piece)?;
                if self.piece.len() < RESTORE_BYTES_MAX {
                    check.end()?;
                } else {
                    self.check = Some(check);
                }
            }
        }
        ensure!(
            from == self.from,
            "the node asks for earlier bytes again: start the restore again"
        );
        Ok(self.piece.clone())
    }
}

impl Source {
    fn find(args: &RestoreArgs, environment: &Environment) -> anyhow::Result<Self> {
        match Place::find(&args.file, &args.store, environment)? {
            Place::File(path) if path != Path::new("-") && path.is_file() => Ok(Self::File(path)),
            Place::File(path) => Ok(Self::Pipe(Box::new(Pipe::open(&path)?))),
            Place::Archive { archive, name: Some(name), .. } => Ok(Self::Archived(archive, name)),
            Place::Archive { folder, .. } => Err(needs_name(&folder)),
        }
    }

    /// The bytes of one call.
    async fn piece(&mut self, from: u64) -> anyhow::Result<Vec<u8>> {
        let mut piece = Vec::new();
        match self {
            Self::Pipe(pipe) => return pipe.piece(from),
            Self::File(path) => {
                let shown = || format!("can't read {}", path.display());
                let mut file = File::open(&*path).with_context(shown)?;
                file.seek(SeekFrom::Start(from)).with_context(shown)?;
                let mut file = file.take(RESTORE_BYTES_MAX as u64);
                file.read_to_end(&mut piece).with_context(shown)?;
            }
            Self::Archived(archive, name) => {
                let bytes = archive.read(name, from, Some(RESTORE_BYTES_MAX as u64)).await?;
                let add = |mut piece: Vec<u8>, bytes: bytes::Bytes| async move {
                    piece.extend_from_slice(&bytes);
                    Ok(piece)
                };
                piece = bytes.try_fold(piece, add).await?;
            }
        }
        Ok(piece)
    }
}

pub(super) async fn restore(
    args: &RestoreArgs,
    session: &Session,
    environment: &Environment,
) -> anyhow::Result<()> {
    if session.settings.identity.is_none() {
        bail!("a restore needs an operator certificate: give --cert and --key");
    }
    let mut source = Source::find(args, environment)?;
    let summary = match &source {
        Source::File(path) => Some(read(path, session.output)?),
        Source::Archived(archive, name) => {
            Some(read_archived(archive, name, session.output).await?)
        }
        Source::Pipe(_) => None,
    };
    let length = summary.as_ref().map(|summary| summary.bytes);
    if summary.is_some_and(|it| it.opening.signature.is_empty()) && !args.allow_unsigned {
        bail!(
            "the backup has no signature, because a sealed node created it. If you trust the place \
             where it was kept, use --allow-unsigned"
        );
    }
    let node = waiting(session.output, "asking the nodes", first_member(session)).await?;
    let transfer = Transfer::new(session.output, "restoring", length);
    let restored = send(&mut source, length, args.allow_unsigned, &node, &transfer).await;
    transfer.end();
    let restored = restored.context("no cluster was formed")?;
    show(session.output, &restored)?;
    eprintln!(
        "\nEvery node is sealed. Any {} of the {} shares of seal epoch {} unseal it.\n\
         Next: strongroom unseal",
        restored.threshold, restored.shares, restored.seal_epoch
    );
    Ok(())
}

/// The node with the lowest id among those that answer: it forms the cluster.
async fn first_member(session: &Session) -> anyhow::Result<Node> {
    let (mut first, mut refusal) = (None::<(u64, Node)>, None);
    for node in session.client.nodes() {
        match node.seal_status().await {
            Ok(status) if first.as_ref().is_none_or(|(id, _)| status.node_id < *id) => {
                first = Some((status.node_id, node.clone()));
            }
            Ok(_) => {}
            Err(error) => refusal = refusal.or(Some(error)),
        }
    }
    match (first, refusal) {
        (Some((_, node)), _) => Ok(node.with_timeout(RESTORE_TIMEOUT)),
        (None, Some(error)) => Err(error.into()),
        (None, None) => bail!("no node is configured"),
    }
}

/// Passes the backup to the node, piece by piece, until the cluster is formed.
async fn send(
    source: &mut Source,
    length: Option<u64>,
    allow_unsigned: bool,
    node: &Node,
    transfer: &Transfer,
) -> anyhow::Result<RestoredCluster> {
    let mut restore_id = vec![0; 16];
    getrandom::fill(&mut restore_id).context("the system gives no random bytes")?;
    let (mut offset, mut until) = (0, Instant::now() + PATIENCE);
    loop {
        // Beyond the end, a store has no range to return.
        let has_more = length.is_none_or(|length| offset < length);
        let data = if has_more { source.piece(offset).await? } else { Vec::new() };
        let request =
            RestoreBackupRequest { restore_id: restore_id.clone(), offset, data, allow_unsigned };
        match node.restore_backup(request).await {
            Ok(answer) => {
                if let Some(restored) = answer.restored {
                    return Ok(restored);
                }
                transfer.passed(answer.next_offset.saturating_sub(offset));
                offset = answer.next_offset;
                until = Instant::now() + PATIENCE;
            }
            // A repeat continues where the node is.
            Err(error) if may_pass(&error) && Instant::now() < until => {
                tokio::time::sleep(PAUSE).await;
            }
            Err(error) => return Err(error.into()),
        }
    }
}

/// Whether the same call can succeed later.
fn may_pass(error: &Error) -> bool {
    use ErrorKind::{Deadline, OutcomeUnknown, Overloaded, Unavailable};
    matches!(error.kind(), Deadline | OutcomeUnknown | Overloaded | Unavailable)
}

fn show(output: Output, restored: &RestoredCluster) -> anyhow::Result<()> {
    #[derive(Serialize)]
    struct Restored<'a> {
        cluster_id: &'a str,
        history_id: &'a str,
        seal_epoch: u64,
        shares: u32,
        threshold: u32,
        index: u64,
        audit_size: u64,
    }
    let RestoredCluster { cluster_id, history_id, seal_epoch, .. } = restored;
    let &RestoredCluster { shares, threshold, index, audit_size, .. } = restored;
    if output.is_json() {
        let seal_epoch = *seal_epoch;
        return output.json(&Restored {
            cluster_id,
            history_id,
            seal_epoch,
            shares,
            threshold,
            index,
            audit_size,
        });
    }
    output.say(format!("cluster id:     {cluster_id}"))?;
    output.say(format!("history id:     {history_id}"))?;
    output.say(format!("log index:      {index}"))?;
    output.say(format!("audit records:  {audit_size}"))
}
