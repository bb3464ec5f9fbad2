//! Auditors see everything that there is.

use strongroom_policy::{AccessLevel, Action, BuiltInPolicy};

use super::*;

/// A cluster with one of everything. Returns the auditor.
async fn populate(site: &Site) -> AwsClient {
    strongroom_testkit::fixture::teams::create(&site.shell(), site.cluster.folder()).unwrap();
    site.token("chief", "ROLE_ADMINISTRATOR").await;
    site.token("everywhere", "ROLE_USER").await;
    site.role("worker", &trust("AWS", ACCOUNT), &allow("kms:Sign")).await;
    site.add_provider().await;
    for line in [
        "user create =a,b",
        "user create reviewer",
        "policy attach strongroom/Auditor --user reviewer",
    ] {
        site.shell().expect_output(line, 0, "");
    }
    site.person(
        &site.administer("Access/CreateAccessKey", json!({ "principal": "reviewer" })).await,
    )
    .aws
}

#[test]
fn both_policies_have_every_action_that_reads_the_cluster_and_none_that_changes_it() {
    for name in ["Auditor", "AuditorRole"] {
        let policy = BuiltInPolicy::find(name).unwrap().document();
        let own = Action::ALL.iter().filter(|action| {
            ["iam:", "kms:", "strongroom:"].iter().any(|service| action.name().starts_with(service))
        });
        for action in own {
            // The first creates a wrapping key, the second is about the auditor's own token, and no
            // call needs the third.
            let is_exception = matches!(
                action,
                Action::GetParametersForImport | Action::RenewToken | Action::GetStrictPermissions
            );
            assert_eq!(
                policy.can_allow(*action),
                (action.access_level() <= AccessLevel::Read) != is_exception,
                "{name}: {action}"
            );
        }
    }
}

mod extended {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn an_auditor_of_either_kind_lints_and_lists() {
        let site = Site::new("auditors").await;
        let AwsClient { access_key_id: id, secret_access_key: secret, .. } = populate(&site).await;
        let fixed = site
            .administer(
                "Access/CreateToken",
                json!({ "principal_name": "fixed", "role": "ROLE_AUDITOR" }),
            )
            .await;
        for token in [format!("{id}.{secret}"), text(&fixed["token"])] {
            for line in [
                "policy lint",
                "role list",
                "identity-provider list",
                "user credentials chief",
                "approval list",
            ] {
                CliRunner::new(&site.cluster, &token).expect_output(line, 0, "");
            }
        }
        site.shell().expect_output("audit explain", 1, "no such refusal");
        site.finish().await;
    }
}

mod long_auditors {
    use super::*;
    use crate::programs::Programs;

    #[tokio::test(flavor = "multi_thread")]
    async fn cloudsplaining_and_prowler_find_the_fixed_roles_without_a_denial() {
        let Some(programs) = Programs::install_from("auditors") else { return };
        // The two tools need different versions of boto3.
        let Some(prowler) = Programs::install_from("prowler") else { return };
        // Prowler scans only the regions of AWS.
        let builder =
            Cluster::builder("auditors-tools").nodes(1).set("cluster", "region", "us-east-1");
        let mut site = Site::on(builder.serving().await.unwrap());
        site.aws.region = "us-east-1".to_owned();
        let auditor = populate(&site).await;
        let folder = ("TEST_FOLDER", site.cluster.folder().to_str().unwrap());
        programs.run_all(&["reports.py", "scan.py"], &site.cluster, &auditor, folder);
        prowler.run_all(&["main.py"], &site.cluster, &auditor, folder);
        site.shell().expect_output("audit explain", 1, "no such refusal");

        let reports = ["iam:GetAccountAuthorizationDetails", "iam:*CredentialReport"];
        let denied = site.user("denied", &json!([allow("*"), deny(reports)])).await;
        let partial = site.user("partial", &allow("iam:Get*")).await;
        let lead = site.person(
            &site.administer("Access/CreateAccessKey", json!({ "principal": "shop-lead" })).await,
        );
        for person in [denied, partial, lead] {
            programs.run_all(&["denied.py"], &site.cluster, &person.aws, folder);
        }
        site.finish().await;
    }
}
