use serde_json::json;
use strongroom_client::proto::{HolderStatus, UnsealerStatus};

use super::*;

/// Public keys whose private halves nobody has kept.
const KEYS: [&str; 3] = [
    "age1etj49d33v7g9663ttsyhstyxsshjplw97ew4nuxh9dt4z598a44sr9jurf",
    "age1h0pxtr5hwygj3hvmrqzw6z8g5hrd0tujf8jycmsyvaahcu38eg5s9nug8u",
    "age1cmmh5qk5q80efddqety98u3g8d2570cvemyc7rlz9mqrst6s6qpqffduzr",
];

fn description() -> String {
    let [ann, bob, _] = KEYS;
    format!(
        "[install]
        hosts = ['KMS-1', 'fd00::2']
        shared_name = 'kms'
        holders = {{ ann = '{ann}', bob = '{bob}' }}
        threshold = 2
        administrators = ['ann', 'bob']
        unsealer = {{ name = 'tpm', credential = 'unseal' }}
        settings = {{ cluster.region = 'eu-1', limits.connections = 9 }}
        [users.eve]
        roles = ['administrator']"
    )
}

/// Compares a file with the cluster that [`description`] describes.
fn compare(text: &str) -> InstallComparison {
    let file: File = toml::from_str(text).unwrap();
    let install = &Install(file.install.clone().unwrap());
    let mut comparison = InstallComparison::default();

    let member =
        |node_id, address: &str| Member { node_id, peer_address: address.into(), ..<_>::default() };
    let leaving = Member { change: MemberChange::Leaving.into(), ..member(3, "old:7401") };
    let members = [member(1, "kms-1:7401"), member(2, "[fd00::2]:7401"), leaving, member(4, "")];
    comparison.compare_members(install, &members);

    let user = |name: &str, role: Role| User {
        principal_name: name.into(),
        roles: vec![role.into()],
        ..<_>::default()
    };
    let mut users = Vec::from(["ann", "bob", "eve"].map(|name| user(name, Role::Administrator)));
    users.push(user("shop", Role::User));
    comparison.compare_administrators(install, &file, &users);

    let mut settings = install.stated_settings();
    comparison.compare_arn(&mut settings, "arn:aws:iam:eu-1:000000000000:user/ann");
    let config = json!({
        "cluster": { "shared_address": "kms:7403" },
        "listen": { "shared": "[::]:7403" },
        "limits": { "connections": "9" },
        "unsealers": [{ "credential": "unseal", "name": "tpm" }],
    });
    comparison.compare_settings(&settings, "kms-1:7400", &config);

    let holder = |name: &str, key| HolderStatus {
        name: name.into(),
        fingerprint: AgeRecipient::parse(key).unwrap().fingerprint().into(),
        ..<_>::default()
    };
    let unsealer = |name: &str, state: &str| UnsealerStatus {
        name: name.into(),
        state: state.into(),
        ..<_>::default()
    };
    let seal = SealStatusResponse {
        threshold: 2,
        holders: vec![holder("ann", KEYS[0]), holder("bob", KEYS[1])],
        unsealers: vec![unsealer("tpm", "works"), unsealer("hsm", "not added")],
        ..<_>::default()
    };
    comparison.compare_seal(install, Path::new("/nonexistent"), &seal).unwrap();
    comparison
}

#[test]
fn each_change_of_the_table_is_a_difference_with_its_command() {
    let same = compare(&description());
    assert!(!same.differs() && same.not_compared.is_empty(), "{}", same.to_text());

    let third_holder = format!("{{ cat = '{}', ann", KEYS[2]);
    for (old, new, expected) in [
        (
            "'KMS-1'",
            "'kms-5'",
            &["cluster add --invitation kms-5.invitation", "cluster remove 1"][..],
        ),
        ("'bob']", "'shop']", &["role attach shop administrator", "role detach bob administrator"]),
        ("'bob']", "'bob', 'dan']", &["token create --user dan --role administrator"]),
        ("['administrator']", "[]", &["role detach eve administrator"]),
        ("'eu-1'", "'eu-2'", &["cluster.region is eu-1, and can't be changed"]),
        ("= 9", "= 10", &["runs without limits.connections = 10."]),
        ("'kms'", "'keys'", &["runs without cluster.shared_address = \"keys:7403\"."]),
        ("'tpm'", "'hsm'", &["runs without unsealers", "unsealer add hsm", "unsealer remove tpm"]),
        (KEYS[1], KEYS[2], &["the share of bob is for another key"]),
        ("bob =", "cat =", &["cat has no share, and bob still has a share"]),
        ("{ ann", third_holder.as_str(), &["--threshold 2 --holder 'ann=age1"]),
    ] {
        let comparison = compare(&description().replacen(old, new, 1));
        let text = comparison.to_text();
        assert_eq!(comparison.differences.len(), expected.len(), "{text}");
        assert!(expected.iter().all(|words| text.contains(words)), "{expected:?}: {text}");
    }

    // A rekey keeps only the unsealers that it names.
    let raised = description().replacen("{ ann", &third_holder, 1).replace("= 2", "= 3");
    let text = compare(&raised).to_text();
    assert!(
        text.contains("the threshold is 2, not 3") && text.ends_with("--unsealer tpm"),
        "{text}"
    );
}

#[test]
fn a_holder_whose_key_file_is_missing_is_compared_by_name_only() {
    let comparison = compare(&description().replace(KEYS[1], "bob.pub"));
    assert!(!comparison.differs() && comparison.not_compared[0].starts_with("the key of bob"));
}

#[test]
fn no_administrator_is_to_be_removed_while_a_listed_one_is_locked_out() {
    let file: File = toml::from_str(&description()).unwrap();
    let users = ["ann", "bob", "rescuer"].map(|name| User {
        principal_name: name.into(),
        roles: vec![Role::Administrator.into()],
        locked: name == "bob",
        ..<_>::default()
    });
    let mut comparison = InstallComparison::default();
    comparison.compare_administrators(&Install(file.install.clone().unwrap()), &file, &users);
    let text = comparison.to_text();
    assert!(text.contains("bob is locked out") && !text.contains("role detach"), "{text}");
}
