//! `strongroom health`: a readiness and liveness probe for the container image, which has no other
//! HTTP client.

use std::{
    io::{self, Read as _, Write as _},
    net::{SocketAddr, TcpStream},
    time::{Duration, Instant},
};

use anyhow::{Context as _, bail};
use clap::Args;

use crate::{
    commands::{EXIT_SUCCESS, policy::print_success},
    output::{Output, printable},
};

const RETRY_DELAY: Duration = Duration::from_millis(500);

#[derive(Args)]
pub(crate) struct HealthArgs {
    /// Monitoring address of the node, front or gateway
    #[arg(long, value_name = "IP:PORT", default_value = "127.0.0.1:7402")]
    monitor: SocketAddr,
    /// Only check that the process is running; a sealed node passes this check
    #[arg(long)]
    live: bool,
    /// Check whether the node can stop safely: a majority of the nodes is unsealed and up to date
    /// without it
    #[arg(long, conflicts_with = "live")]
    can_stop: bool,
    /// Seconds to wait for the check to pass
    #[arg(long, value_name = "SECONDS", default_value_t = 0, value_parser = crate::durations::parse_seconds)]
    wait: u64,
}

/// Runs `strongroom health`: asks a monitoring port, and fails unless the status is 200.
pub(crate) fn run(args: &HealthArgs, timeout: Duration, output: Output) -> anyhow::Result<u8> {
    let question = match args {
        HealthArgs { live: true, .. } => ("livez", "running"),
        HealthArgs { can_stop: true, .. } => ("can-stop", "safe to stop"),
        _ => ("readyz", "ready"),
    };
    wait_for_yes(args.monitor, question, timeout, Duration::from_secs(args.wait))?;
    print_success(output, question.1.to_owned()).map(|()| EXIT_SUCCESS)
}

/// Asks until the answer is positive, or `patience` is used up. A question is a path, and the state
/// that it asks for. Each request may take `timeout`.
pub(super) fn wait_for_yes(
    monitor: SocketAddr,
    question: (&str, &str),
    timeout: Duration,
    patience: Duration,
) -> anyhow::Result<()> {
    let began = Instant::now();
    loop {
        match ask(monitor, question, timeout) {
            Err(_) if began.elapsed() < patience => std::thread::sleep(RETRY_DELAY),
            answer => return answer,
        }
    }
}

fn ask(monitor: SocketAddr, (path, state): (&str, &str), timeout: Duration) -> anyhow::Result<()> {
    let probe = || {
        let (mut stream, mut response) =
            (TcpStream::connect_timeout(&monitor, timeout)?, String::new());
        stream.set_read_timeout(Some(timeout))?;
        stream.write_all(format!("GET /{path} HTTP/1.0\r\n\r\n").as_bytes())?;
        stream.take(4096).read_to_string(&mut response)?;
        io::Result::Ok(response)
    };
    // Include the error as text, not as the cause, because a broken pipe as the cause would
    // suppress the error message.
    let response =
        probe().map_err(|error| anyhow::anyhow!("{monitor} does not answer: {error}"))?;
    let (head, body) =
        response.split_once("\r\n\r\n").context("this is no address for monitoring")?;
    match head.split(' ').nth(1) {
        Some("200") => Ok(()),
        Some("404") => {
            bail!("only a node of version 0.12.0 or later can tell whether it is {state}")
        }
        _ => bail!("not {state}: {}", printable(body.trim())),
    }
}
