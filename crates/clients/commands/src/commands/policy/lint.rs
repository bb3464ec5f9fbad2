//! `strongroom policy lint`: finds likely mistakes in a policy file, or in all documents of a
//! cluster.

mod cluster;

use std::path::{Path, PathBuf};

use anyhow::Context as _;
use clap::{Args, ValueEnum};
use serde::Serialize;
use strongroom_admin_workflows::unmatched::{self, SEARCH_TIME};
use strongroom_policy::{ArnScope, PolicyDocument, PolicyKind, check_values, lint_at};

use super::read_document;
use crate::{
    commands::EXIT_SUCCESS,
    connect::{CommandSession, with_session},
    environment::Environment,
    global_args::GlobalArgs,
    output::{Output, printable},
};

#[derive(Args)]
#[command(after_help = "\
You can check a file without a cluster. If a cluster is configured, the file is also compared
with its keys, users and roles.")]
pub(crate) struct LintArgs {
    /// File with the JSON document; - is standard input. Omit it to check all of the cluster's
    /// policies
    pub(crate) file: Option<PathBuf>,
    /// Kind of policy in the file
    #[arg(long, value_name = "KIND", default_value = "identity", requires = "file")]
    kind: PolicyKindArg,
    /// Exit with 1 if there is any finding other than a note; for continuous integration
    #[arg(long)]
    strict: bool,
    /// Exit with 1 for notes, too: values that match nothing or were not checked, and names outside their team
    #[arg(long)]
    pedantic: bool,
}

#[derive(Clone, Copy, ValueEnum)]
enum PolicyKindArg {
    /// A policy for users and groups
    Identity,
    /// The policy of a key
    Key,
    /// The trust policy of a role
    Trust,
    /// The policy of a bucket
    Bucket,
}

/// The findings of `policy lint`.
#[derive(Serialize)]
struct PolicyLintFindings {
    /// Likely mistakes in policy documents, which make `policy lint --strict` fail.
    advice: Vec<String>,
    /// Findings that may be intended, which make only `policy lint --pedantic` fail.
    notes: Vec<String>,
}

/// Lints a policy file. Also compares it with a cluster, but only if one is configured and
/// responds.
pub(crate) fn lint_file(
    path: &Path,
    args: &LintArgs,
    output: Output,
    global: &GlobalArgs,
    environment: &Environment,
) -> anyhow::Result<u8> {
    let (kind, name) = match args.kind {
        PolicyKindArg::Identity => (
            PolicyKind::Managed,
            "identity-based policy (for others, use --kind key or --kind trust)",
        ),
        PolicyKindArg::Key => (PolicyKind::Key, "key policy"),
        PolicyKindArg::Trust => (PolicyKind::Trust, "trust policy"),
        PolicyKindArg::Bucket => (PolicyKind::Bucket, "bucket policy"),
    };
    let document = PolicyDocument::parse(kind, read_document(path)?.as_bytes());
    let document = document.with_context(|| format!("{} is no {name}", path.display()))?;
    let lint = |scope: ArnScope<'_>| -> Vec<String> {
        lint_at(&document, scope.into()).iter().map(ToString::to_string).collect()
    };
    let mut advice = lint(ArnScope::UNKNOWN);

    let offline = check_values(&document, ArnScope::UNKNOWN);
    let mut notes = offline.impossible;
    let compared = with_session(global, environment, async |session| {
        let caller = session.client.who_am_i(<_>::default());
        let caller = tokio::time::timeout(SEARCH_TIME, caller).await??;
        advice = lint(unmatched::arn_scope(&caller));
        notes = unmatched::check_document(&session, document.clone()).await;
        if document.providers().next().is_some() {
            for provider in
                crate::commands::identity_provider::fetch_identity_providers(&session).await?
            {
                for name in document.ineffective_provider_names(&provider.url) {
                    let is_refused = name.is_gap || name.is_denied_principal;
                    if is_refused { &mut advice } else { &mut notes }.push(name.to_string());
                }
            }
        }
        Ok(EXIT_SUCCESS)
    });
    if let Err(error) = compared
        && !offline.probes.is_empty()
    {
        let text = "what the document names was not compared with a cluster";
        if args.pedantic {
            notes.push(format!("{text}: {error:#}"));
        } else if !output.is_json() {
            eprintln!("note: {text}");
        }
    }
    print_lint_findings(output, args, &PolicyLintFindings { advice, notes })
}

/// Runs `strongroom policy lint` without a file: checks all policy documents of the cluster, and
/// prints the findings.
pub(super) async fn lint_cluster(args: &LintArgs, session: &CommandSession) -> anyhow::Result<u8> {
    print_lint_findings(session.output, args, &cluster::lint_cluster_policies(session).await?)
}

/// Prints the findings of `policy lint`, and returns the exit code that `--strict` and `--pedantic`
/// call for.
fn print_lint_findings(
    output: Output,
    args: &LintArgs,
    findings: &PolicyLintFindings,
) -> anyhow::Result<u8> {
    let PolicyLintFindings { advice, notes } = findings;
    let is_clean = advice.is_empty() && notes.is_empty();
    let fails = (args.strict && !advice.is_empty()) || (args.pedantic && !is_clean);
    let code = if fails { crate::failure::EXIT_FAILURE } else { EXIT_SUCCESS };
    if output.is_json() {
        return output.json(findings).map(|()| code);
    }
    if is_clean {
        output.print_text("nothing found")?;
    }
    advice.iter().try_for_each(|advice| output.print_text(printable(advice)))?;
    notes.iter().try_for_each(|note| output.print_text(format!("note: {}", printable(note))))?;
    Ok(code)
}
