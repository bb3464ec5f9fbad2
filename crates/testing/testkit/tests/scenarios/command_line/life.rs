//! The life of a key: rotation, last use, deletion.

use serde_json::Value;

use super::{ADMINISTRATOR, ANN, ORDERS, call::field, site::Workspace, uses::Keys};

/// A waiting period, in days and in milliseconds.
const WEEK: (&str, u64) = ("7d", 7 * 86_400_000);

async fn administrate(site: &Workspace, arguments: &[&str]) -> Value {
    site.call(&[&["key"], arguments].concat()).with_token(ADMINISTRATOR).prints().await
}

pub(super) async fn of_a_key(site: &Workspace, keys: &Keys) {
    rotation(site, &keys.first).await;
    deletion(site, &keys.second).await;
}

async fn rotation(site: &Workspace, key: &str) {
    site.call(&["key", "rotate", key]).with_token(ORDERS).refused("ACCESS_DENIED: ").await;
    let rotated = administrate(site, &["rotate", key]).await;
    assert!(field(&rotated, "key_id").ends_with(key), "{rotated}");
    administrate(site, &["enable-rotation", key, "--duration", "90d"]).await;

    let page = administrate(site, &["rotations", key]).await;
    assert_eq!(page["key_rotation_enabled"], true);
    assert_eq!(page["rotation_period_in_days"], 90);
    assert!(page["next_rotation_date_ms"].as_u64() > Some(0), "{page}");
    let versions = page["rotations"].as_array().unwrap();
    let seen = versions.iter().map(|it| (it["current"] == true, field(it, "rotation_type")));
    assert_eq!(seen.collect::<Vec<_>>(), [(false, "-"), (true, "ON_DEMAND")]);
    // The data that was encrypted so far, and decrypted again.
    assert!(versions[0]["use_count"].as_u64() > Some(5), "{page}");
    assert!(versions[0]["last_used_ms"].as_u64() > Some(0), "{page}");
    assert_eq!((&versions[1]["use_count"], &versions[1]["last_used_ms"]), (&0.into(), &0.into()));

    let first = administrate(site, &["rotations", key, "--limit", "1"]).await;
    assert_eq!(first["truncated"], true);
    let marker = ["rotations", key, "--marker", field(&first, "next_marker")];
    let rest = administrate(site, &marker).await;
    assert_eq!(rest["rotations"].as_array().unwrap()[..], versions[1..]);

    // The old version decrypts, the new one encrypts.
    let open = ["decrypt", "--in", "dk.wrapped", "--context", "table=orders", "--force"];
    let open = site.call(&[&open[..], &["--out", "dk.again"]].concat()).with_token(ORDERS);
    open.succeeds().await;
    assert_eq!(site.read("dk.again"), site.read("dk.plain"));
    let make = ["data-key", "--key-id", key, "--without-plaintext"];
    site.call(&make).with_token(ORDERS).succeeds().await;
    let last = administrate(site, &["last-usage", key]).await["key_last_usage"].clone();
    assert_eq!(field(&last, "operation"), "GenerateDataKeyWithoutPlaintext");
    assert_eq!(last["key_version"], 2);

    administrate(site, &["disable-rotation", key]).await;
    let call = site.call(&["key", "rotations", key]).with_token(ANN);
    let shown = call.succeeds().await;
    assert!(shown.text().contains("Not rotated automatically"), "{}", shown.text());
}

async fn deletion(site: &Workspace, key: &str) {
    let schedule = ["key", "schedule-deletion", key, "--duration", WEEK.0];
    site.call(&schedule).with_token(ORDERS).refused("ACCESS_DENIED: ").await;
    let scheduled = site.call(&schedule).with_token(ADMINISTRATOR).succeeds().await;
    assert!(scheduled.text().contains("will be deleted at"), "{}", scheduled.text());
    // A caller re-encrypted data under it.
    assert!(scheduled.stderr.contains("(Decrypt)"), "{}", scheduled.stderr);
    let again = site.call(&schedule).with_token(ADMINISTRATOR);
    again.refused("KEY_STATE_INVALID: ").await;

    let described = administrate(site, &["describe", key]).await["key_metadata"].clone();
    assert_eq!(field(&described, "key_state"), "PendingDeletion");
    let wait = described["deletion_date_ms"].as_u64().unwrap() - now_ms();
    assert!((WEEK.1 - 600_000..=WEEK.1).contains(&wait), "{wait}");
    let make = ["data-key", "--key-id", key, "--without-plaintext"];
    site.call(&make).with_token(ORDERS).refused("KEY_STATE_INVALID: ").await;

    let back = administrate(site, &["cancel-deletion", key]).await;
    assert_eq!(field(&back, "key_state"), "Disabled");
    administrate(site, &["enable", key]).await;
    site.call(&make).with_token(ORDERS).succeeds().await;
    let nothing = site.call(&["cluster", "erase"]).with_token(ADMINISTRATOR).succeeds().await;
    assert_eq!(nothing.text().matches("nothing was ever deleted").count(), 3, "{}", nothing.text());
}

fn now_ms() -> u64 {
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap();
    now.as_millis().try_into().unwrap()
}
