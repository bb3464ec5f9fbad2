//! Reads shares from files or the terminal, and shows their holders the ceremony parameters that
//! they agree to.

pub(crate) mod holder_file;
pub(crate) mod share_file;

use std::{
    fs::File,
    io::{self, BufRead as _, BufReader, IsTerminal as _, Write as _},
    path::{Path, PathBuf},
    sync::OnceLock,
};

use anyhow::{Context as _, bail, ensure};
use clap::Args;
use strongroom_client::{
    Node,
    proto::{GetTermsRequest, GetTermsResponse, Holder},
};
use strongroom_files::text;
use strongroom_operations::Reason;
use zeroize::Zeroizing;

use self::share_file::ShareFile;
use crate::{files, output::printable};

/// The maximum size of a share file, which allows for an age file with many recipients.
const SHARE_FILE_BYTES_MAX: usize = 64 << 10;

#[derive(Args)]
pub(crate) struct ShareInputArgs {
    /// File with one share, or a holder's file; - is standard input. May be repeated
    #[arg(long, value_name = "FILE")]
    pub(crate) share_file: Vec<PathBuf>,
    /// Identity file of age that decrypts an encrypted share. One for a hardware token, or with a
    /// passphrase, needs the program `age`. May be repeated
    #[arg(long, value_name = "FILE")]
    pub(crate) identity: Vec<PathBuf>,
    #[arg(skip)]
    cache: Box<ShareInputCache>,
}

/// What was read so far. A pipe can be read only once, and a hardware token should ask only once.
#[derive(Default)]
struct ShareInputCache {
    files: OnceLock<Vec<ShareFile>>,
    shares: OnceLock<Vec<Zeroizing<String>>>,
}

impl ShareInputArgs {
    /// Returns whether a person will type the share: no share file is given, and standard input is
    /// a terminal.
    fn is_typed_at_prompt(&self) -> bool {
        self.share_file.is_empty() && io::stdin().is_terminal()
    }

    /// Returns the given files, or else standard input. Returns none if the share is typed.
    pub(crate) fn files(&self) -> anyhow::Result<&[ShareFile]> {
        if self.is_typed_at_prompt() {
            return Ok(&[]);
        }
        if let Some(files) = self.cache.files.get() {
            return Ok(files);
        }
        let standard_input = [PathBuf::from("-")];
        let paths = if self.share_file.is_empty() { &standard_input[..] } else { &self.share_file };
        let files = paths.iter().map(|path| ShareFile::read(path)).collect::<Result<_, _>>()?;
        Ok(self.cache.files.get_or_init(|| files))
    }

    /// Reads the share of each of [`Self::files`], or else one from a prompt without echo.
    pub(crate) fn read(&self) -> anyhow::Result<Vec<Zeroizing<String>>> {
        if self.is_typed_at_prompt() {
            ensure!(self.identity.is_empty(), "--identity needs --share-file");
            let typed = Zeroizing::new(
                rpassword::prompt_password("Share (not shown): ")
                    .context("can't ask for a share")?,
            );
            return Ok(vec![text::normalise_words(
                &files::secret_text(typed.as_bytes()).context("no share was given")?,
            )]);
        }
        if let Some(shares) = self.cache.shares.get() {
            return Ok(shares.clone());
        }
        let identities = self.identity.iter().map(|path| files::read_secret(path));
        let identities = identities.collect::<Result<Vec<_>, _>>()?;
        let files = self.files()?;
        let shares = files.iter().map(|file| file.share(&identities)).collect::<Result<_, _>>()?;
        ensure!(
            identities.is_empty() || files.iter().any(ShareFile::is_encrypted),
            "--identity is given, but no share is encrypted"
        );
        Ok(self.cache.shares.get_or_init(|| shares).clone())
    }
}

#[derive(Args)]
pub(crate) struct ConsentArgs {
    /// Only show what your share would approve
    #[arg(long, conflicts_with_all = ["share_file", "identity", "yes"])]
    show: bool,
    /// On a terminal, don't ask for confirmation after showing what your share approves
    #[arg(long)]
    yes: bool,
    /// Ask for confirmation before the share is sent, and fail if there is no terminal
    #[arg(long, conflicts_with = "yes")]
    confirm: bool,
}

/// Fetches and prints the parameters of a ceremony, after checking that its id is their digest.
pub(crate) async fn show_ceremony_parameters(
    node: &Node,
    id: &str,
) -> anyhow::Result<GetTermsResponse> {
    let parameters = node.get_terms(GetTermsRequest { id: id.to_owned() }).await?;
    let digest = strongroom_crypto::ceremony_parameters_digest(&parameters.salt, &parameters.terms);
    ensure!(
        id.parse().ok() == Some(digest),
        "the id is not the digest of what this node shows: enter no share there"
    );
    eprintln!("A share for {digest} agrees to this:");
    parameters.terms.iter().for_each(|line| eprintln!("  {}", printable(line)));
    Ok(parameters)
}

/// Returns whether the error means that a node has no parameters for a rekey. It will then refuse
/// the share with a better reason.
fn lacks_ceremony_parameters(error: &anyhow::Error) -> bool {
    let error = error.downcast_ref::<strongroom_client::Error>();
    error.is_some_and(|error| error.reason() == Reason::HandoverNotFound.text())
}

impl ConsentArgs {
    /// Returns whether the command reads a share, which it does not with `--show`.
    pub(crate) fn reads_share(&self) -> bool {
        !self.show
    }

    /// Shows the parameters of the ceremony `id`, and returns the shares if their holder agrees.
    /// With `--show`, returns no shares.
    pub(crate) async fn shares_for_ceremony(
        &self,
        node: &Node,
        (id, is_rekey): (&str, bool),
        files: &ShareInputArgs,
    ) -> anyhow::Result<Vec<Zeroizing<String>>> {
        match show_ceremony_parameters(node, id).await {
            Err(error) if is_rekey && !self.show && lacks_ceremony_parameters(&error) => self
                .shares_for_statement(
                    &format!("The cluster gets new shares by the rekey {id}."),
                    files,
                ),
            parameters => self.read_and_confirm(&parameters?, files),
        }
    }

    /// Shows `statement` and returns the shares if their holder agrees, for a ceremony whose
    /// parameters all come from the arguments.
    pub(crate) fn shares_for_statement(
        &self,
        statement: &str,
        files: &ShareInputArgs,
    ) -> anyhow::Result<Vec<Zeroizing<String>>> {
        eprintln!("A share agrees to this:\n  {}", printable(statement));
        self.read_and_confirm(
            &GetTermsResponse { terms: vec![statement.to_owned()], ..<_>::default() },
            files,
        )
    }

    /// Reads a holder's shares, and asks on the terminal whether the holder agrees to the ceremony,
    /// if a person is there or `--confirm` is given.
    fn read_and_confirm(
        &self,
        parameters: &GetTermsResponse,
        files: &ShareInputArgs,
    ) -> anyhow::Result<Vec<Zeroizing<String>>> {
        if self.show {
            return Ok(Vec::new());
        }
        let shares = files.read()?;
        let is_person =
            files.is_typed_at_prompt() || (parameters.needs_consent && io::stderr().is_terminal());
        if self.confirm || (is_person && !self.yes) {
            let agrees = confirm_on_terminal(&parameters.terms, "Do you agree?").context(
                "the share was not sent, because there is no terminal to ask on. A script gives --yes in place of --confirm",
            )?;
            ensure!(agrees, "the share was not sent");
        }
        Ok(shares)
    }
}

/// Asks a yes-or-no question on the terminal itself, because standard input may carry a share and
/// standard error may be a file. In the latter case, the lines in `context_lines` are repeated on
/// the terminal first.
pub(crate) fn confirm_on_terminal(context_lines: &[String], question: &str) -> io::Result<bool> {
    let mut terminal = File::options().read(true).write(true).open("/dev/tty")?;
    if !io::stderr().is_terminal() {
        context_lines.iter().try_for_each(|line| writeln!(terminal, "{}", printable(line)))?;
    }
    write!(terminal, "{question} [y/N] ")?;
    let mut answer = String::new();
    BufReader::new(terminal).read_line(&mut answer)?;
    Ok(["y", "yes"].contains(&&*answer.trim().to_ascii_lowercase()))
}

/// Returns an age or SSH public key, given either the key itself or the path of a file that
/// contains it.
pub(crate) fn read_recipient(given: &str) -> anyhow::Result<String> {
    let given = text::normalise_word(given);
    let is_key = given
        .get(..4)
        .is_some_and(|it| ["age1", "age-", "ssh-"].contains(&&*it.to_ascii_lowercase()));
    if is_key && !Path::new(&*given).exists() {
        return Ok(given.to_string());
    }
    let path = Path::new(given.trim_start_matches('@'));
    let text = files::secret_text(&files::read_bounded(files::open(path)?, SHARE_FILE_BYTES_MAX)?);
    let text = text.with_context(|| format!("in {}", path.display()))?;
    let keys: Vec<_> = text
        .lines()
        .map(text::trim)
        .filter(|line| !line.is_empty() && !line.starts_with('#'))
        .collect();
    let [key] = keys[..] else { bail!("{} must have exactly one public key", path.display()) };
    Ok(key.to_owned())
}

/// Parses the values of `--holder`, and returns the share holders and the number of shares.
pub(crate) fn parse_holders(
    given: &[String],
    shares: Option<u32>,
) -> anyhow::Result<(Vec<Holder>, u32)> {
    let read = |(given, number): (&String, usize)| {
        let (name, key) = given
            .split_once('=')
            .with_context(|| format!("--holder number {number} must be NAME=KEY or NAME=FILE"))?;
        anyhow::Ok(Holder {
            name: name.to_owned(),
            recipient: read_recipient(key).with_context(|| format!("--holder number {number}"))?,
        })
    };
    let holders: Vec<_> = given.iter().zip(1..).map(read).collect::<Result<_, _>>()?;
    // Validate locally, so that nothing that may be a secret key is sent to the cluster.
    strongroom_share_encryption::parse_holders(
        holders.iter().map(|it| (&*it.name, &*it.recipient)),
    )
    .map_err(|(at, error)| anyhow::anyhow!("--holder number {}: {error}", at + 1))?;
    let count = u32::try_from(holders.len())?;
    let shares = shares.unwrap_or(count);
    ensure!(
        [0, shares].contains(&count),
        "--shares is {shares}, but there are {count} holders: each share needs one"
    );
    Ok((holders, shares))
}

/// Returns the given threshold if it is safe, or else the default for this number of shares.
pub(crate) fn choose_threshold(shares: u32, given: Option<u32>) -> anyhow::Result<u32> {
    strongroom_admin_workflows::shares::choose_threshold(shares, given).map_err(anyhow::Error::msg)
}

/// Returns the file name of each share: `share-NAME.age` for a holder, or else `share-NUMBER.txt`.
pub(crate) fn share_file_names(holders: &[Holder], shares: u32) -> Vec<String> {
    let name = |at: u32| match holders.get(at as usize) {
        Some(holder) => format!("share-{}.age", holder.name),
        None => format!("share-{}.txt", at + 1),
    };
    (0..shares).map(name).collect()
}

/// Fails if there are share holders, but a share is not encrypted.
pub(crate) fn require_encrypted<'a>(
    holders: &[Holder],
    mut shares: impl Iterator<Item = &'a str>,
) -> anyhow::Result<()> {
    let are_safe = holders.is_empty()
        || shares.all(|it| strongroom_share_encryption::is_encrypted(it.as_bytes()));
    ensure!(are_safe, "the node has returned the shares in the clear, and they were dropped");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_share_file_that_is_empty_or_missing_is_refused_by_name() {
        let folder = tempfile::tempdir().unwrap();
        let files = ShareInputArgs {
            cache: <_>::default(),
            share_file: vec![folder.path().join("share-1.txt")],
            identity: Vec::new(),
        };
        let text = || format!("{:#}", files.read().unwrap_err());
        assert!(text().contains("share-1.txt"));
        std::fs::write(&files.share_file[0], "\n").unwrap();
        assert!(text().contains("share-1.txt"));
    }
}
