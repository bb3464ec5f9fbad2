//! `strongroom policy`.

mod simulate;

use std::{
    fs::File,
    io,
    path::{Path, PathBuf},
};

use anyhow::Context as _;
use clap::{Args, Subcommand, ValueEnum};
use serde::Serialize;
use strongroom_client::proto::{
    self, AttachPolicyRequest, DeletePolicyRequest, DetachPolicyRequest, GetPolicyRequest,
    ListPoliciesRequest, PutPolicyRequest, SetPermissionsBoundaryRequest, attach_policy_request,
    detach_policy_request,
};
use strongroom_files::text;
use strongroom_policy::{Document, Kind};

use crate::{
    commands::DONE,
    connect::Session,
    files,
    output::{Output, Tone},
    progress::waiting,
    times::time_text,
};

/// Largest file that is read as a policy.
const DOCUMENT_BYTES_MAX: usize = strongroom_policy::limits::TEXT_BYTES_MAX;

#[derive(Subcommand)]
pub(crate) enum PolicyCommand {
    /// Create a policy, or replace its document; this applies at once to all who have it
    #[command(after_help = "\
Examples:
  strongroom policy put orders orders.json
  strongroom policy attach orders --user shop
  strongroom token create --principal shop --role policy")]
    Put {
        /// Name of the policy
        name: String,
        /// File with the JSON document; - is standard input
        file: PathBuf,
    },
    /// Show the document of a policy
    Get {
        /// Name of the policy
        name: String,
    },
    /// List policies
    List,
    /// Delete a policy that nobody has
    Delete {
        /// Name of the policy
        name: String,
    },
    /// Give a policy to a user, group or role
    Attach(HolderArgs),
    /// Take a policy from a user, group or role
    Detach(HolderArgs),
    /// Limit what all other policies can allow a user
    Boundary {
        /// Name or id of the user
        user: String,
        /// Name of the policy that is the limit; without it, the limit is removed
        name: Option<String>,
    },
    /// Say whether a user may do something, and which statements decide
    Simulate(simulate::SimulateArgs),
    /// Check a document without a cluster: mistyped actions, statements without effect …
    Lint(LintArgs),
}

#[derive(Args)]
pub(crate) struct HolderArgs {
    /// Name of the policy
    name: String,
    #[command(flatten)]
    holder: Holder,
}

#[derive(Args)]
#[group(required = true, multiple = false)]
struct Holder {
    /// Name or id of a user
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// Name, id or ARN of a role that callers assume
    #[arg(long, value_name = "NAME")]
    role: Option<String>,
    /// Name of a group
    #[arg(long, value_name = "NAME")]
    group: Option<String>,
}

impl Holder {
    /// The user or role, as the API names it.
    fn principal(&self) -> Option<String> {
        self.user.clone().or_else(|| self.role.as_deref().map(role_name))
    }
}

/// A role, as the API names it among users.
fn role_name(role: &str) -> String {
    if role.contains(['/', ':']) { role.to_owned() } else { format!("role/{role}") }
}

#[derive(Args)]
pub(crate) struct LintArgs {
    /// File with the JSON document; - is standard input
    file: PathBuf,
    /// What the document is for
    #[arg(long, value_name = "KIND", default_value = "identity")]
    kind: KindArg,
}

#[derive(Clone, Copy, ValueEnum)]
enum KindArg {
    /// For users and groups
    Identity,
    /// The policy of a key
    Key,
    /// The trust policy of a role
    Trust,
    /// The policy of a bucket
    Bucket,
}

pub(crate) async fn run(command: PolicyCommand, session: Session) -> anyhow::Result<u8> {
    let Session { client, output, .. } = &session;
    let output = *output;
    let text = match command {
        PolicyCommand::Put { name, file } => {
            let request = PutPolicyRequest { policy_name: name.clone(), document: read(&file)? };
            let answer = waiting(output, "setting the policy", client.put_policy(request)).await?;
            advise(&answer.advice);
            format!("{name} is set")
        }
        PolicyCommand::Get { name } => {
            let request = GetPolicyRequest { policy_name: name };
            let answer = waiting(output, "asking", client.get_policy(request)).await?;
            let policy = answer.policy.context("the server sent no policy")?;
            if output.is_json() {
                output.json(&View::from(&policy))?;
            } else {
                output.say(policy.document.trim_end())?;
            }
            return Ok(DONE);
        }
        PolicyCommand::List => {
            list(&session).await?;
            return Ok(DONE);
        }
        PolicyCommand::Delete { name } => {
            let request = DeletePolicyRequest { policy_name: name.clone() };
            waiting(output, "deleting the policy", client.delete_policy(request)).await?;
            format!("{name} is deleted")
        }
        PolicyCommand::Attach(args) => {
            use attach_policy_request::Holder as To;
            let (to, holder) = match (args.holder.principal(), args.holder.group) {
                (Some(user), _) => (user.clone(), To::Principal(user)),
                (None, group) => {
                    (group.clone().unwrap_or_default(), To::GroupName(group.unwrap_or_default()))
                }
            };
            let policy_name = args.name.clone();
            let request = AttachPolicyRequest { policy_name, holder: Some(holder) };
            waiting(output, "attaching the policy", client.attach_policy(request)).await?;
            format!("{to} has the policy {}", args.name)
        }
        PolicyCommand::Detach(args) => {
            use detach_policy_request::Holder as From;
            let (from, holder) = match (args.holder.principal(), args.holder.group) {
                (Some(user), _) => (user.clone(), From::Principal(user)),
                (None, group) => {
                    (group.clone().unwrap_or_default(), From::GroupName(group.unwrap_or_default()))
                }
            };
            let policy_name = args.name.clone();
            let request = DetachPolicyRequest { policy_name, holder: Some(holder) };
            waiting(output, "detaching the policy", client.detach_policy(request)).await?;
            format!("{from} no longer has the policy {}", args.name)
        }
        PolicyCommand::Boundary { user, name } => {
            let policy_name = name.clone().unwrap_or_default();
            let request = SetPermissionsBoundaryRequest { principal: user.clone(), policy_name };
            let call = client.set_permissions_boundary(request);
            waiting(output, "setting the limit", call).await?;
            match name {
                Some(name) => format!("{name} limits what {user} may do"),
                None => format!("{user} has no permissions boundary"),
            }
        }
        PolicyCommand::Simulate(args) => {
            simulate::run(args, &session).await?;
            return Ok(DONE);
        }
        PolicyCommand::Lint(args) => return lint(&args, output),
    };
    finished(output, text)?;
    Ok(DONE)
}

/// For a call that returns nothing: prints a sentence for people, an empty document for programs.
pub(crate) fn finished(output: Output, text: String) -> anyhow::Result<()> {
    #[derive(Serialize)]
    struct Nothing {}
    if output.is_json() { output.json(&Nothing {}) } else { output.say(text) }
}

/// Shows what is probably wrong with a document that was accepted.
pub(crate) fn advise(advice: &[String]) {
    for advice in advice {
        eprintln!("note: {advice}");
    }
}

/// Reads a document in any usual encoding.
pub(crate) fn read(path: &Path) -> anyhow::Result<String> {
    let bytes = if path == Path::new("-") {
        files::read_bounded(io::stdin().lock(), DOCUMENT_BYTES_MAX)
    } else {
        File::open(path)
            .map_err(Into::into)
            .and_then(|file| files::read_bounded(file, DOCUMENT_BYTES_MAX))
    };
    let bytes = bytes.with_context(|| format!("can't read {}", path.display()))?;
    let text = text::decode(&bytes).with_context(|| format!("in {}", path.display()))?;
    Ok(text.as_str().to_owned())
}

/// `policy lint`: calls no cluster.
pub(crate) fn lint(args: &LintArgs, output: Output) -> anyhow::Result<u8> {
    #[derive(Serialize)]
    struct Linted {
        advice: Vec<String>,
    }
    let kind = match args.kind {
        KindArg::Identity => Kind::Managed,
        KindArg::Key => Kind::Key,
        KindArg::Trust => Kind::Trust,
        KindArg::Bucket => Kind::Bucket,
    };
    let document = Document::parse(kind, read(&args.file)?.as_bytes()).with_context(|| {
        let file = args.file.display();
        match args.kind {
            KindArg::Identity => format!(
                "{file} is no identity-based policy (for others, use --kind key or --kind trust)"
            ),
            KindArg::Key => format!("{file} is no key policy"),
            KindArg::Trust => format!("{file} is no trust policy"),
            KindArg::Bucket => format!("{file} is no bucket policy"),
        }
    })?;
    let advice: Vec<_> =
        strongroom_policy::lint(&document).iter().map(ToString::to_string).collect();
    if output.is_json() {
        output.json(&Linted { advice })?;
        return Ok(DONE);
    }
    if advice.is_empty() {
        output.say("nothing found")?;
    }
    advice.iter().try_for_each(|advice| output.say(advice))?;
    Ok(DONE)
}

#[derive(Serialize)]
struct View<'a> {
    policy_name: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    document: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    description: &'a str,
    created_ms: u64,
    updated_ms: u64,
    attachments: u64,
}

impl<'a> From<&'a proto::Policy> for View<'a> {
    fn from(policy: &'a proto::Policy) -> Self {
        Self {
            policy_name: &policy.policy_name,
            document: &policy.document,
            description: &policy.description,
            created_ms: policy.created_ms,
            updated_ms: policy.updated_ms,
            attachments: policy.attachments,
        }
    }
}

async fn list(session: &Session) -> anyhow::Result<()> {
    #[derive(Serialize)]
    struct All<'a> {
        policies: Vec<View<'a>>,
    }
    let Session { client, output, .. } = session;
    let (mut policies, mut marker) = (Vec::new(), String::new());
    loop {
        let request = ListPoliciesRequest { limit: 0, marker };
        let page = waiting(*output, "listing policies", client.list_policies(request)).await?;
        policies.extend(page.policies);
        marker = page.next_marker;
        if marker.is_empty() {
            break;
        }
    }
    if output.is_json() {
        return output.json(&All { policies: policies.iter().map(Into::into).collect() });
    }
    let mut table = output.table(["POLICY", "USERS AND GROUPS", "UPDATED", "DESCRIPTION"]);
    for policy in &policies {
        let is_own = policy.created_ms > 0;
        let text = |text: String| if is_own { text } else { "-".to_owned() };
        table.add_row([
            output.cell(&policy.policy_name, Tone::Plain),
            output.cell(text(policy.attachments.to_string()), Tone::Plain),
            output.cell(text(time_text(policy.updated_ms).to_string()), Tone::Faint),
            output.cell(&policy.description, Tone::Faint),
        ]);
    }
    output.show(&table)
}
