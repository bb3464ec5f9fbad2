//! The console's pages about keys. Each test runs one script, which starts an emulator of its own.

use strongroom_testkit::{SkewedClock, acquire_cluster_slot};

use super::cluster::{run, script};

async fn run_with_emulator(name: &str) {
    let Some(mut command) = script(name) else { return };
    let library = SkewedClock::library().expect("libfaketime is installed");
    let _slot = acquire_cluster_slot().await;
    // The script learns the address when its emulator has started.
    run(command.env("CONSOLE_NODES", "").env("LIBFAKETIME", library));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_keys_page_leads_into_and_out_of_each_state_and_shows_its_results() {
    run_with_emulator("key-page.mjs").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn all_of_1200_keys_are_searched_sorted_and_exported_and_deleted_ones_are_certified() {
    run_with_emulator("inventory.mjs").await;
}
