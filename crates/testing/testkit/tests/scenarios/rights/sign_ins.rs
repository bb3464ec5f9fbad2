//! What trust policies can say about the tokens of common providers, and the events of refusals.

use super::*;

/// Its URL ends in a slash.
pub(super) const ISSUER: &str = "https://id.example/";

/// The roles that [`prepare`] creates.
pub(super) const ROLES: [&str; 7] =
    ["slash", "not-slash", "nested", "not-nested", "groups", "not-groups", "other-groups"];

fn statement(effect: &str, provider: &str, operator: &str, key: &str, value: &str) -> Value {
    with(
        with(trust("Federated", provider), "Effect", effect),
        "Condition",
        json!({ operator: { key: value } }),
    )
}

/// Each role has one form of statement. A release without extended names accepts them all.
pub(super) async fn prepare(site: &Site) {
    site.write("keys.json", site.signer.set().to_string());
    site.shell().expect_output(
        &format!("identity-provider put {ISSUER} --audience a --keys keys.json"),
        0,
        "",
    );
    let slash = arn("oidc-provider/id.example/");
    let any = "ForAnyValue:StringEquals";
    for (role, statement) in [
        ("slash", statement("Allow", &slash, any, "id.example/:sub", "ann")),
        ("nested", statement("Allow", "id.example", any, "id.example:realm_access.roles", "ops")),
        ("groups", statement("Allow", "id.example", any, "id.example:groups", "guests")),
    ] {
        site.create_role(role, &statement).await.unwrap();
        let denying = json!([trust("Federated", "id.example"), with(statement, "Effect", "Deny")]);
        site.create_role(&format!("not-{role}"), &denying).await.unwrap();
    }
    let negated =
        statement("Allow", "id.example", "StringNotEquals", "id.example:groups", "guests");
    site.create_role("other-groups", &negated).await.unwrap();
}

fn request(site: &Site, subject: &str) -> Value {
    let token = site.signer.sign(json!({
        "iss": ISSUER, "aud": "a", "sub": subject, "realm_access": { "roles": ["ops"] },
        "_claim_names": { "groups": "src1" },
    }));
    json!({ "session_name": "one", "web_identity_token": token })
}

pub(super) async fn assume(site: &Site, subject: &str, role: &str) -> Result<Value, Status> {
    site.root
        .call("Access/AssumeRoleWithWebIdentity", with(request(site, subject), "role", role))
        .await
}

/// The roles that admit a person whose groups the provider left out.
async fn admitting(site: &Site) -> Vec<&'static str> {
    let mut roles = Vec::new();
    for role in ROLES {
        match assume(site, "ann", role).await {
            Ok(_) => roles.push(role),
            denied => refused(denied, DENIED, ""),
        }
    }
    roles
}

#[tokio::test(flavor = "multi_thread")]
async fn trust_policies_can_name_the_final_slash_and_nested_claims() {
    let site = Site::new("extended-names").await;
    prepare(&site).await;
    assert_eq!(admitting(&site).await, ["slash", "nested"]);
    refused(assume(&site, "ann", "groups").await, DENIED, "left out the claim groups");
    let mixed = statement("Deny", "id.example", "StringEquals", "id.example/:sub", "ann");
    site.create_role("mixed", &json!([trust("Federated", "id.example"), mixed])).await.unwrap();
    refused(assume(&site, "ann", "mixed").await, DENIED, "");

    // The same statement means nothing for a provider whose URL has no slash.
    let put = "identity-provider put https://plain.example --audience a --keys keys.json";
    site.shell().expect_output(put, 0, "");
    let mixed = statement("Deny", "plain.example", "StringEquals", "plain.example/:sub", "ann");
    refused(site.create_role("ignored", &mixed).await, "MALFORMED_POLICY", "has no final slash");
    site.write("mixed.json", document(&mixed));
    site.shell().expect_output("policy lint mixed.json --kind trust --strict", 1, "no final slash");
    let accepted =
        site.create_role("advised", &trust("Federated", "plain.example/")).await.unwrap();
    assert!(accepted["advice"].to_string().contains("has no final slash"));
    site.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refused_sign_in_leaves_an_event_at_a_limited_rate() {
    let site = Site::new("refused-sign-ins").await;
    prepare(&site).await;
    let shell = site.shell();
    refused(assume(&site, "ann", "misspelt").await, DENIED, "");
    shell.expect_output("audit explain", 0, "there is no role misspelt");
    shell.expect_output("lock-out id.example#ann", 0, "");
    let listed = site.administer("Iam/ListAssumableRoles", request(&site, "ann")).await;
    let said = shell.expect_output(
        &format!("audit explain {}", text(&listed["request_id"])),
        0,
        "is locked out",
    );
    assert!(said.contains("id.example#ann"), "{said}");

    let began = std::time::Instant::now();
    for _ in 0..60 {
        refused(assume(&site, "bob", "flood").await, DENIED, "");
    }
    let allowed = 11 + began.elapsed().as_secs();
    let events = site.administer("Audit/ListEvents", json!({ "limit": 1000 })).await.to_string();
    let recorded = events.matches("no role flood").count() as u64;
    assert!((10..=allowed).contains(&recorded));
    crate::refusals::wait_for_counts(&site.administrator(), 60 - recorded).await;
    site.finish().await;
}
