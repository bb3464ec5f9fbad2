//! Ceremonies that wait are seen, and can be ended.

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn status_shows_each_waiting_ceremony_and_after_a_cancel_no_share_completes_it() {
    const REKEY: &str = "rekey begin --shares 2 --threshold 2 --share-dir new --no-wait";
    let site = Site::new("cancelled", &["file"]).await;
    for begin in [
        REKEY,
        "emergency-access begin --name ann --token-out ann",
        "unsealer add file",
        "maintenance open",
    ] {
        let cancel = format!("{} cancel", begin.split_once(' ').unwrap().0);
        let enter = site.begins(begin, "");
        site.says(&format!("{enter} --share-file share-1"), 0, "");
        site.as_administrator(&cancel, 1, "operator's certificate");
        assert!(site.says("status", 0, &cancel).contains("with 1 of 2 shares"));
        let closed = site.says("maintenance close", 0, "No maintenance window is open");
        assert_eq!(closed.contains("still waits for shares"), begin == "maintenance open");
        site.says(&cancel, 0, "Cancelled");
        site.says(&format!("{enter} --share-file share-2"), 1, "NOT_FOUND");
    }
    site.says(REKEY, 1, "has cancelled this rekey");
    site.says("rekey cancel", 1, "no such ceremony");
    site.says(&format!("{REKEY} --discard"), 0, "");
    assert_eq!(site.events("CancelCeremony").await.len(), 4);

    let silent = site.cluster.node(3);
    let warning = format!("{} did not say whether", silent.client_address().unwrap());
    silent.pause().unwrap();
    site.serves_without(3).await;
    site.says("maintenance close", 0, &warning);
    silent.resume().unwrap();
    site.cluster.finish().await.unwrap();
}
