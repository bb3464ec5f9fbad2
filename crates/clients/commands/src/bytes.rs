//! Binary input and output of commands: plaintext and ciphertext, in files and pipes.

use std::{
    io::{self, Read as _},
    path::{Path, PathBuf},
};

use anyhow::{Context as _, bail};
use clap::Args;
use data_encoding::{BASE64, HEXLOWER};
use strongroom_base::text::is_unsafe_to_show;
use strongroom_files::{digits, is_standard_output, text};
use zeroize::Zeroizing;

use crate::{
    files::{self, FilePrivacy, OutputTarget},
    mistakes::{self, LikelyMistake},
    output::{self, Output},
    stdio,
};

/// Where bytes come from.
#[derive(Args, Debug)]
pub(crate) struct InputArgs {
    /// File to read; - is standard input
    #[arg(long = "in", value_name = "FILE", default_value = "-")]
    input: PathBuf,
}

impl InputArgs {
    /// Returns the file to read, or `None` for standard input.
    pub(crate) fn file(&self) -> Option<&Path> {
        (!is_standard_stream(&self.input)).then_some(&self.input)
    }

    /// Reads the input, which must not be empty or longer than `bytes_max` bytes. `what` names the
    /// input in messages.
    pub(crate) fn read(&self, what: &str, bytes_max: usize) -> anyhow::Result<Zeroizing<Vec<u8>>> {
        read_from(&self.input, what, bytes_max)
    }

    /// Reads the input, and adds `mistake` to the error if the input is longer than `bytes_max`
    /// bytes.
    pub(crate) fn read_with_size_hint(
        &self,
        what: &str,
        bytes_max: usize,
        mistake: LikelyMistake,
    ) -> anyhow::Result<Zeroizing<Vec<u8>>> {
        read_input_explaining_size(&self.input, what, bytes_max, &|_| Some(mistake))
    }

    /// Reads a ciphertext like [`Self::read_blob`]. If the input is too long to be decrypted, the
    /// error explains what it seems to be instead.
    pub(crate) fn read_encrypted(&self, bytes_max: usize) -> anyhow::Result<Vec<u8>> {
        read_blob_explaining_size(
            &self.input,
            "ciphertext",
            bytes_max,
            &mistakes::instead_of_ciphertext,
        )
    }

    /// Reads a ciphertext of at most `bytes_max` bytes, raw, in base64 or in hexadecimal.
    pub(crate) fn read_blob(&self, bytes_max: usize) -> anyhow::Result<Vec<u8>> {
        read_blob_from(&self.input, "ciphertext", bytes_max)
    }
}

/// Reads a file, or standard input if the path is `-`. Fails if the input is empty or longer than
/// `bytes_max` bytes.
pub(crate) fn read_from(
    path: &Path,
    what: &str,
    bytes_max: usize,
) -> anyhow::Result<Zeroizing<Vec<u8>>> {
    read_input_explaining_size(path, what, bytes_max, &|_| None)
}

/// A function that guesses the user's mistake from the first bytes of an input that is too long.
type OversizeExplainer<'a> = &'a dyn Fn(&[u8]) -> Option<LikelyMistake>;

/// Creates the error for a command's input that is too long, with the user's likely mistake if one
/// is known.
fn input_too_long_error(problem: String, mistake: Option<LikelyMistake>) -> anyhow::Error {
    let error = anyhow::anyhow!(problem);
    match mistake {
        Some(mistake) => error.context(mistake),
        None => error,
    }
}

/// Reads a command's input from a file or standard input. Fails if it is empty or too long, and
/// then lets `explain` guess the mistake.
fn read_input_explaining_size(
    path: &Path,
    what: &str,
    bytes_max: usize,
    explain: OversizeExplainer<'_>,
) -> anyhow::Result<Zeroizing<Vec<u8>>> {
    let (source, name): (Box<dyn io::Read>, _) = if is_standard_stream(path) {
        if stdio::is_stdin_terminal() {
            eprintln!("Type or paste the {what}, then press Ctrl-D on a line of its own.");
        }
        (stdio::stdin(), "standard input".to_owned())
    } else {
        (Box::new(files::open(path)?), path.display().to_string())
    };
    let problem = || format!("can't read the {what} from {name}");
    let bytes = files::read_bounded(source.take(bytes_max as u64 + 1), bytes_max + 1)
        .with_context(problem)?;
    if bytes.len() > bytes_max {
        return Err(input_too_long_error(
            format!("{}: more than {bytes_max} bytes", problem()),
            explain(&bytes),
        ));
    }
    if bytes.is_empty() {
        let location = if is_standard_stream(path) {
            String::new()
        } else {
            format!(" in {}", path.display())
        };
        bail!("the {what}{location} is empty");
    }
    Ok(bytes)
}

/// Reads like [`read_from`], and decodes the data if it is base64 or hexadecimal.
pub(crate) fn read_blob_from(path: &Path, what: &str, bytes_max: usize) -> anyhow::Result<Vec<u8>> {
    read_blob_explaining_size(path, what, bytes_max, &|_| None)
}

/// Reads a command's binary input, and decodes it if it is base64 or hexadecimal. If it is too
/// long, `explain` guesses the mistake.
fn read_blob_explaining_size(
    path: &Path,
    what: &str,
    bytes_max: usize,
    explain: OversizeExplainer<'_>,
) -> anyhow::Result<Vec<u8>> {
    // Hexadecimal takes two bytes for each byte, or four in UTF-16, and may contain line breaks.
    let bytes = read_input_explaining_size(path, what, bytes_max * 5, explain)?;
    let blob = match decode_blob(&bytes) {
        Some(blob) => blob,
        None => {
            if text::decode(&bytes).is_ok_and(|text| is_plain_text(text.as_bytes())) {
                eprintln!(
                    "warning: the {what} is text, but neither base64 nor hexadecimal. It is used \
                     unchanged"
                );
            }
            bytes.to_vec()
        }
    };
    if blob.len() > bytes_max {
        return Err(input_too_long_error(
            format!("the {what} has more than {bytes_max} bytes"),
            explain(&bytes),
        ));
    }
    Ok(blob)
}

/// The minimum length of a text that is decoded as hexadecimal: the number of digits of the
/// shortest MAC.
const HEX_DIGITS_MIN: usize = 56;

/// Decodes base64 or hexadecimal text, or returns `None` if the data is neither.
///
/// Raw data is never mistaken for such text. The second byte of a raw ciphertext blob is its suite,
/// a control character, which no text contains. Ciphertexts of key pairs, wrapped material, import
/// tokens, signatures and MACs are long and random, or DER. For the same reason, their base64 form
/// always has characters that are not hexadecimal digits.
fn decode_blob(bytes: &[u8]) -> Option<Vec<u8>> {
    let text = text::decode(bytes).ok()?;
    let hexadecimal = digits::hexadecimal(&text).filter(|blob| blob.len() * 2 >= HEX_DIGITS_MIN);
    let mut blob = hexadecimal.or_else(|| digits::base64(&text))?;
    Some(std::mem::take(&mut *blob))
}

/// How bytes are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum OutputEncoding {
    /// Raw, except that a terminal gets ciphertext and random bytes in base64
    Auto,
    /// Unchanged
    Raw,
    /// Base64, with a trailing newline
    Base64,
    /// Hexadecimal, with a trailing newline
    Hex,
}

/// Where bytes go.
#[derive(Args, Debug)]
pub(crate) struct OutputArgs {
    /// File to write; - is standard output
    #[arg(long = "out", value_name = "FILE", default_value = "-")]
    out: PathBuf,
    /// Encoding of the output
    #[arg(long, value_name = "ENCODING", default_value = "auto")]
    encoding: OutputEncoding,
    /// Replace an existing file, or write binary data to a terminal
    #[arg(long)]
    force: bool,
}

/// The opened destination of a command's binary result: the file or standard output that
/// [`OutputArgs`] names.
pub(crate) struct BinaryOutput {
    /// The opened file or standard output that `--out` names.
    target: OutputTarget,
    /// The `--encoding` in which the result is written: raw, base64 or hexadecimal.
    encoding: OutputEncoding,
    /// Whether `--force` was given, which allows writing binary plaintext to a terminal.
    force: bool,
}

impl OutputArgs {
    /// Opens the output for data that is not secret, such as ciphertext and signatures. Call this
    /// before the request, so that an unwritable output fails early.
    pub(crate) fn open_public(&self) -> anyhow::Result<BinaryOutput> {
        self.open(FilePrivacy::Usual)
    }

    /// Opens the output for secret data, such as plaintext, random bytes and MACs. Only the owner
    /// can read the file.
    pub(crate) fn open_secret(&self) -> anyhow::Result<BinaryOutput> {
        self.open(FilePrivacy::Owner)
    }

    /// Opens the file or standard output that `--out` names. An existing file is replaced only with
    /// `--force`.
    fn open(&self, privacy: FilePrivacy) -> anyhow::Result<BinaryOutput> {
        let target = files::open_target(&self.out, privacy, self.force.into())?;
        Ok(BinaryOutput { target, encoding: self.encoding, force: self.force })
    }
}

impl BinaryOutput {
    /// Returns whether to print a JSON document instead of the bytes: JSON was requested, and the
    /// output is standard output.
    pub(crate) fn is_json(&self, output: Output) -> bool {
        output.is_json() && self.is_stdout()
    }

    fn is_stdout(&self) -> bool {
        is_standard_output(self.target.path())
    }

    /// Writes data that is never text: ciphertext, signatures, random bytes, MACs. By default, a
    /// terminal gets it as base64.
    pub(crate) fn write_binary(self, bytes: &[u8]) -> anyhow::Result<()> {
        let encoding = match self.encoding {
            OutputEncoding::Auto if self.target.is_terminal() => OutputEncoding::Base64,
            encoding => encoding,
        };
        self.write(&encode_output(bytes, encoding))
    }

    /// Writes plaintext. Binary plaintext is written to a terminal only with `--force` or an
    /// encoding.
    pub(crate) fn write_plaintext(self, bytes: &[u8]) -> anyhow::Result<()> {
        let raw = matches!(self.encoding, OutputEncoding::Auto | OutputEncoding::Raw);
        let raw_to_terminal = raw && self.target.is_terminal();
        if raw_to_terminal && !self.force && !is_plain_text(bytes) {
            bail!(
                "the plaintext is binary or has control characters, which a terminal can't show: use \
                 --out FILE, --encoding base64, or --force"
            );
        }
        let mut shown = encode_output(bytes, self.encoding);
        if raw_to_terminal && !bytes.ends_with(b"\n") {
            // The shell's prompt must start on a line of its own.
            shown = Zeroizing::new([shown.as_slice(), b"\n"].concat());
        }
        self.write(&shown)
    }

    /// Writes already encoded bytes to the command's output file or standard output.
    fn write(self, bytes: &[u8]) -> anyhow::Result<()> {
        if self.is_stdout() { output::write_all(bytes) } else { Ok(self.target.write(bytes)?) }
    }
}

/// Encodes a command's binary result as a line of base64 or hexadecimal, or copies it unchanged.
fn encode_output(bytes: &[u8], encoding: OutputEncoding) -> Zeroizing<Vec<u8>> {
    let text = match encoding {
        OutputEncoding::Auto | OutputEncoding::Raw => return Zeroizing::new(bytes.to_vec()),
        OutputEncoding::Base64 => Zeroizing::new(BASE64.encode(bytes)),
        OutputEncoding::Hex => Zeroizing::new(HEXLOWER.encode(bytes)),
    };
    let mut line = Zeroizing::new(Vec::with_capacity(text.len() + 1));
    line.extend_from_slice(text.as_bytes());
    line.push(b'\n');
    line
}

/// Returns `true` for the path `-`, which stands for standard input or output.
fn is_standard_stream(path: &Path) -> bool {
    path == Path::new("-")
}

/// Returns whether the bytes are UTF-8 that is safe to show on a terminal. It may have newlines
/// and tabs.
pub(crate) fn is_plain_text(bytes: &[u8]) -> bool {
    std::str::from_utf8(bytes)
        .is_ok_and(|text| !text.chars().any(|c| is_unsafe_to_show(c) && !"\n\t".contains(c)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_raw_blob_is_taken_as_it_is() {
        let blob = [1, 1, 0, 255, 10, 32];
        assert_eq!(decode_blob(&blob), None);
        // Even if everything except the suite byte is base64.
        assert_eq!(decode_blob(b"q\x01QUJDRA=="), None);
    }

    #[test]
    fn a_blob_in_base64_is_decoded_whatever_its_line_ends() {
        let utf16 = "\u{feff}AQL/\r\n".encode_utf16().flat_map(u16::to_le_bytes);
        let utf16: Vec<_> = utf16.collect();
        for text in [&b"AQL/\n"[..], b"AQ\r\nL/", b"AQL_", b"\xef\xbb\xbfAQL/", &utf16] {
            assert_eq!(decode_blob(text), Some(vec![1, 2, 255]), "{text:?}");
        }
        assert_eq!(decode_blob(b"AQI"), Some(vec![1, 2]));
    }

    #[test]
    fn what_is_written_in_any_encoding_is_read_again() {
        // MACs and a signature, and the beginning of a blob.
        for len in [28, 32, 48, 64, 512] {
            let random: Vec<u8> = (0..len).map(|at: u32| (at * 151 + 77) as u8).collect();
            let blob = [&[1, 1, 0][..], &random].concat();
            for bytes in [random, blob] {
                assert_eq!(decode_blob(&bytes), None);
                for encoding in [OutputEncoding::Base64, OutputEncoding::Hex] {
                    let blob = decode_blob(&encode_output(&bytes, encoding));
                    assert_eq!(blob.as_ref(), Some(&bytes), "{encoding:?}");
                }
                let upper = data_encoding::HEXUPPER.encode(&bytes);
                assert_eq!(decode_blob(upper.as_bytes()), Some(bytes));
            }
        }
    }

    #[test]
    fn control_characters_are_no_plain_text() {
        assert!(!is_plain_text(b"\x1b[2J"));
        assert!(!is_plain_text(&[0xff]));
        assert!(!is_plain_text(b"a\rb"));
        assert!(is_plain_text("grüß\tdich\n".as_bytes()));
    }

    #[test]
    fn encodings_end_their_line() {
        assert_eq!(encode_output(&[255], OutputEncoding::Hex).as_slice(), b"ff\n");
        assert_eq!(encode_output(&[255], OutputEncoding::Base64).as_slice(), b"/w==\n");
        assert_eq!(encode_output(&[255], OutputEncoding::Raw).as_slice(), [255]);
    }
}
