//! What a development server prints when it is ready. Its standard output is a valid shell script.

use std::path::{Path, PathBuf};

use serde::Serialize;
use strongroom_admin_workflows::shell::shell_quote;
use strongroom_commands::{output::Output, settings::EXPORTED_PROFILE};
use zeroize::Zeroizing;

use super::{aws::DevAccessKey, home::DevDirectory};

/// The addresses and credentials that a development server prints when it is ready.
pub(super) struct DevServerInfo {
    /// The host and port at which the development node accepts clients.
    pub(super) address: String,
    pub(super) monitor_address: String,
    /// The AWS region name that clients must sign their requests for.
    pub(super) region: String,
    /// The command-line profile with the most rights.
    pub(super) profile: &'static str,
    /// The id of the example key that the server starts with. Empty if there is none.
    pub(super) key_id: String,
    pub(super) aws_access_key: DevAccessKey,
    /// A token with every right, for the console's sign-in link.
    pub(super) console_token: Zeroizing<String>,
    /// The S3 gateway's endpoint, if it runs.
    pub(super) s3: Option<String>,
}

/// Prints a development server's addresses and credentials when it is ready, as shell `export`
/// lines or JSON.
pub(super) fn print_dev_greeting(
    output: Output,
    home: &DevDirectory,
    server_info: &DevServerInfo,
    temporary: bool,
) -> anyhow::Result<()> {
    /// The JSON that `strongroom dev` prints when it is ready: addresses, and the paths of its
    /// credentials.
    #[derive(Serialize)]
    struct DevServerReadyJson<'a> {
        /// The host and port at which the development node accepts clients.
        address: &'a str,
        /// The address of the node's HTTP listener for status and metrics.
        monitor: &'a str,
        /// The path of the CA certificate that clients must trust.
        ca: PathBuf,
        user_token_file: PathBuf,
        administrator_token_file: PathBuf,
        /// The path of the file with the command line's profiles for this server.
        client_config: PathBuf,
        /// The id of the example key that the server starts with. Empty if there is none.
        key_id: &'a str,
        /// The AWS region name that clients must sign their requests for.
        region: &'a str,
        /// The name of the command-line profile with the most rights.
        profile: &'a str,
        aws_credentials_file: PathBuf,
        #[serde(skip_serializing_if = "Option::is_none")]
        s3_endpoint: Option<&'a str>,
    }
    let DevServerInfo {
        address,
        monitor_address,
        region,
        profile,
        key_id,
        aws_access_key,
        console_token,
        s3,
    } = server_info;
    let ready = DevServerReadyJson {
        address,
        monitor: monitor_address,
        ca: home.ca_certificate_path(),
        user_token_file: home.user_token_path(),
        administrator_token_file: home.administrator_token_path(),
        client_config: home.profiles_path(),
        key_id,
        region,
        profile,
        aws_credentials_file: home.aws_credentials_path(),
        s3_endpoint: s3.as_deref(),
    };
    if home.is_emulated {
        // The emulator reads exactly one line.
        return output.print_text(serde_json::to_string(&ready)?);
    }
    if output.is_json() {
        return output.json(&ready);
    }
    let (red, plain) = (anstyle::AnsiColor::Red.on_default().bold(), anstyle::Reset);
    anstream::eprintln!(
        "{red}\n\
         *** Development server: one node that unseals itself. Never for production. ***{plain}\n\
         The share is in {}, beside the data.\n\
         Anyone who can read that directory can read every key.{}\n",
        home.folder().display(),
        if temporary { " It is removed at the end, with all keys." } else { "" }
    );
    output.print_text(format!(
        "# callers: {address}    monitoring: http://{monitor_address}/status"
    ))?;
    output.print_text(Zeroizing::new(format!(
        "# console: https://{address}/console/sign-in#token={}\n\
         #   This link signs you in with every right. Your browser warns, because it does not know this\n\
         #   server's own CA: choose Advanced and go on, or import {}.",
        console_token.as_str(),
        home.ca_certificate_path().display()
    )).as_str())?;
    output.print_text(format!(
        "export STRONGROOM_CLIENT_CONFIG={}",
        shell_quote_path(&home.profiles_path())
    ))?;
    output.print_text(format!("export STRONGROOM_PROFILE={EXPORTED_PROFILE}"))?;
    output.print_text(format!("export KEY={key_id}"))?;
    output.print_text("# or, without a profile, only to use keys:")?;
    output.print_text(format!("#   export STRONGROOM_ADDRESS={address}"))?;
    output.print_text(format!(
        "#   export STRONGROOM_CA={}",
        shell_quote_path(&home.ca_certificate_path())
    ))?;
    output.print_text(format!(
        "#   export STRONGROOM_TOKEN_FILE={}",
        shell_quote_path(&home.user_token_path())
    ))?;
    output.print_text("\n# for clients of AWS KMS, such as `aws kms create-key`:")?;
    output.print_text(aws_access_key.exports(home, address, region).trim_end())?;
    output.print_text(transit_exports(home, server_info))?;
    if let Some(endpoint) = s3 {
        output.print_text("# and for clients of S3, such as `aws s3 mb s3://first`:")?;
        output.print_text(format!("export AWS_ENDPOINT_URL_S3={endpoint}"))?;
        output.print_text(format!(
            "export STRONGROOM_S3_CONFIG={}",
            shell_quote_path(&home.gateway_config_path())
        ))?;
    }
    output.print_text(
        "\n# Paste the exports into another terminal, and try:\n\
         #   echo hello | strongroom encrypt --key-id $KEY > hello.blob\n\
         #   strongroom decrypt --in hello.blob\n\
         #   strongroom key create --alias orders\n\
         #   strongroom audit list --key-id $KEY\n\
         # Ctrl-C ends the server.",
    )
}

/// Returns the variables for clients of the transit API. They are comments, because the terminal may
/// be set up for a real Vault.
fn transit_exports(home: &DevDirectory, server_info: &DevServerInfo) -> String {
    let token = match server_info.profile {
        "dev" => home.folder().join("strongroom-dev-token.txt"),
        _ => home.user_token_path(),
    };
    format!(
        "# for clients of Vault's transit API:\n\
         #   export VAULT_ADDR=https://{} VAULT_CACERT={} VAULT_TOKEN=$(cat {})",
        server_info.address,
        shell_quote_path(&home.ca_certificate_path()),
        shell_quote_path(&token)
    )
}

pub(super) fn shell_quote_path(path: &Path) -> String {
    shell_quote(&path.to_string_lossy())
}
