//! The S3 gateway of a development server.

use std::net::SocketAddr;

use super::{
    access::{DevAdministrator, ensure_credentials, is_refused},
    emulator::S3_DOMAIN,
    write_secret_file,
};
use anyhow::Context as _;
use strongroom_client::proto::{GetUserRequest, Role, WhoAmIRequest};
use strongroom_commands::files::{self, FilePrivacy, OverwritePolicy};
use strongroom_s3::{
    GatewayServer,
    config::{Config, ConfigSources},
};

const GATEWAY_USER_NAME: &str = "s3-gateway";
/// The file in the development directory that holds the S3 gateway's token.
const GATEWAY_TOKEN_FILE: &str = "s3-token.txt";
/// Name of the policy that lets the user of the printed access key use S3.
const POLICY_NAME: &str = "aws-s3";
/// The policy document that lets the development server's AWS user perform every S3 action.
const ALLOW_S3_POLICY: &str = r#"{
  "Version": "2012-10-17",
  "Statement": [{"Effect": "Allow", "Action": "s3:*", "Resource": "*"}]
}"#;

/// Starts a gateway on the current runtime. Returns its endpoint.
pub(super) async fn start_dev_gateway(
    access: &DevAdministrator<'_>,
    listen: SocketAddr,
) -> anyhow::Result<String> {
    let DevAdministrator { home, address, .. } = access;
    let (file, user) = (home.folder().join(GATEWAY_TOKEN_FILE), home.own_name(GATEWAY_USER_NAME));
    let works = async || {
        let found = access.client.get_user(GetUserRequest { principal: user.clone() }).await;
        let has_policy =
            found.ok().and_then(|it| it.user).is_some_and(|it| !it.policy_names.is_empty());
        Ok(has_policy
            && !is_refused(&access.client_with_token_file(&file)?.who_am_i(WhoAmIRequest {}).await))
    };
    let create = async {
        let token = access.create_token(&user, Role::Policy).await?;
        access.attach_policy("strongroom/ObjectGateway", &user).await?;
        allow_s3(access).await?;
        write_secret_file(&file, token.expose())
    };
    ensure_credentials(&file, works, create).await?;
    let domain =
        if home.is_emulated { format!("domain = \"{S3_DOMAIN}\"\n") } else { String::new() };
    let text = format!(
        "{domain}[cluster]\nnodes = [\"{address}\"]\nca = \"tls/ca.pem\"\ntoken_file = \"{GATEWAY_TOKEN_FILE}\"\n\
         [listen]\nclient = \"{listen}\"\nmonitor = \"127.0.0.1:0\"\n\
         [tls]\ncertificate = \"tls/node-1.pem\"\nkey = \"tls/node-1-key.pem\"\n\
         [store]\ndirectory = \"s3\"\n"
    );
    files::write(
        &home.gateway_config_path(),
        text.as_bytes(),
        FilePrivacy::Usual,
        OverwritePolicy::Replace,
    )?;
    let config = Config::load(&ConfigSources {
        file: Some(home.gateway_config_path()),
        overrides: Vec::new(),
    })?;
    let config = Config { is_emulated: home.is_emulated, ..config };
    strongroom_s3::init_store(&config).await.context("the S3 gateway can't start")?;
    let server = GatewayServer::start(config).await.context("the S3 gateway can't start")?;
    Ok(format!("https://{}", server.address()))
}

/// Lets the user of the printed access key use the gateway.
pub(super) async fn allow_s3(access: &DevAdministrator<'_>) -> anyhow::Result<()> {
    let name = access.home.own_name(POLICY_NAME);
    access.put_policy(&name, ALLOW_S3_POLICY).await?;
    access.attach_policy(&name, &access.home.own_name("aws")).await
}
