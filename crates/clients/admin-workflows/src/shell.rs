//! Builds and quotes the shell commands that reports advise people to run.

use std::fmt::{self, Write as _};

use strongroom_base::text::is_unsafe_to_show;

/// A `strongroom` shell command that is always a single line.
///
/// An intruder may have chosen its words, and quotes don't protect a line that is printed as a
/// comment. So it never contains a line break or another control character.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ShellCommand {
    /// The subcommand and the options, unquoted.
    words: Vec<String>,
    /// The positional arguments, unquoted.
    arguments: Vec<String>,
    /// The text for the command's standard input.
    input: Option<String>,
    /// The subcommand and the options, quoted for the shell.
    quoted_words: String,
}

impl ShellCommand {
    /// Creates the command line `strongroom <words> <arguments>`.
    pub(crate) fn new(words: &str, arguments: &[&str]) -> Self {
        Self {
            words: words.split(' ').map(str::to_owned).collect(),
            arguments: arguments.iter().map(ToString::to_string).collect(),
            input: None,
            quoted_words: words.to_owned(),
        }
    }

    /// Adds the flag `--<name>`, which takes no value.
    pub(crate) fn switch(mut self, name: &str) -> Self {
        self.words.push(format!("--{name}"));
        Self {
            quoted_words: format!("{} --{}", self.quoted_words, quote_on_one_line(name)),
            ..self
        }
    }

    /// Adds the option `--<name>=<value>`.
    pub(crate) fn option(mut self, name: &str, value: &str) -> Self {
        self.words.push(format!("--{name}={value}"));
        let [name, value] = [name, value].map(quote_on_one_line);
        Self { quoted_words: format!("{} --{name}={value}", self.quoted_words), ..self }
    }

    /// Pipes `text` to the command's standard input.
    pub(crate) fn input(self, text: &str) -> Self {
        Self { input: Some(text.to_owned()), ..self }
    }

    /// Returns the program's arguments, for running the command without a shell.
    pub fn program_arguments(&self) -> impl Iterator<Item = &str> {
        let separator = self.needs_double_dash().then_some("--");
        self.words
            .iter()
            .map(String::as_str)
            .chain(separator)
            .chain(self.arguments.iter().map(String::as_str))
    }

    /// Returns the text for the command's standard input.
    #[must_use]
    pub fn standard_input(&self) -> &str {
        self.input.as_deref().unwrap_or("")
    }

    /// Whether an argument begins with `-`, so that `--` must separate the arguments from the options.
    fn needs_double_dash(&self) -> bool {
        self.arguments.iter().any(|argument| argument.starts_with('-') && argument != "-")
    }
}

impl fmt::Display for ShellCommand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.input.iter().try_for_each(|text| write!(f, "{} | ", printf(text)))?;
        write!(
            f,
            "strongroom {}{}",
            self.quoted_words,
            if self.needs_double_dash() { " --" } else { "" }
        )?;
        self.arguments.iter().try_for_each(|argument| write!(f, " {}", quote_on_one_line(argument)))
    }
}

/// Quotes a word for a POSIX shell. A word with control characters becomes a `printf` substitution,
/// so that it stays on one line.
fn quote_on_one_line(word: &str) -> String {
    if word.contains(is_unsafe_to_show) {
        format!("\"$({})\"", printf(word))
    } else {
        shell_quote(word)
    }
}

/// Returns a POSIX `printf` command that writes exactly this text.
fn printf(text: &str) -> String {
    let mut escaped = String::new();
    for letter in text.chars() {
        match letter {
            '\\' => escaped += r"\\",
            '\n' => escaped += r"\n",
            _ if is_unsafe_to_show(letter) => {
                for byte in letter.to_string().bytes() {
                    write!(escaped, r"\0{byte:03o}").expect("a string takes any text");
                }
            }
            _ => escaped.push(letter),
        }
    }
    format!("printf %b {}", shell_quote(&escaped))
}

/// Quotes a word for a POSIX shell, if it needs quoting.
#[must_use]
pub fn shell_quote(word: &str) -> String {
    let is_plain =
        word.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_./:@+,".contains(&byte));
    if is_plain && !word.is_empty() {
        word.to_owned()
    } else {
        format!("'{}'", word.replace('\'', r"'\''"))
    }
}
