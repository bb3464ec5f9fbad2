//! After access was taken away, a command says what remains, and fails if it has named an end state.

use super::{effective_access::when, *};

const STILL: &str = "ann can still call Encrypt on the key";

impl Site {
    /// Creates the key `orders`, and the user `ann`, who can encrypt with it by a grant.
    async fn with_granted_key(name: &str) -> (Self, String, Person) {
        let site = Self::new(name).await;
        let key = site.aliased_key("orders").await;
        let ann = site.user("ann", &allow("kms:Sign")).await;
        site.run_all(&["grant create orders --user ann --operation Encrypt --name kept"]);
        (site, key, ann)
    }

    fn write_policy(&self, file: &str, statements: &Value) {
        self.write(file, document(statements));
    }

    /// Runs a command that must succeed without a warning.
    fn run_quietly(&self, line: &str) {
        let said = self.shell().expect_output(line, 0, "");
        assert!(!said.contains("warning"), "{line}: {said}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_changed_document_is_compared_by_its_decisions() {
    let (site, key, _) = Site::with_granted_key("removed-statements").await;
    let encrypt = allow("kms:Encrypt");
    let of_tenant =
        |tenant| when(encrypt.clone(), "StringEquals", "kms:EncryptionContext:tenant", tenant);
    site.write_policy("both.json", &json!([encrypt, allow("kms:Decrypt")]));
    site.write_policy("reordered.json", &json!([allow("kms:Decrypt"), encrypt]));
    site.write_policy("a.json", &of_tenant("a"));
    site.write_policy("b.json", &of_tenant("b"));
    site.write_policy("none.json", &allow("kms:Sign"));
    site.write("everybody.json", key_policy(encrypt.clone()));
    site.write("nobody.json", key_policy(allow("kms:Sign")));

    for line in [
        "policy put ann both.json",
        "policy put ann reordered.json",
        "key policy put orders everybody.json",
    ] {
        site.run_quietly(line);
    }
    for line in [
        // No document names ann, neither before nor after.
        "key policy put orders nobody.json",
        "policy put ann a.json",
        "policy put ann b.json",
        "policy put ann none.json",
    ] {
        let said = site.shell().expect_output(line, 0, STILL);
        assert!(!said.contains("Decrypt"), "{line}: {said}");
    }

    // One of two statements goes, and the result is for a program.
    site.run_all(&["grant revoke orders --user ann --name kept"]);
    let on_key = with(encrypt.clone(), "Resource", format!("arn:aws:kms:*:*:key/{key}"));
    site.write_policy("two.json", &json!([on_key, allow("kms:*crypt")]));
    site.write_policy("one.json", &allow("kms:*crypt"));
    site.run_quietly("policy put ann two.json");
    assert!(text(&site.json("policy put ann one.json")["warnings"][0]).contains(STILL));
    assert_eq!(site.json("policy put ann none.json"), json!({}));
    site.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn tags_aliases_trust_policies_files_and_undos_are_checked() {
    let (site, _, _) = Site::with_granted_key("removed-facts").await;
    site.aliased_key("other").await;
    let encrypt = || allow("kms:Encrypt");
    let statements = json!([
        when(encrypt(), "StringEquals", "aws:PrincipalTag/t", "x"),
        when(encrypt(), "StringEquals", "aws:ResourceTag/t", "x"),
        when(encrypt(), "ForAnyValue:StringEquals", "kms:ResourceAliases", "alias/live"),
    ]);
    site.put("ann", &statements).await.unwrap();
    let file = |policies: Value, users: Value| {
        json!({ "owner": "ops", "policies": policies, "users": users }).to_string()
    };
    site.write(
        "with.json",
        file(
            json!({ "all": document(&encrypt()) }),
            json!({ "ann": { "policies": ["all", "ann"] } }),
        ),
    );
    site.write("without.json", file(json!({}), json!({ "ann": { "policies": ["ann"] } })));
    for (give, take) in [
        ("user tag ann t=x", "user untag ann t"),
        ("user tag ann t=x", "user tag ann t=y"),
        ("key tag set orders t=x", "key tag remove orders t"),
        ("alias create live orders", "alias update live other"),
        ("alias update live orders", "alias delete live"),
        ("apply with.json", "apply without.json --prune"),
    ] {
        assert!(!site.shell().expect_output(give, 0, "").contains("can still"), "{give}");
        site.shell().expect_output(take, 0, STILL);
    }

    let colleague = site.token("colleague", "ROLE_ADMINISTRATOR").await;
    let tags = json!({ "principal": "ann", "tags": [{ "tag_key": "t", "tag_value": "x" }] });
    colleague.call("Policies/TagUser", tags).await.unwrap();
    let (_, undone) = site.undo_all("--since 1h --by colleague");
    assert!(undone["warnings"].to_string().contains(STILL), "{undone:#}");

    site.run_all(&["grant revoke orders --user ann --name kept"]);
    for role in ["day", "night"] {
        site.role(role, &trust("AWS", &arn("user/ann")), &encrypt()).await;
    }
    site.write_policy("closed.json", &trust("AWS", &arn("user/root")));
    site.shell().expect_output(
        "role update day --trust closed.json",
        0,
        "after sts:AssumeRole on role/night",
    );
    site.run_quietly("role update night --trust closed.json");
    site.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_command_that_names_an_end_state_fails_until_it_is_reached() {
    let (site, key, ann) = Site::with_granted_key("end-states").await;
    let (shell, disallow) = (site.shell(), "key disallow orders --user ann");
    site.put("ann", &allow(json!(["kms:Encrypt", "kms:DescribeKey"]))).await.unwrap();
    site.role("night", &trust("AWS", &arn("user/ann")), &allow("kms:Encrypt")).await;
    shell.expect_output(disallow, 3, STILL);
    let (code, again) = site.json_and_code(disallow);
    assert!(code == 3 && text(&again["warnings"][0]).contains(STILL), "{again}");
    shell.expect_output(&format!("{disallow} --operation Decrypt"), 0, "nothing was changed");
    shell.expect_output(
        &format!("{disallow} --operation DescribeKey"),
        3,
        "can still call DescribeKey",
    );
    site.run_all(&["policy detach ann --user ann"]);
    shell.expect_output(disallow, 3, "after sts:AssumeRole on role/night");
    site.run_all(&["policy detach role-night --role night"]);
    site.run_quietly(disallow);
    assert!(!ann.can_encrypt(&key).await);

    // Another tenant's grant is not the access that is named.
    let tenant = |name| format!("orders --user ann --context-subset tenant={name}");
    site.run_all(&[&format!("key allow {}", tenant("a")), &format!("key allow {}", tenant("b"))]);
    shell.expect_output(&format!("key disallow {}", tenant("a")), 0, "revoked from the grants");
    shell.expect_output(&format!("key disallow {}", tenant("B")), 1, "matches these options");
    site.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_approved_removal_ends_like_the_command_that_asked_for_it() {
    let (site, _, _) = Site::with_granted_key("end-states-approved").await;
    let shell = site.shell();
    site.put("ann", &allow("kms:Decrypt")).await.unwrap();
    let cannot_check = json!([allow("*"), deny("strongroom:ListKeyUsers")]);
    site.user("clerk", &cannot_check).await;
    site.write_policy("none.json", &allow("kms:Sign"));
    site.run_all(&[
        "access-key create clerk --token-out clerk",
        "key allow orders --user ann",
        "team create bank --token-out bank",
        "team share orders --team bank --operation Encrypt,Decrypt",
    ]);
    site.require_second_person().await;
    for (caller, line, code, words) in [
        ("", "key disallow orders --user ann --operation GenerateDataKey", 0, "done"),
        ("", "key disallow orders --user ann --operation Decrypt", 3, "ann can still call Decrypt"),
        ("", "team unshare orders --team bank --operation Decrypt", 0, "done"),
        ("--token-file clerk ", "team unshare orders --team bank", 3, "not checked"),
        // This one names no end state.
        ("--token-file clerk ", "policy put ann none.json", 0, "not checked"),
    ] {
        shell.expect_output(&format!("{caller}{line}"), 1, "approv");
        let [change] = site.approve_all().await.try_into().unwrap();
        shell.expect_output(&format!("{caller}approval complete {change}"), code, words);
    }
    site.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_check_that_could_not_run_is_neither_silence_nor_success() {
    let (site, _, _) = Site::with_granted_key("removal-few-rights").await;
    let rights = json!(["kms:DescribeKey", "kms:*Grant*", "kms:*Resource*"]);
    site.user("clerk", &allow(rights)).await;
    site.run_all(&["access-key create clerk --token-out clerk", "key tag set orders t=x"]);
    let clerk = |line, code, words| {
        site.shell().expect_output(&format!("--token-file clerk {line}"), code, words)
    };
    clerk("key tag remove orders t", 0, "not checked");
    clerk("key disallow orders --user ann", 3, "not checked");
    assert_eq!(site.json("grant list orders")["grants"], json!([]));
    // Neither of these can have taken access away.
    for line in ["key tag remove orders t", "grant create orders --user ann --operation Encrypt"] {
        assert!(!clerk(line, 0, "").contains("not checked"), "{line}");
    }

    // A team's lead sees enough to know that nobody has lost anything.
    site.run_all(&["team create bank --token-out bank"]);
    for line in [
        "key create --alias bank/one --tag team=bank",
        "key allow bank/one --user bank-app --token-out app",
        "key tag set bank/one stage=test",
        "key disallow bank/one --user bank-app",
    ] {
        site.run_quietly(&format!("--token-file bank {line}"));
    }
    site.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn revoking_a_users_tokens_ends_every_session_that_it_began() {
    let site = Site::new("tokens-and-sessions").await;
    site.run_all(&["user create ann", "user create bob"]);
    let (ann, bob) =
        (site.token("ann", "ROLE_POLICY").await, site.token("bob", "ROLE_POLICY").await);
    for user in ["ann", "bob"] {
        site.give(user, &allow("sts:AssumeRole")).await;
    }
    for role in ["first", "second"] {
        site.role(role, &trust("AWS", ACCOUNT), &allow("sts:AssumeRole")).await;
    }
    let assume = async |caller: &Caller, role: &str| {
        let request = json!({ "role": role, "session_name": "one" });
        site.person(&caller.call("Access/AssumeRole", request).await.unwrap()).grpc
    };
    let first = assume(&ann, "first").await;
    let (chained, of_bob) = (assume(&first, "second").await, assume(&bob, "first").await);
    let works = async |caller: &Caller| caller.call("Access/WhoAmI", json!({})).await.is_ok();
    assert!(works(&first).await && works(&chained).await);

    site.run_quietly("token revoke --user ann");
    assert!(!works(&ann).await && !works(&first).await && !works(&chained).await);
    assert!(works(&of_bob).await);
    site.run_quietly("token revoke --user ann");
    site.run_all(&["access-key create ann --token-out ann"]);
    site.shell().expect_output(
        "token revoke --user ann",
        3,
        "ann can still call with an access key",
    );

    // Without the right to end sessions, the end state is not reached.
    let rights = json!([allow("strongroom:*"), deny("strongroom:RevokeSessions")]);
    site.user("clerk", &rights).await;
    site.run_all(&["access-key create clerk --token-out clerk"]);
    for line in ["token revoke --user bob", "user revoke bob"] {
        site.shell().expect_output(
            &format!("--token-file clerk {line}"),
            3,
            "sessions were not ended",
        );
    }
    assert!(!works(&bob).await && works(&of_bob).await);
    site.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_way_of_removing_an_approver_warns_if_too_few_are_left() {
    let site = Site::new("last-approver").await;
    site.user("bystander", &allow("kms:Encrypt")).await;
    let ways =
        ["token revoke --user a0", "user revoke a1", "role detach a2 administrator", "lock-out a3"];
    for name in ["a0", "a1", "a2", "a3"] {
        site.run_all(&[
            &format!("token create --user {name} --role administrator --token-out given-{name}"),
            &format!("--token-file given-{name} token renew --token-out {name}"),
        ]);
    }
    site.require_second_person().await;
    // With root and second, enough are left.
    for line in ways {
        assert!(!site.shell().expect_output(line, 0, "").contains("can approve"), "{line}");
    }
    site.shell().expect_output("token revoke --user second", 0, "one approver is left");
    for line in ["role detach second administrator", "user revoke a0", "lock-out a1"] {
        site.shell().expect_output(line, 0, "fewer than two people can approve changes");
    }
    site.run_quietly("user revoke bystander");
    site.finish().await;
}
