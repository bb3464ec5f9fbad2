//! `strongroom s3`: the gateway, and work on its store.

use anyhow::{Context as _, ensure};
use serde_json::json;
use strongroom_s3::{Maintenance, config::Config};

use strongroom_commands::{
    args::GlobalArgs,
    commands::{
        DONE,
        s3::{S3Args, S3Command},
    },
    connect::{Session, with_session, without_session},
    output::{Output, printable},
    progress::waiting,
    settings::Environment,
};

pub(crate) fn run(
    args: S3Args,
    global: &GlobalArgs,
    environment: &Environment,
    output: Output,
) -> anyhow::Result<u8> {
    let sources = args.sources(environment);
    let config = Config::load(&sources).with_context(|| match &sources.file {
        Some(path) => format!("the configuration {} can't be used", path.display()),
        None => "no configuration is given with --config (to try the gateway, run `strongroom dev --s3`)".to_owned(),
    })?;
    match args.command {
        _ if args.check_config => without_session(async {
            strongroom_s3::check(&config).await.context("the gateway could not start")?;
            report(output, &json!({ "valid": true }), "The configuration is valid.")
        }),
        None => {
            strongroom_s3::run_blocking(config).context("the gateway can't start").map(|()| DONE)
        }
        Some(S3Command::Rewrap { bucket, key_id }) => {
            with_session(global, environment, |session| rewrap(config, bucket, key_id, session))
        }
        Some(S3Command::Sweep { dry_run }) => without_session(async {
            let store = Maintenance::open(config).await?;
            let swept = waiting(output, "reading the store", store.sweep(dry_run)).await?;
            let verb = if dry_run { "Would delete" } else { "Deleted" };
            report(
                output,
                &swept,
                &format!("{verb} {} files with {} bytes.", swept.files, swept.bytes),
            )
        }),
        Some(S3Command::RemovePolicy { bucket }) => without_session(async {
            Maintenance::open(config).await?.remove_policy(&bucket).await?;
            report(output, &json!({ "bucket": bucket }), "The bucket has no policy now.")
        }),
    }
}

async fn rewrap(
    config: Config,
    bucket: String,
    key_id: Option<String>,
    session: Session,
) -> anyhow::Result<u8> {
    let store = Maintenance::open(config).await?;
    let work = store.rewrap(&bucket, &session.client, key_id.as_deref());
    let done = waiting(session.output, "wrapping data keys anew", work).await?;
    let text = format!("Wrapped anew: {}. Needed nothing: {}.", done.rewrapped, done.unchanged);
    report(session.output, &done, &text)?;
    done.failures.iter().for_each(|failure| eprintln!("{}", printable(failure)));
    ensure!(
        done.failures.is_empty(),
        "some objects keep their old wrapped keys: remove the cause and repeat the command"
    );
    Ok(DONE)
}

fn report(output: Output, json: &impl serde::Serialize, text: &str) -> anyhow::Result<u8> {
    if output.is_json() { output.json(json) } else { output.say(text) }.map(|()| DONE)
}
