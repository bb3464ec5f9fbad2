//! The command `strongroom s3`, which runs the S3 gateway or maintains its object store.

use anyhow::{Context as _, ensure};
use serde_json::json;
use strongroom_base::text::plural;
use strongroom_commands::{
    commands::{
        EXIT_SUCCESS,
        s3::{S3Args, S3Command},
    },
    connect::{CommandSession, with_session, without_session},
    environment::Environment,
    global_args::GlobalArgs,
    output::{Output, printable},
    progress::with_spinner,
};
use strongroom_s3::{GatewayMaintenance, StoreCheckFinding, SweepOptions, config::Config};

/// Runs `strongroom s3`: starts the S3 gateway, or runs a subcommand that maintains its object
/// store.
pub(crate) fn run_s3_command(
    args: S3Args,
    global: &GlobalArgs,
    environment: &Environment,
    output: Output,
) -> anyhow::Result<u8> {
    // Otherwise the command would report success without having done its work.
    ensure!(
        !args.check_config || args.command.is_none(),
        "--check-config can't be used with a subcommand"
    );
    let sources = args.config_sources(environment);
    let config = Config::load(&sources).with_context(|| match &sources.file {
        Some(path) => format!("the configuration {} can't be used", path.display()),
        None => "no configuration is given with --config (to try the gateway, run `strongroom dev --s3`)".to_owned(),
    })?;
    match args.command {
        _ if args.check_config => without_session(async {
            strongroom_s3::check(&config).await.context("the gateway could not start")?;
            print_s3_result(output, &json!({ "valid": true }), "The configuration is valid.")
        }),
        None => strongroom_s3::run_blocking(config)
            .context("the gateway can't start")
            .map(|()| EXIT_SUCCESS),
        Some(S3Command::Init) => without_session(async {
            let created = strongroom_s3::init_store(&config).await?;
            let text =
                if created { "Created an empty store." } else { "The store exists already." };
            print_s3_result(output, &json!({ "created": created }), text)
        }),
        Some(S3Command::Rewrap { bucket, key_id }) => {
            with_session(global, environment, |session| run_rewrap(config, bucket, key_id, session))
        }
        Some(S3Command::Sweep { dry_run, give_up_damaged }) => {
            without_session(run_sweep(config, SweepOptions { dry_run, give_up_damaged }, output))
        }
        Some(S3Command::Check) => without_session(run_store_check(config, output)),
        Some(S3Command::RemovePolicy { bucket }) => without_session(async {
            GatewayMaintenance::open(config).await?.remove_policy(&bucket).await?;
            print_s3_result(output, &json!({ "bucket": bucket }), "The bucket has no policy now.")
        }),
    }
}

/// Runs `strongroom s3 sweep`, which deletes files in the gateway's store that no record refers to.
async fn run_sweep(config: Config, sweep: SweepOptions, output: Output) -> anyhow::Result<u8> {
    let (store, verb) = if sweep.dry_run {
        (GatewayMaintenance::open_read_only(config).await?, "Would delete")
    } else {
        (GatewayMaintenance::open(config).await?, "Deleted")
    };
    let swept = with_spinner(output, "reading the store", store.sweep(sweep)).await?;
    print_s3_result(
        output,
        &swept,
        &format!("{verb} {} with {}.", plural(swept.files, "file"), plural(swept.bytes, "byte")),
    )?;
    ensure!(
        swept.damaged.is_empty() || sweep.give_up_damaged,
        "content without a record was kept, because {} damaged records may name it: `strongroom s3 \
         check` lists them. Restore them or delete their objects, or add --give-up-damaged",
        swept.damaged.len()
    );
    Ok(EXIT_SUCCESS)
}

/// Runs `strongroom s3 check`, which lists the buckets, objects and uploads that can't be read.
async fn run_store_check(config: Config, output: Output) -> anyhow::Result<u8> {
    let store = GatewayMaintenance::open_read_only(config).await?;
    let checked = with_spinner(output, "reading the store", store.check()).await?;
    let line =
        |kind: &str, StoreCheckFinding { bucket, name, path, message }: &StoreCheckFinding| {
            let name = name.as_ref().map(|name| format!("/{name}")).unwrap_or_default();
            format!("{kind}: s3://{bucket}{} ({path}): {message}\n", printable(&name))
        };
    let problems = checked.problems.iter().map(|it| line("problem", it));
    let lines: String =
        checked.warnings.iter().map(|it| line("warning", it)).chain(problems).collect();
    let text = format!(
        "{lines}Checked {}, {} and {}.",
        plural(checked.buckets, "bucket"),
        plural(checked.objects, "object"),
        plural(checked.uploads, "upload")
    );
    print_s3_result(output, &checked, &text)?;
    ensure!(
        checked.problem_count == 0,
        "{} of them can't be read: restore their files, or write or delete the objects",
        checked.problem_count
    );
    Ok(EXIT_SUCCESS)
}

/// Runs `strongroom s3 rewrap`, which moves data keys and records to the current key versions, or
/// data keys to another key.
async fn run_rewrap(
    config: Config,
    bucket: Option<String>,
    key_id: Option<String>,
    session: CommandSession,
) -> anyhow::Result<u8> {
    let store = GatewayMaintenance::open(config).await?;
    let work = store.rewrap(bucket.as_deref(), &session.client, key_id.as_deref());
    let done = with_spinner(session.output, "wrapping data keys anew", work).await?;
    let text = format!("Wrapped anew: {}. Needed nothing: {}.", done.rewrapped, done.unchanged);
    print_s3_result(session.output, &done, &text)?;
    if done.records > 0 && !session.output.is_json() {
        anstream::eprintln!("Records written under a new record key: {}.", done.records);
    }
    done.failures.iter().for_each(|failure| anstream::eprintln!("{}", printable(failure)));
    ensure!(
        done.failures.is_empty(),
        "some objects keep their old wrapped keys: remove the cause and repeat the command"
    );
    Ok(EXIT_SUCCESS)
}

/// Prints the result of a `strongroom s3` subcommand as JSON or text, and returns the exit code for
/// success.
fn print_s3_result(output: Output, json: &impl serde::Serialize, text: &str) -> anyhow::Result<u8> {
    if output.is_json() { output.json(json) } else { output.print_text(text) }
        .map(|()| EXIT_SUCCESS)
}
