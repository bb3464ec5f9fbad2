//! The chart's alerts see the nodes, whoever scrapes them. Helm renders the rules, and `promtool` runs them.

use std::{fs, process::Command};

use serde_json::{Value, json};
use strongroom_testkit::{skip_if_alone, skip_without};

use super::{folder, promtool, run, selectors};

/// The rules of the release `strongroom` in the namespace `kms`, with these further values.
fn rules(values: &str) -> String {
    let mut helm = Command::new("helm");
    helm.args(["template", "strongroom", "../helm/strongroom", "--namespace=kms"]);
    helm.args([
        "--show-only=templates/monitoring.yaml",
        "--set=monitoring.rules=true,apply.cluster.accepted_risks.backups=test",
        "--set",
        values,
    ]);
    let output = helm.current_dir(folder()).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let text = String::from_utf8(output.stdout).unwrap();
    let (_, resource) = text.split_once("kind: PrometheusRule").unwrap();
    resource.split_once("\nspec:\n").unwrap().1.to_owned()
}

/// A case for `promtool`: with these series of `job`, exactly these alerts fire, each with its job.
fn case(job: &str, series: &[(&str, u8)], firing: &[(&str, &str)]) -> Value {
    let input = series.iter().map(|(series, value)| {
        json!({ "series": series.replace("JOB", job), "values": format!("{value}x20") })
    });
    let samples = firing.iter().map(|(alert, job)| {
        json!({ "labels": format!(r#"{{alertname="{alert}", job="{job}"}}"#), "value": 1 })
    });
    json!({
        "interval": "1m",
        "input_series": input.collect::<Value>(),
        "promql_expr_test": [{
            "expr": r#"count by (alertname, job) (ALERTS{alertstate="firing"})"#,
            "eval_time": "20m",
            "exp_samples": samples.collect::<Value>(),
        }],
    })
}

#[test]
fn alerts_see_the_jobs_that_scrape_the_release_and_no_others() {
    if skip_if_alone() || skip_without("helm") {
        return;
    }
    const OWN: &str = "kms/strongroom";
    let healthy = [(r#"up{job="JOB"}"#, 1)];
    let faulty =
        [healthy[0], (r#"strongroom_disk_low{job="JOB"}"#, 1), (r#"up{job="JOB-front"}"#, 0)];
    let work = tempfile::tempdir().unwrap();
    for (values, seen, unseen) in [
        ("monitoring.serviceMonitor=false", &[OWN, "strongroom"][..], "other/strongroom"),
        ("monitoring.serviceMonitor=true", &[OWN], "strongroom"),
        ("monitoring.job=keys", &["keys"], "strongroom"),
    ] {
        let mut cases = vec![case(unseen, &faulty, &[("StrongroomClusterDown", seen[0])])];
        for job in seen {
            let front = format!("{job}-front");
            cases.push(case(job, &healthy, &[]));
            cases.push(case(
                job,
                &faulty,
                &[("StrongroomDiskReserve", job), ("StrongroomFrontNotReady", &front)],
            ));
        }
        fs::write(work.path().join("rules.yml"), rules(values)).unwrap();
        let tests = json!({ "rule_files": ["rules.yml"], "tests": cases });
        fs::write(work.path().join("tests.yml"), tests.to_string()).unwrap();
        run(Command::new(promtool().unwrap())
            .args(["test", "rules", "tests.yml"])
            .current_dir(&work))
        .unwrap_or_else(|error| panic!("{values}: {error}"));
    }
}

/// `cargo xtask record` has no Helm: record new alerts with `STRONGROOM_RECORD=1 cargo xtask test alerts`.
#[test]
fn selectors_stay_as_they_were_released() {
    if skip_if_alone() || skip_without("helm") {
        return;
    }
    for (part, values) in [
        ("chart", "monitoring.serviceMonitor=false"),
        ("chart with ServiceMonitor", "monitoring.serviceMonitor=true"),
    ] {
        strongroom_compat_check::hold("alerts", part, selectors::items(&rules(values)));
    }
}
