//! A data key on each new connection, as a client that we did not write gets it: `wrk`, with OpenSSL.

use std::{fmt::Write as _, fs, path::Path};

use anyhow::{Context as _, ensure};
use http_body_util::BodyExt as _;
use tokio::process::Command;

use super::{Contestants, IN_FLIGHT, replay::PreparedRequest, workload::Workload};
use crate::report::Figures;

const ROW: &str = "wrk, Connection: close";

/// Loads both leaders in turn.
pub(super) async fn measure(
    both: &Contestants,
    rounds: u16,
    figures: &mut Figures,
) -> anyhow::Result<()> {
    let Contestants { cluster, users, openbao } = both;
    let request = users.request(Workload::DataKey).await?;
    let to_openbao = openbao.requests(Workload::DataKey, false).await?.remove(0);
    let script = cluster.folder().join("request.lua");
    let mut rates = Vec::new();
    for _ in 0..rounds {
        let by_aws = users.by_aws(&request, cluster.leader().await?.client_address()?)?;
        rates.push([rate(&to_openbao, &script).await?, rate(&by_aws, &script).await?]);
    }
    let column = |of: fn(&[f64; 2]) -> f64| rates.iter().map(of).collect();
    figures.rounds(&format!("{ROW}: OpenBao"), column(|it| it[0]), 0, "/s");
    figures.rounds(&format!("{ROW}: AWS's protocol"), column(|it| it[1]), 0, "/s");
    let ratios = column(|it| it[1] / it[0]);
    figures.rounds(&format!("{ROW}: AWS's protocol, divided by OpenBao"), ratios, 2, "x");
    Ok(())
}

/// Runs `wrk` with this request, and returns how many it completes in a second.
async fn rate(prepared: &PreparedRequest, script: &Path) -> anyhow::Result<f64> {
    let request = &prepared.request;
    let body = request.body().clone().collect().await?.to_bytes();
    let mut lua = format!("wrk.method = 'POST'\nwrk.body = [[{}]]\n", str::from_utf8(&body)?);
    // `wrk` sends these two itself.
    let is_own = |name: &str| !matches!(name, "host" | "content-length");
    for (name, value) in request.headers().iter().filter(|(name, _)| is_own(name.as_str())) {
        writeln!(lua, "wrk.headers['{name}'] = [[{}]]", value.to_str()?)?;
    }
    fs::write(script, lua)?;

    let mut wrk = Command::new("wrk");
    // The client keeps OpenSSL's own defaults, whatever this machine configures.
    wrk.env("OPENSSL_CONF", "/dev/null");
    wrk.args(["--threads=1", "--duration=3s", "--header=Connection: close"]);
    wrk.arg(format!("--connections={IN_FLIGHT}")).arg("--script").arg(script);
    wrk.arg(format!("https://{}{}", prepared.address, request.uri().path()));
    let output = wrk.output().await.context("can't run wrk, which Debian has as a package")?;
    let report = String::from_utf8(output.stdout)?;
    ensure!(output.status.success() && !report.contains("Non-2xx"), "wrk: {report}");
    let rate = report.lines().find_map(|line| line.strip_prefix("Requests/sec:"));
    Ok(rate.with_context(|| format!("wrk printed no rate: {report}"))?.trim().parse()?)
}
