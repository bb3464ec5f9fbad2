//! Nobody but its holder sees a share.

use age::secrecy::ExposeSecret as _;
use strongroom_testkit::faults::files_under;

use super::*;

pub(super) const NAMES: [&str; 5] = ["alice", "bob", "carol", "dave", "erin"];

/// Starts nodes that are not initialised, with the key file `file`.
pub(super) async fn uninitialised(name: &str) -> Site {
    let keys = TempDir::new().unwrap();
    Site {
        cluster: with_key_file(Cluster::builder(name), &keys, "file")
            .fixed_ports()
            .start()
            .await
            .unwrap(),
        props: Props { keys },
    }
}

/// Writes `NAME.key` and `NAME.pub`. Every other one is post-quantum.
#[expect(deprecated, reason = "most people have classic keys")]
fn make_keys(site: &Site) {
    for (at, name) in NAMES.iter().enumerate() {
        let (classic, hybrid) = (age::x25519::Identity::generate(), age::pq::Identity::generate());
        let pairs = [
            (classic.to_string(), classic.to_public().to_string()),
            (hybrid.to_string(), hybrid.to_public().to_string()),
        ];
        let (secret, public) = &pairs[at % 2];
        fs::write(site.path(&format!("{name}.key")), secret.expose_secret()).unwrap();
        fs::write(site.path(&format!("{name}.pub")), format!("\u{feff}# {name}\r\n{public}\r\n"))
            .unwrap();
    }
}

pub(super) fn holders(names: &[&str]) -> String {
    names.iter().map(|name| format!("--holder {name}={name}.pub")).collect::<Vec<_>>().join(" ")
}

fn share(folder: &str, name: &str) -> String {
    format!("--share-file {folder}/share-{name}.age --identity {name}.key")
}

/// No file of nodes or operators, and nothing that was printed, has a share.
pub(super) fn require_no_share(site: &Site, said: &str) {
    assert!(!said.to_lowercase().contains("strongroom-share-") && !said.contains("srt_"), "{said}");
    let files = files_under(site.cluster.folder()).unwrap();
    assert!(!files.is_empty());
    for file in files {
        let text = String::from_utf8_lossy(&fs::read(&file).unwrap_or_default()).to_lowercase();
        assert!(!text.contains("strongroom-share-"), "{}", file.display());
    }
}

mod extended {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn shares_go_to_their_holders_at_init_and_at_a_rekey() {
        let site = uninitialised("holders").await;
        make_keys(&site);
        let init = format!("init --share-dir out --token-holder alice {}", holders(&NAMES));
        for (flags, text) in [
            ("--shares 4", "each share needs one"),
            ("--holder frank=alice.pub", "key of another holder"),
            ("--holder frank=alice.key", "this is a secret key"),
            ("--holder ../frank=bob.pub", "a name must have"),
            ("--unsealer other", "has no [[unsealers]]"),
        ] {
            assert!(!site.says(&format!("{init} {flags}"), 1, text).contains("AGE-SECRET"));
        }
        let mut said = site.says(&init, 0, "out/administrator-token.age");
        site.says("unseal --share-file out/share-bob.age", 1, "add --identity");
        site.says(
            "unseal --share-file out/share-bob.age --identity dave.key",
            1,
            "for another key",
        );
        said += &site.says(
            &format!("share verify --offline {}", share("out", "bob")),
            0,
            "Share 2 of 5",
        );
        said +=
            &site.says(&format!("unseal {} {}", share("out", "alice"), share("out", "bob")), 0, "");
        site.says("status", 2, "node-2 is waiting for 1 of carol, dave, erin");
        site.says(&format!("share verify {}", share("out", "erin")), 1, "SEALED");
        said += &site.says(&format!("unseal {}", share("out", "dave")), 0, "unsealed");
        said += &site.says(&format!("share verify {}", share("out", "erin")), 0, "(erin)");
        let shown = site.says("status", 0, "carol never");
        assert!(!shown.contains("erin never") && !shown.contains("within a year"), "{shown}");

        site.says("rekey begin --shares 3 --share-dir new", 1, "encrypted for alice, bob, carol");
        let two = format!("rekey begin --share-dir new {}", holders(&NAMES[..2]));
        site.says(&two, 1, "two shares have no default threshold");

        // Who only takes over a name is shown as that.
        let begin = "rekey begin --threshold 2 --share-dir new --no-wait --holder alice=alice.pub --holder bob=erin.pub";
        let enter = site.begins(begin, "ANOTHER one than before");
        site.says(&format!("{enter} --show"), 0, "A share goes to alice");
        site.says(&begin.replace("erin.pub", "bob.pub"), 1, "REKEY_UNDER_WAY");
        let begin = begin.replace("erin.pub", "bob.pub");
        let (earlier, enter) = (enter, site.begins(&format!("{begin} --discard"), "as before"));
        site.says(&format!("{earlier} {}", share("out", "alice")), 1, "REKEY_NOT_FOUND");
        for name in ["alice", "carol", "erin"] {
            said += &site.says(&format!("{enter} {}", share("out", name)), 0, "agrees to this");
        }
        said += &site.says(&begin, 0, "share-bob.age");
        let folder = format!("new/epoch-2-{}", &enter.split(' ').nth(3).unwrap()[..8]);
        said += &site.says(
            &format!("{enter} {} {}", share(&folder, "alice"), share(&folder, "bob")),
            0,
            "in force",
        );
        site.says(&format!("share verify {}", share("out", "erin")), 1, "SHARE_OLD_EPOCH");
        // A holder's new file has the new share, and needs no update.
        let verify = format!(
            "share verify --share-file {folder}/bob-epoch-2.holder --identity bob.key --yes"
        );
        let verified = site.says(&verify, 0, "intact and current");
        assert!(!verified.contains("needs an update"), "{verified}");

        let access = site.begins("emergency-access begin --name ann --token-out ann", "");
        said += &site.says(
            &format!("{access} {} {}", share(&folder, "bob"), share(&folder, "alice")),
            0,
            "works now",
        );
        site.says("--token-file ann backup create backup.srb", 0, "");
        site.says("--token-file ann audit list --operation VerifyShare", 0, "SHARE_OLD_EPOCH");
        let verify = format!("backup verify backup.srb {}", share(&folder, "alice"));
        site.says(&verify, 1, "needs 2 of them");
        site.says(&format!("{verify} {}", share("out", "bob")), 1, "does not open this backup");
        said +=
            &site.says(&format!("{verify} {}", share(&folder, "bob")), 0, "the given ones open it");

        let replace = format!(
            "backup replace-secrets backup.srb {} {} --old-ca {} --to replaced --share-dir third",
            share(&folder, "alice"),
            share(&folder, "bob"),
            site.cluster.pki().ca_path().display()
        );
        site.says(&replace, 1, "the new ones need holders");
        said += &site.says(&format!("{replace} {}", holders(&NAMES[..3])), 0, "Any 2 of the 3");
        require_no_share(&site, &said);
        site.cluster.finish().await.unwrap();
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn an_unsealer_of_init_acts_only_when_the_shares_are_stored_and_warns_until_they_are_verified()
     {
        let site = uninitialised("init-unsealer").await;
        make_keys(&site);
        // Its answer is lost.
        let mut seal = site
            .cluster
            .node(1)
            .caller_as(strongroom_testkit::TestIdentity::Operator)
            .unwrap()
            .seal();
        let (init_token, unsealers) = (vec![7; 32], vec!["file".to_owned()]);
        let lost = strongroom_wire::v1::InitRequest {
            shares: 3,
            threshold: 2,
            init_token: init_token.clone(),
            unsealers,
            ..<_>::default()
        };
        seal.init(lost).await.unwrap();
        site.stay_sealed(&NODES).await;
        let confirm = |init_token: &[u8], seal_epoch| strongroom_wire::v1::ConfirmInitRequest {
            init_token: init_token.to_vec(),
            seal_epoch,
        };
        seal.confirm_init(confirm(&[8; 32], 1)).await.unwrap_err();
        seal.confirm_init(confirm(&init_token, 2)).await.unwrap_err();

        fs::write(site.path("init-token"), "07".repeat(32)).unwrap();
        let init = format!(
            "init --init-token-file init-token --unsealer file --token-holder bob {}",
            holders(&NAMES[..3])
        );
        site.says(&init, 1, "--share-dir");
        require_no_share(
            &site,
            &site.says(&format!("{init} --share-dir out"), 0, "The cluster serves"),
        );
        site.cluster.node(1).wait_warning("holders", true).await.unwrap();
        site.says(&format!("share verify {}", share("out", "alice")), 0, "");
        site.says("status", 0, "1 share was verified within a year");
        site.says(&format!("share verify {}", share("out", "carol")), 0, "");
        site.cluster.node(3).wait_warning("holders", false).await.unwrap();
        let metrics = site.cluster.node(3).fetch("/metrics").await.unwrap().1;
        assert!(
            metrics
                .contains(r#"strongroom_share_proved_timestamp_seconds{holder="bob",share="2"} 0"#),
            "{metrics}"
        );

        // The init token lifts no later mark.
        site.says("seal --all", 0, "");
        seal.confirm_init(confirm(&init_token, 2)).await.unwrap();
        site.stay_sealed(&NODES).await;
        site.cluster.finish().await.unwrap();
    }
}
