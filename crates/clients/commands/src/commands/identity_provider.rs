//! `strongroom identity-provider`: manages the OIDC providers whose tokens the cluster accepts.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use serde::Serialize;
use strongroom_client::proto::{
    DeleteIdentityProviderRequest, IdentityProvider, ListIdentityProvidersRequest,
    PutIdentityProviderRequest, RequiredClaims,
};

use crate::{
    commands::{
        EXIT_SUCCESS,
        group::join_or_dash,
        policy::{print_success, read_document},
    },
    connect::CommandSession,
    output::{CellTone, list::ListPrinter},
    progress::{await_change, with_spinner},
    times::time_text,
    workflows::{ListPages, all_pages},
};

#[derive(Subcommand)]
pub(crate) enum IdentityProviderCommand {
    /// Create an identity provider, or replace its settings
    Put(PutArgs),
    /// List identity providers
    List,
    /// Delete an identity provider; its tokens can no longer start sessions
    Delete {
        /// URL of the provider
        url: String,
    },
}

#[derive(Args)]
#[command(after_help = "\
Example:
  strongroom identity-provider put https://id.example.com --audience strongroom
  strongroom role create shop --trust trust.json
  strongroom role assume shop --session orders --web-identity-token-file token")]
pub(crate) struct PutArgs {
    /// URL of the provider, exactly as in the iss claim of its tokens
    url: String,
    /// Audience to accept in the provider's tokens; may be repeated
    #[arg(long, value_name = "NAME", required = true)]
    audience: Vec<String>,
    /// File with the provider's public keys, as a JSON Web Key Set [default: nodes get them from
    /// the URL]
    #[arg(long, value_name = "FILE")]
    keys: Option<PathBuf>,
    /// File with additional CA certificates to trust for the provider's URL, PEM
    #[arg(long, value_name = "FILE")]
    provider_ca: Option<PathBuf>,
    /// Refuse tokens that lack these claims, for every role; `none` clears the list [default:
    /// unchanged]
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    required_claims: Option<Vec<String>>,
    /// CA certificate to verify nodes with, PEM. Without --provider-ca, it is also trusted for the
    /// provider's URL
    // Shadows the global `--ca` option for this command.
    #[arg(long, value_name = "FILE")]
    ca: Option<PathBuf>,
}

/// Runs a subcommand of `strongroom identity-provider`.
pub(crate) async fn run(
    command: IdentityProviderCommand,
    session: CommandSession,
) -> anyhow::Result<u8> {
    let CommandSession { client, output, .. } = &session;
    let output = *output;
    let text = match command {
        IdentityProviderCommand::Put(args) => {
            let text = |file: Option<PathBuf>| file.as_deref().map(read_document).transpose();
            let required_claims = args.required_claims.map(|names| RequiredClaims {
                names: if names == ["none"] { Vec::new() } else { names },
            });
            let provider = IdentityProvider {
                required_claims,
                url: args.url.clone(),
                audiences: args.audience,
                keys: text(args.keys)?.unwrap_or_default(),
                ca: text(args.provider_ca.or(args.ca))?.unwrap_or_default(),
                ..Default::default()
            };
            let request = PutIdentityProviderRequest { provider: Some(provider) };
            let call = client.put_identity_provider(request);
            let response = await_change(output, "setting the identity provider", call).await?;
            if !response.problem.is_empty() {
                eprintln!("note: the node can't get the provider's keys: {}", response.problem);
            }
            format!("{} is set", args.url)
        }
        IdentityProviderCommand::Delete { url } => {
            let request = DeleteIdentityProviderRequest { url: url.clone() };
            with_spinner(output, "deleting", client.delete_identity_provider(request)).await?;
            format!("{url} is deleted")
        }
        IdentityProviderCommand::List => {
            print_identity_providers(&session).await?;
            return Ok(EXIT_SUCCESS);
        }
    };
    print_success(output, text)?;
    Ok(EXIT_SUCCESS)
}

pub(super) async fn fetch_identity_providers(
    session: &CommandSession,
) -> anyhow::Result<Vec<IdentityProvider>> {
    all_pages(session, "listing identity providers", ListIdentityProvidersRequest::default()).await
}

async fn print_identity_providers(session: &CommandSession) -> anyhow::Result<()> {
    /// An OIDC identity provider, in the JSON output of `strongroom identity-provider list`.
    #[derive(Serialize)]
    struct ProviderListItem<'a> {
        /// The issuer URL of the OIDC identity provider.
        url: &'a str,
        /// The `aud` claims that the cluster accepts in this OIDC provider's tokens.
        audiences: &'a [String],
        /// The OIDC provider's stored token signing keys. Empty if the nodes fetch them from its
        /// URL.
        keys: &'a str,
        /// The CA certificates in PEM by which the nodes verify the OIDC provider's TLS
        /// certificate.
        ca: &'a str,
        /// When the OIDC identity provider was added, in Unix milliseconds.
        created_ms: u64,
        /// The claims without which a token is refused.
        required_claims: &'a [String],
    }
    fn view(provider: &IdentityProvider) -> ProviderListItem<'_> {
        ProviderListItem {
            url: &provider.url,
            audiences: &provider.audiences,
            keys: &provider.keys,
            ca: &provider.ca,
            created_ms: provider.created_ms,
            required_claims: required_claims_of(provider),
        }
    }
    let output = session.output;
    let mut list = ListPrinter::new(output, "providers", &["URL", "AUDIENCES", "KEYS", "CREATED"]);
    let request = ListIdentityProvidersRequest::default();
    let mut pages = ListPages::new(session, "listing identity providers", request);
    while let Some(providers) = pages.next_page().await? {
        list.print_page(&providers, view, |provider| {
            if let names @ [_, ..] = required_claims_of(provider) {
                let names = crate::output::printable(&names.join(", "));
                eprintln!("note: {} requires the claims {names}", provider.url);
            }
            let keys = if provider.keys.is_empty() { "from the URL" } else { "stored" };
            [
                output.cell(&provider.url, CellTone::Plain),
                output.cell(join_or_dash(&provider.audiences), CellTone::Plain),
                output.cell(keys, CellTone::Plain),
                output.cell(time_text(provider.created_ms), CellTone::Faint),
            ]
        })?;
    }
    list.finish()
}

/// Returns the claims without which the provider's tokens are refused.
pub(super) fn required_claims_of(provider: &IdentityProvider) -> &[String] {
    provider.required_claims.as_ref().map_or(&[], |claims| &claims.names)
}
