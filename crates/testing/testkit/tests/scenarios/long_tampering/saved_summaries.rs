//! After a start, a search uses the summaries that the node saved, and is right whatever they say.

use std::{collections::BTreeSet, fs, time::Duration};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use strongroom_base::limits;
use strongroom_testkit::{Caller, Cluster, wait};
use strongroom_wire::v1::{
    CreateKeyRequest, KeyFilter, KeyState, ListKeysRequest, Tag, TagFilter, TagResourceRequest,
};

const PATIENCE: Duration = Duration::from_mins(2);
/// More than one page of a search may decrypt.
const KEYS: usize = limits::KEYS_SCAN_MAX + 4000;
const TAG: &str = "a-name-that-no-file-shows";

fn tags() -> Vec<Tag> {
    vec![Tag { tag_key: TAG.to_owned(), tag_value: String::new() }]
}

async fn tag(caller: &Caller, key_id: &str) {
    let request =
        TagResourceRequest { key_id: key_id.to_owned(), tags: tags(), ..Default::default() };
    caller.keys().tag_resource(request).await.unwrap();
}

/// The keys that fit, and the number of pages.
async fn search(caller: &Caller, filter: &KeyFilter) -> (BTreeSet<String>, usize) {
    let (mut found, mut marker, mut pages) = (BTreeSet::new(), String::new(), 0);
    while pages == 0 || !marker.is_empty() {
        let request =
            ListKeysRequest { limit: 1000, marker, filter: Some(filter.clone()), ..<_>::default() };
        let page = caller.keys().list_keys(request).await.unwrap().into_inner();
        found.extend(page.keys.into_iter().map(|key| key.key_id));
        (marker, pages) = (page.next_marker, pages + 1);
    }
    (found, pages)
}

#[tokio::test(flavor = "multi_thread")]
async fn old_swapped_and_damaged_summaries_hide_no_key() {
    let cluster = Cluster::builder("summaries").nodes(1).serving().await.unwrap();
    let (node, folder) = (cluster.node(1), cluster.node(1).data_dir().join("summaries"));
    let caller = cluster.administrator(node);
    let creations = stream::iter(0..KEYS).map(|_| caller.create_key(""));
    let keys: Vec<String> = creations.buffer_unordered(128).try_collect().await.unwrap();
    tag(&caller, &keys[0]).await;
    let wanted = vec![TagFilter { tag_key: TAG.to_owned(), tag_values: Vec::new() }];
    let by_tag = KeyFilter { tags: wanted, ..KeyFilter::default() };
    let by_state =
        KeyFilter { key_states: vec![KeyState::Disabled.into()], ..KeyFilter::default() };
    assert_eq!(search(&caller, &by_tag).await.0, [keys[0].clone()].into());
    let old = wait::until("nearly all keys are saved", PATIENCE, || async {
        let mut files = Vec::new();
        for file in fs::read_dir(&folder)? {
            let path = file?.path();
            files.push((fs::read(&path)?, path));
        }
        let bytes: usize = files.iter().map(|(bytes, _)| bytes.len()).sum();
        anyhow::ensure!(bytes > KEYS * 42, "{bytes} bytes");
        Ok(files)
    });
    let old = old.await.unwrap();

    let (mut tagged, mut disabled) = (BTreeSet::from([keys[0].clone()]), BTreeSet::new());
    for pair in keys[1..].chunks(2).take(20) {
        tag(&caller, &pair[0]).await;
        caller.set_enabled(&pair[1], false).await.unwrap();
        let request = CreateKeyRequest { tags: tags(), ..CreateKeyRequest::default() };
        let new = caller.keys().create_key(request).await.unwrap().into_inner();
        tagged.extend([pair[0].clone(), new.key_metadata.unwrap().key_id]);
        disabled.insert(pair[1].clone());
    }
    // After an orderly stop, the scrub sees the changes. After a kill, the Raft log repeats them.
    for (is_killed, damaged) in [(true, 0), (false, 0), (false, old.len())] {
        if is_killed { node.kill() } else { node.stop(PATIENCE).await }.unwrap();
        for (position, (bytes, path)) in old.iter().enumerate() {
            let written = match position % 3 {
                _ if position >= damaged => bytes,
                0 => &bytes[..bytes.len() / 2],
                1 => &old[position - 1].0,
                _ => &[][..],
            };
            fs::write(path, written).unwrap();
        }
        cluster.restart_and_unseal(node).await.unwrap();
        let caller = cluster.administrator(node);
        let (found, pages) = search(&caller, &by_tag).await;
        assert_eq!(found, tagged);
        assert!(damaged > 0 || pages == 1, "it decrypted all keys again");
        assert_eq!(search(&caller, &by_state).await.0, disabled);
    }
    cluster.finish().await.unwrap();
}
