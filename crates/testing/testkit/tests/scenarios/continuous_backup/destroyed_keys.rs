//! A backup has no byte of material that was deleted before it, or its header says so.

use strongroom_testkit::scan::CanaryScanner;

use super::*;
use crate::{disk::Disk, extended::deleted_material::sealed_material};

/// A key whose material is in a table file, and a scanner for its encrypted bytes.
async fn stored_key(site: &Site) -> (String, CanaryScanner) {
    let key = site.import_key("");
    let node = site.cluster.node(1);
    node.stop(PATIENCE).await.unwrap();
    let scanner =
        CanaryScanner::new(&sealed_material(&Disk::open(node, site.cluster.pki()).unwrap(), &key));
    site.start().await;
    (key, scanner)
}

mod extended {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn backups_made_just_after_a_deletion_have_no_byte_of_the_material() {
        let site = Site::new(Cluster::builder("destroyed").nodes(1)).await;
        for folder in ["old", "new", "before", "after"] {
            fs::create_dir(site.folder.path().join(folder)).unwrap();
        }
        site.protect("PLACE/old");
        for (folder, command) in [
            ("after", "backup create PLACE/after"),
            ("new", "backup schedule update PLACE/new --continuous"),
        ] {
            let (key, scanner) = stored_key(&site).await;
            let has_it = |folder: &str| {
                !scanner.folder(&site.folder.path().join(folder)).unwrap().0.is_empty()
            };
            site.says("backup create PLACE/before", 0, "");
            assert!(has_it("before") && has_it("old"));
            site.says(&format!("key delete-material {key}"), 0, "");
            site.says(command, 0, "");
            site.create_key().await;
            assert!(
                !site
                    .says(&format!("backup verify PLACE/{folder}"), 0, "")
                    .contains("may still have")
            );
            assert!(!has_it(folder), "{command}");
        }
        site.cluster.finish().await.unwrap();
    }
}

mod long_continuous_backup {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn a_node_that_cannot_erase_makes_the_backup_anyway_and_says_what_it_has() {
        let site = Site::new(Cluster::builder("roomy").nodes(1)).await;
        let (key, scanner) = stored_key(&site).await;
        let full = site
            .copy(Cluster::builder("full").set("limits", "disk_reserve_bytes", 1_i64 << 50))
            .await;
        full.says(&format!("key delete-material {key}"), 0, "");
        assert!(full.says("backup create PLACE", 0, "may still have").contains(&key));
        assert!(!scanner.folder(full.folder.path()).unwrap().0.is_empty());
        full.says("backup verify PLACE", 0, &key);
        full.schedule_backups(&site.with_place("PLACE")).await;
        full.says("backup schedule show", 0, &key);
        full.cluster.node(1).wait_warning("erasure", true).await.unwrap();
        full.cluster.finish().await.unwrap();
        site.cluster.finish().await.unwrap();
    }
}
