//! `changes undo` puts things back, asks first, and names what it can't.

use super::*;

impl Site {
    /// Runs `changes undo` with consent to every step, and returns its exit code and result.
    pub(super) fn undo_all(&self, filter: &str) -> (i32, Value) {
        let (_, plan) = self.json_and_code(&format!("changes undo {filter} --dry-run"));
        let steps = plan["steps"].as_array().unwrap_or_else(|| panic!("{plan}"));
        let consent =
            steps.iter().filter_map(|step| Some(format!(" --allow={}", step["id"].as_str()?)));
        self.json_and_code(&format!("changes undo {filter} --yes{}", String::from_iter(consent)))
    }

    /// Runs commands as the administrator `bob`, who is created first.
    fn make_mistakes(&self, lines: &[&str]) {
        self.run_all(&["token create --user bob --role administrator --token-out bob"]);
        for line in lines {
            self.run_all(&[&format!("--token-file bob {line}")]);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_undo_brings_back_a_key_and_the_access_of_a_deleted_user() {
    let site = Site::new("undo").await;
    let (named, granted) = (site.aliased_key("named").await, site.aliased_key("granted").await);
    let naming = with(allow("kms:*"), "Principal", json!({ "AWS": [ACCOUNT, arn("user/shop")] }));
    site.write("named.json", document(&naming));
    site.run_all(&[
        "user create shop",
        "key policy put named named.json",
        "grant create granted --user shop --operation Encrypt",
    ]);
    site.make_mistakes(&[
        "user delete shop",
        "key disable granted",
        "key schedule-deletion granted",
        "policy attach strongroom/Auditor --user bob",
    ]);
    let filter = "--since 1h --by bob";
    let script = site.shell().expect_output(
        &format!("changes {filter} --commands"),
        0,
        "does not match a new one",
    );
    let order =
        ["user create shop", "key cancel-deletion", "# strongroom key enable", "grant create"];
    assert!(order.map(|words| script.find(words).expect(&script)).is_sorted(), "{script}");

    site.shell().expect_output(&format!("changes undo {filter}"), 1, "nothing was changed");
    let said =
        site.shell().expect_output(&format!("changes undo {filter} --yes"), 3, "Not as it was");
    assert!(said.contains("user/bob, policy strongroom/Auditor: done"), "{said}");
    assert_eq!(site.json("key show granted")["key_metadata"]["key_state"], "Disabled");
    site.shell().expect_output("user show shop", 1, "");

    let (code, result) = site.undo_all(filter);
    assert_eq!(code, 0, "{result:#}");
    let shop = site
        .person(&site.administer("Access/CreateAccessKey", json!({ "principal": "shop" })).await);
    assert!(shop.can_encrypt(&named).await && shop.can_encrypt(&granted).await);
    site.shell().expect_output(&format!("changes undo {filter}"), 0, "There is nothing to undo");
    site.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_undo_waits_for_the_second_person_and_can_be_repeated() {
    let site = Site::new("undo-approval").await;
    let key = site.aliased_key("orders").await;
    let shop = site.user("shop", &deny("kms:Sign")).await;
    let grant = text(&site.json("grant create orders --user shop --operation Encrypt")["grant_id"]);
    site.require_second_person().await;
    let filter =
        format!("--since {}", jiff::Timestamp::now() + jiff::SignedDuration::from_millis(5));
    tokio::time::sleep(std::time::Duration::from_millis(10)).await;
    site.run_all(&[&format!("grant revoke orders {grant}"), "key disable orders"]);

    site.run_all(&["group create unwanted"]);

    // The grant needs the enabled key, and both are in one plan. Deleting the group waits for nobody.
    let (code, result) = site.undo_all(&filter);
    let states = result["steps"].to_string();
    assert!(
        code == 3
            && states.matches(r#""state":"waiting""#).count() == 2
            && states.contains(r#""state":"done""#),
        "{result:#}"
    );
    assert!(!shop.can_encrypt(&key).await);
    assert_eq!(site.approve_all().await.len(), 1);
    assert_eq!(site.undo_all(&filter).0, 0);
    assert!(shop.can_encrypt(&key).await);
    assert_eq!(site.undo_all(&filter).1["steps"], json!([]));
    site.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn steps_use_the_token_that_the_undo_has_read_from_a_pipe() {
    let site = Site::new("undo-pipe").await;
    site.aliased_key("orders").await;
    site.write("first.json", document(&allow("kms:Encrypt")));
    site.write("second.json", document(&allow("kms:Decrypt")));
    site.run_all(&["policy put shop first.json"]);
    // The step that puts the policy back reads it from its own standard input.
    site.make_mistakes(&["policy put shop second.json", "key disable orders", "group create new"]);
    site.run_all(&["group add new bob"]);

    let undo = "changes undo --since 1h --by bob";
    let (_, plan) = site.json_and_code(&format!("{undo} --dry-run"));
    let ids = plan["steps"].as_array().unwrap().iter().filter_map(|step| step["id"].as_str());
    let line = format!("{undo} --yes --allow {}", Vec::from_iter(ids).join(","));
    let (code, result) = site.json_with_piped_token(&site.shell(), &line);
    let step = |words: &str| {
        let mut steps = result["steps"].as_array().unwrap().iter();
        steps.find(|step| step["command"].to_string().contains(words)).expect(words)
    };
    assert_eq!(step("policy put")["state"], "done", "{result:#}");
    assert_eq!(step("key enable")["state"], "done", "{result:#}");
    site.shell().expect_output("policy show shop", 0, "kms:Encrypt");

    // A step that fails has the message of the same command, run alone.
    let (_, alone) = site.json_and_code("group delete new");
    assert_eq!((code, &step("group delete")["state"]), (3, &json!("failed")), "{result:#}");
    assert_eq!(step("group delete")["detail"], alone["error"]["message"], "{alone:#}");
    site.finish().await;
}
