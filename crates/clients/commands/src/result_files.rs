//! Delivery of a result that has several parts and can't be requested again. Each part is written
//! to a file or printed.
//!
//! Every step of writing each file is tested before the cluster is called. Afterwards, either all
//! files are written or none. Otherwise a plaintext key could be kept without its ciphertext, and
//! whatever is encrypted under it would be lost.

use std::path::PathBuf;

use anyhow::bail;

use crate::{
    files::{self, FilePrivacy, OutputTarget, OverwritePolicy},
    output::Output,
};

/// The tested output file for each of the `N` parts of a result. A part with `None` is printed
/// instead.
pub(crate) struct ResultFiles<const N: usize>([Option<OutputTarget>; N]);

impl<const N: usize> ResultFiles<N> {
    /// Opens the files and verifies that they can be written. If the other parts are useless
    /// without one part, that part must come first.
    pub(crate) fn open_and_test(
        output_paths: [(&Option<PathBuf>, FilePrivacy); N],
        existing: OverwritePolicy,
    ) -> anyhow::Result<Self> {
        let mut targets = [const { None::<OutputTarget> }; N];
        for (at, (path, privacy)) in output_paths.into_iter().enumerate() {
            let Some(path) = path else { continue };
            let target = files::open_target(path, privacy, existing)?;
            if targets.iter().flatten().any(|other| other.is_same_file(&target)) {
                bail!("{} is given for two different results", path.display());
            }
            target.check_writable()?;
            targets[at] = Some(target);
        }
        Ok(Self(targets))
    }

    /// Writes the parts that have files, and calls `show` with a flag for each part that must be
    /// printed instead.
    ///
    /// If the files can't be written after all, prints the whole result if standard output is a
    /// terminal. `what` names the result in errors.
    pub(crate) fn deliver(
        self,
        parts: [&[u8]; N],
        output: Output,
        what: &str,
        show: impl Fn([bool; N]) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let shown = self.0.each_ref().map(Option::is_none);
        let first_is_shown = shown.first() == Some(&true);
        if first_is_shown {
            show(shown)?;
        }
        let parts = self.0.into_iter().zip(parts);
        let parts = parts.filter_map(|(target, bytes)| Some((target?, bytes))).collect();
        let Err(error) = strongroom_files::write_together(parts) else {
            return if first_is_shown { Ok(()) } else { show(shown) };
        };
        let error = anyhow::Error::from(error);
        if output.is_terminal() {
            show([true; N])?;
            let problem = format!("the {what} was not written to a file, but is shown above");
            return Err(error.context(problem));
        }
        Err(error.context(format!(
            "the {what} was not written to a file (nothing uses it yet: repeat the command)"
        )))
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn one_file_takes_one_part() {
        let folder = tempfile::tempdir().unwrap();
        let path = Some(folder.path().join("key"));
        let outs = [(&path, FilePrivacy::Owner), (&path, FilePrivacy::Usual)];
        let error =
            ResultFiles::open_and_test(outs, OverwritePolicy::Replace).err().unwrap().to_string();
        assert!(error.ends_with("two different results"), "{error}");
        assert!(fs::read_dir(&folder).unwrap().next().is_none());
    }
}
