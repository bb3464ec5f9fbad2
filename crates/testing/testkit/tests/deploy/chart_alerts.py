"""The chart's rules see only their own release, and its dashboards explain their panels. chart.py calls `check`."""

import json
import re
from pathlib import Path

from common import sh

# Each release is named by the job of its nodes: NAMESPACE/NAME. The healthy ones share either part with the faulty one.
FAULTY = "kms/strongroom"
HEALTHY = ["kms/strongroom-second", "other/strongroom"]
RELEASES = [FAULTY, *HEALTHY]


def check(chart, promtool):
    """Writes its files into the current directory."""
    rule_files = {}
    for release in RELEASES:
        rules = render(chart, release, "rules").split("kind: PrometheusRule")[1].split("\nspec:\n")[1].split("\n---")[0]
        check_scopes(release, rules)
        rule_files[release] = f"rules-{release.replace('/', '-')}.yml"
        Path(rule_files[release]).write_text(rules)
    check_faults(rule_files, promtool)
    check_panels(render(chart, FAULTY, "dashboards"))


def render(chart, release, feature):
    namespace, name = release.split("/")
    values = f"apply.cluster.accepted_risks.backups=test,monitoring.serviceMonitor={str(feature == 'rules').lower()},monitoring.{feature}=true,monitoring.runbookUrl=https://example.com/runbook"
    return sh(f"helm template {name} {chart} --namespace {namespace} --set {values} --show-only templates/monitoring.yaml")


def namespace_of(job):
    return job.split("/")[0]


def selectors(query):
    """Pairs of metric and matchers. Unlike the template, this takes every word for a metric unless it is PromQL's own."""
    query = re.sub(r"\b(by|without|on|ignoring|group_left|group_right) \([^)]*\)", "", query)
    words = re.findall(r"(\b[a-zA-Z_][\w:]*|(?=\{))\s*(\{[^}]*\}|\(|)", query)
    return [(word, after) for word, after in words if after != "(" and word not in ("and", "or", "unless", "bool", "offset")]


def check_scopes(release, rules):
    namespace = namespace_of(release)
    # A long query continues on lines that are indented further than its key.
    queries = [query for _, query in re.findall(r"^( +)expr: (.*(?:\n\1 .*)*)", rules.replace("- expr:", "  expr:"), re.M)]
    assert len(queries) == len(re.findall(r"^[ -]+(alert|record): ", rules, re.M)) > 20

    for query in queries:
        found = selectors(" ".join(query.split()))
        assert found, query
        for metric, matchers in found:
            if metric.startswith(("strongroom_s3_", "strongroom_watch_")):
                allowed = [f'namespace=~"{namespace}|"']
            elif metric.startswith("strongroom_front_"):
                allowed = [f'job="{release}-front"']
            elif metric == "up":
                allowed = [f'job="{release}"', f'job="{release}-front"']
            else:
                allowed = [f'job="{release}"']
            scopes = re.findall(r'\b(?:job|namespace)[=!~]+"[^"]*"', matchers)
            assert len(scopes) == 1 and scopes[0] in allowed, f"{metric}{matchers} is not limited to {release}"

    assert len(re.findall(rf"^ +namespace: {namespace}$", rules, re.M)) == len(queries), "a rule lacks the label namespace"
    assert rules.count("runbook_url: https://example.com/runbook#") == rules.count("- alert: ")


def series(metric, job, **labels):
    labels |= {"namespace": namespace_of(job), "job": job}
    return metric + "{" + ", ".join(f'{name}="{value}"' for name, value in labels.items()) + "}"


def healthy_series(releases):
    values = {}
    for release in releases:
        values[series("up", release)] = 1
        values[series("up", f"{release}-front")] = 1
        values[series("strongroom_raft_role", release, role="leader")] = 1
        values[series("strongroom_uses_answered", release)] = 1
    return values


def rule_test(name, values, query, expected_series):
    """A test for promtool: after a quarter of an hour with these values, the query returns exactly these series."""
    samples = [{"labels": labels, "value": 1} for labels in expected_series]
    return {
        "name": name,
        "interval": "1m",
        "input_series": [{"series": labels, "values": f"{value}x15"} for labels, value in values.items()],
        "promql_expr_test": [{"expr": query, "eval_time": "15m", "exp_samples": samples}],
    }


def check_faults(rule_files, promtool):
    healthy = healthy_series(RELEASES)
    front = f"{FAULTY}-front"
    # Users choose the jobs of gateways and of `audit watch`. Every release of the namespace sees these.
    users_job = "kms/scraped-by-users"
    faults = [
        ("StrongroomClusterDown", FAULTY, healthy_series(HEALTHY)),
        ("StrongroomNoLeader", FAULTY, healthy | {series("strongroom_raft_role", FAULTY, role="leader"): 0}),
        ("StrongroomDiskReserve", FAULTY, healthy | {series("strongroom_disk_low", FAULTY): 1}),
        ("StrongroomFrontNotReady", front, healthy | {series("up", front): 0}),
        ("StrongroomFrontNotReady", front, healthy | {series("strongroom_front_ready", front): 0}),
        ("StrongroomWarning", users_job, healthy | {series("strongroom_s3_warning", users_job): 1}),
        ("StrongroomAuditLogChanged", users_job, healthy | {series("strongroom_watch_consistent", users_job): 0}),
    ]
    firing = 'count by (alertname, namespace, job) (ALERTS{alertstate="firing"})'
    recorded = "job:strongroom_nodes_serving:sum"

    # Each release's rules run alone on the series of all releases. Together, two equal alerts would look like one.
    for release, rule_file in rule_files.items():
        tests = [rule_test("recording rules", healthy, recorded, [series(recorded, release)])]
        for alert, job, values in faults:
            fires = namespace_of(release) == namespace_of(job) if job == users_job else release == FAULTY
            tests.append(rule_test(alert, values, firing, [series("", job, alertname=alert)] if fires else []))
        Path(f"test-{rule_file}").write_text(json.dumps({"rule_files": [rule_file], "tests": tests}))
    sh(f"{promtool} test rules " + " ".join(f"test-{rule_file}" for rule_file in rule_files.values()))


def check_panels(config_map):
    texts = re.split(r"\.json: \|-?\s+", config_map)[1:]
    assert texts, "no dashboards"
    for text in texts:
        dashboard, _ = json.JSONDecoder().raw_decode(text)
        for panel in dashboard["panels"]:
            name = f"{dashboard['title']}: {panel['title']}"
            assert panel.get("description"), f"{name} has no description"

            # Grafana shows thresholds only if the panel asks for that.
            field = panel["fieldConfig"]["defaults"]
            if "thresholds" in field and panel["type"] == "timeseries":
                assert field["custom"]["thresholdsStyle"]["mode"] != "off", name
            elif "thresholds" in field:
                assert field["color"]["mode"] == "thresholds", name
