//! Aliases, tags and lists on real nodes: a change takes effect when it is acknowledged, and forged
//! markers are refused.

use std::{
    collections::BTreeSet,
    sync::Arc,
    time::{Duration, Instant},
};

use data_encoding::BASE64URL_NOPAD;
use parking_lot::Mutex;
use strongroom_testkit::{
    Caller, Cluster, ExplainFailure as _, StatusExt as _, evidence, rounds::rounds, wait,
};
use strongroom_wire::v1::{
    CreateAliasRequest, CreateKeyRequest, DeleteAliasRequest, EncryptRequest, EventFilter,
    KeyFilter, KeyState, ListAliasesRequest, ListKeysRequest, ListKeysResponse,
    ListResourceTagsRequest, Tag, TagFilter, TagResourceRequest, UntagResourceRequest,
    UpdateAliasRequest, UpdateKeyDescriptionRequest,
};
use tonic::Status;

const PATIENCE: Duration = Duration::from_mins(1);
const ALIAS: &str = "alias/shop/orders";
/// Uses that begin after an acknowledgement, on each node.
const USES_AFTER: usize = 5;

async fn create_alias(caller: &Caller, name: &str, key_id: &str) -> Result<(), Status> {
    let (alias_name, target_key_id) = (name.to_owned(), key_id.to_owned());
    let request = CreateAliasRequest { alias_name, target_key_id };
    caller.keys().create_alias(request).await.map(drop)
}

async fn update_alias(caller: &Caller, name: &str, key_id: &str) -> Result<(), Status> {
    let (alias_name, target_key_id) = (name.to_owned(), key_id.to_owned());
    let request = UpdateAliasRequest { alias_name, target_key_id };
    caller.keys().update_alias(request).await.map(drop)
}

async fn create_tagged(caller: &Caller, tags: &[(&str, &str)]) -> String {
    let request = CreateKeyRequest { tags: tags_of(tags), ..CreateKeyRequest::default() };
    let response = caller.keys().create_key(request).await.explain("CreateKey").unwrap();
    response.into_inner().key_metadata.unwrap().key_id
}

fn tags_of(tags: &[(&str, &str)]) -> Vec<Tag> {
    let tag = |(key, value): &(&str, &str)| Tag {
        tag_key: (*key).to_owned(),
        tag_value: (*value).to_owned(),
    };
    tags.iter().map(tag).collect()
}

/// A use by the alias: when it was invoked, and the key that was used.
struct Use {
    node: u64,
    invoked: Instant,
    key_arn: String,
}

/// Uses the alias until it is told to stop; refused calls are not counted.
async fn keep_using(caller: Caller, uses: Arc<Mutex<Vec<Use>>>) {
    loop {
        let invoked = Instant::now();
        let request = EncryptRequest {
            key_id: ALIAS.to_owned(),
            plaintext: b"an order".to_vec(),
            ..EncryptRequest::default()
        };
        match caller.crypto().encrypt(request).await {
            Ok(answer) => {
                let key_arn = answer.into_inner().key_id;
                uses.lock().push(Use { node: caller.node, invoked, key_arn });
            }
            Err(_) => tokio::time::sleep(Duration::from_millis(10)).await,
        }
    }
}

async fn page(
    caller: &Caller,
    filter: Option<KeyFilter>,
    marker: &str,
) -> Result<ListKeysResponse, Status> {
    let marker = marker.to_owned();
    let request = ListKeysRequest { limit: 2, marker, filter, ..<_>::default() };
    caller.keys().list_keys(request).await.map(tonic::Response::into_inner)
}

fn tagged(key: &str, values: &[&str]) -> KeyFilter {
    let tag_values = values.iter().map(ToString::to_string).collect();
    let tags = vec![TagFilter { tag_key: key.to_owned(), tag_values }];
    KeyFilter { tags, ..KeyFilter::default() }
}

/// Ids of all keys that fit.
async fn found(caller: &Caller, filter: &KeyFilter) -> BTreeSet<String> {
    let (mut found, mut marker) = (BTreeSet::new(), String::new());
    loop {
        let page = page(caller, Some(filter.clone()), &marker).await.explain("ListKeys").unwrap();
        found.extend(page.keys.into_iter().map(|key| key.key_id));
        marker = page.next_marker;
        if marker.is_empty() {
            return found;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_node_finds_keys_by_what_was_acknowledged_on_another() {
    let cluster = Cluster::builder("search").serving().await.unwrap();
    let tenant = cluster.tenant().await.unwrap();
    let administrators = cluster.callers(&tenant.administrator);
    let auditors = cluster.callers(&tenant.auditor);
    let key = create_tagged(&administrators[0], &[("env", "test")]).await;
    let only = BTreeSet::from([key.clone()]);
    let disabled =
        KeyFilter { key_states: vec![KeyState::Disabled.into()], ..KeyFilter::default() };
    let named = KeyFilter { alias_name: "alias/shop/".to_owned(), ..KeyFilter::default() };
    for round in 0..rounds(5) {
        let administrator = &administrators[round % 3];
        let value = format!("value {round}");
        let tags = tags_of(&[("env", &value)]);
        let request = TagResourceRequest { key_id: key.clone(), tags, ..Default::default() };
        administrator.keys().tag_resource(request).await.explain("TagResource").unwrap();
        administrator.set_enabled(&key, round % 2 == 1).await.explain("a switch").unwrap();
        let alias = format!("alias/shop/{round}");
        create_alias(administrator, &alias, &key).await.explain("CreateAlias").unwrap();
        for auditor in &auditors {
            assert_eq!(found(auditor, &tagged("env", &[&value])).await, only);
            assert_eq!(found(auditor, &tagged("env", &["test"])).await, BTreeSet::new());
            assert_eq!(found(auditor, &disabled).await.contains(&key), round % 2 == 0);
            assert_eq!(found(auditor, &named).await, only);
        }
        let request = DeleteAliasRequest { alias_name: alias };
        administrator.keys().delete_alias(request).await.explain("DeleteAlias").unwrap();
        for auditor in &auditors {
            assert_eq!(found(auditor, &named).await, BTreeSet::new());
        }
    }
    let request = UntagResourceRequest { key_id: key.clone(), tag_keys: vec!["env".to_owned()] };
    administrators[0].keys().untag_resource(request).await.explain("UntagResource").unwrap();
    assert_eq!(found(&auditors[2], &tagged("env", &[])).await, BTreeSet::new());
    let request = UpdateKeyDescriptionRequest { key_id: key, description: "orders".to_owned() };
    administrators[1].keys().update_key_description(request).await.explain("a change").unwrap();
    let request = ListKeysRequest { details: true, ..ListKeysRequest::default() };
    let all = auditors[0].keys().list_keys(request).await.explain("ListKeys").unwrap();
    let details = all.into_inner().keys.into_iter().filter_map(|key| key.details);
    assert_eq!(details.filter(|details| details.description == "orders").count(), 1);
    cluster.finish().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn aliases_and_tags_have_aws_s_limits_and_pages() {
    let cluster = Cluster::builder("name-limits").nodes(1).serving().await.unwrap();
    let tenant = cluster.tenant().await.unwrap();
    let administrator = cluster.administrator(cluster.node(1));
    let key_id = tenant.key_id.clone();
    for number in 0..50 {
        let alias = format!("alias/{number:02}");
        create_alias(&administrator, &alias, &key_id).await.explain("CreateAlias").unwrap();
    }
    let refused =
        async |name: &str| create_alias(&administrator, name, &key_id).await.unwrap_err().reason();
    assert_eq!(refused("alias/more").await, "LIMIT_EXCEEDED");
    assert_eq!(refused("alias/07").await, "ALIAS_EXISTS");
    assert_eq!(refused("alias/aws/s3").await, "INVALID_ARGUMENT");
    assert_eq!(refused("alias/strongroom/x").await, "INVALID_ARGUMENT");
    for of in ["", &key_id] {
        let (mut names, mut sizes, mut marker) = (BTreeSet::new(), Vec::new(), String::new());
        loop {
            let request = ListAliasesRequest {
                key_id: of.to_owned(),
                limit: 20,
                marker,
                ..Default::default()
            };
            let page = administrator.keys().list_aliases(request).await.explain("a page").unwrap();
            let page = page.into_inner();
            sizes.push(page.aliases.len());
            names.extend(page.aliases.into_iter().map(|alias| alias.alias_name));
            marker = page.next_marker;
            if marker.is_empty() {
                break;
            }
        }
        assert_eq!((sizes, names.len()), (vec![20, 20, 10], 50));
    }

    let numbered: Vec<_> = (0..50).map(|number| format!("tag {number:02}")).collect();
    let many: Vec<_> = numbered.iter().map(|key| (key.as_str(), "")).collect();
    let tag = async |tags: &[(&str, &str)]| {
        let request = TagResourceRequest {
            key_id: key_id.clone(),
            tags: tags_of(tags),
            ..Default::default()
        };
        administrator.keys().tag_resource(request).await.map(drop).map_err(|s| s.reason())
    };
    assert_eq!(tag(&many).await, Ok(()));
    assert_eq!(tag(&[("more", "")]).await, Err("LIMIT_EXCEEDED".to_owned()));
    assert_eq!(tag(&[("aws:more", "")]).await, Err("INVALID_ARGUMENT".to_owned()));
    assert_eq!(tag(&[]).await, Err("INVALID_ARGUMENT".to_owned()));
    let request =
        ListResourceTagsRequest { key_id: key_id.clone(), limit: 30, marker: String::new() };
    let first = administrator.keys().list_resource_tags(request).await.unwrap().into_inner();
    let marker = first.next_marker;
    assert!(!marker.contains("tag") && first.tags.len() == 30);
    let request = ListResourceTagsRequest { key_id, limit: 30, marker };
    let rest = administrator.keys().list_resource_tags(request).await.unwrap().into_inner();
    assert_eq!((rest.tags.len(), rest.tags[0].tag_key.as_str()), (20, "tag 30"));
    assert!(!rest.truncated);

    let text = |number: usize, chars: usize| format!("{number:02}{}", "字".repeat(chars - 2));
    let tags = (0..50).map(|n| Tag { tag_key: text(n, 128), tag_value: text(n, 256) });
    let description = "\u{10ffff}".repeat(8192);
    let request =
        CreateKeyRequest { description, tags: tags.collect(), ..CreateKeyRequest::default() };
    administrator.keys().create_key(request).await.explain("the longest request").unwrap();
    cluster.finish().await.unwrap();
}

mod extended {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn no_use_invoked_after_an_acknowledged_update_of_its_alias_goes_to_the_old_key() {
        let cluster = Cluster::builder("alias-update").serving().await.unwrap();
        let tenant = cluster.tenant().await.unwrap();
        let administrators = cluster.callers(&tenant.administrator);
        let keys = [tenant.key_id.clone(), administrators[0].create_key("another").await.unwrap()];
        create_alias(&administrators[0], ALIAS, &keys[0]).await.explain("CreateAlias").unwrap();
        let uses = Arc::new(Mutex::new(Vec::new()));
        // Two for each node: while one use is being decided, another is already invoked there.
        let users = [cluster.callers(&tenant.user), cluster.callers(&tenant.user)].concat();
        let using: Vec<_> = users
            .into_iter()
            .map(|user| tokio::spawn(keep_using(user, Arc::clone(&uses))))
            .collect();

        for round in 0..rounds(6) {
            let key = &keys[(round + 1) % 2];
            let killed = if round % 3 == 2 { Some(cluster.leader().await.unwrap()) } else { None };
            if let Some(leader) = &killed {
                leader.kill().unwrap();
            }
            let mut turn = round;
            wait::until("the alias names the other key", PATIENCE, || {
                turn += 1;
                let administrator = administrators[turn % administrators.len()].clone();
                async move { update_alias(&administrator, ALIAS, key).await.explain("UpdateAlias") }
            })
            .await
            .unwrap();
            let acknowledged = Instant::now();
            let running: Vec<u64> = cluster.running().iter().map(|node| node.id).collect();
            wait::until("uses on every node", PATIENCE, || async {
                let uses = uses.lock();
                for node in &running {
                    let later = |one: &&Use| one.node == *node && one.invoked >= acknowledged;
                    let count = uses.iter().filter(later).count();
                    anyhow::ensure!(count >= USES_AFTER, "node {node}: {count}");
                }
                Ok(())
            })
            .await
            .unwrap();
            for one in uses.lock().iter().filter(|one| one.invoked >= acknowledged) {
                assert!(
                    one.key_arn.ends_with(key),
                    "round {round}: {} on {}",
                    one.key_arn,
                    one.node
                );
            }
            if let Some(leader) = &killed {
                cluster.restart_and_unseal(leader).await.unwrap();
            }
        }

        let request = DeleteAliasRequest { alias_name: ALIAS.to_owned() };
        let administrator = &administrators[1];
        administrator.keys().delete_alias(request).await.explain("DeleteAlias").unwrap();
        let deleted = Instant::now();
        for user in cluster.callers(&tenant.user) {
            let status = user.data_key(ALIAS, &[]).await.unwrap_err();
            assert_eq!(status.reason(), "ALIAS_NOT_FOUND");
        }
        using.iter().for_each(tokio::task::JoinHandle::abort);
        assert!(uses.lock().iter().all(|one| one.invoked < deleted), "a use by a deleted alias");

        // The record says by which name, and is found by it.
        let auditor = cluster.node(2).caller().with_token(&tenant.auditor);
        create_alias(administrator, ALIAS, &keys[1]).await.explain("CreateAlias").unwrap();
        let filter = EventFilter { key_id: ALIAS.to_owned(), ..EventFilter::default() };
        let events = evidence::events(&auditor, filter).await.unwrap();
        let used = events.iter().find(|event| event.operation == "Encrypt").unwrap();
        assert_eq!(used.key_id, keys[1]);
        assert_eq!(used.parameters["alias_name"], ALIAS);
        cluster.finish().await.unwrap();
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_marker_outlives_its_leader_and_nobody_else_can_make_one() {
        let cluster = Cluster::builder("markers").serving().await.unwrap();
        let tenant = cluster.tenant().await.unwrap();
        let administrator = cluster.administrator(cluster.node(1));
        let mut made = BTreeSet::new();
        for _ in 0..5 {
            made.insert(create_tagged(&administrator, &[("env", "prod")]).await);
        }
        let filter = || Some(tagged("env", &["prod"]));
        let leader = cluster.leader().await.unwrap();
        let first = page(&leader.caller().with_token(&tenant.auditor), filter(), "").await.unwrap();
        assert!(first.truncated && first.keys.len() == 2);
        leader.kill().unwrap();
        cluster.leader().await.unwrap();

        let survivor = cluster.running()[0].caller().with_token(&tenant.auditor);
        let marker = first.next_marker;
        let mut forged = BASE64URL_NOPAD.decode(marker.as_bytes()).unwrap();
        assert!(!first.keys.iter().any(|key| marker.contains(&key.key_id)));
        let last = forged.len() - 1;
        forged[last] ^= 1;
        let forged = BASE64URL_NOPAD.encode(&forged);
        let id = first.keys[1].key_id.clone();
        for (marker, filter) in [
            (forged.as_str(), filter()),
            (&id, filter()),
            (&marker[..marker.len() - 4], filter()),
            // Of another listing.
            (&marker, None),
            (&marker, Some(tagged("env", &["test"]))),
        ] {
            let status = page(&survivor, filter, marker).await.unwrap_err();
            assert_eq!(status.reason(), "INVALID_ARGUMENT", "{marker}: {status:?}");
            assert!(status.message().starts_with("marker "), "{status:?}");
        }
        let request =
            ListAliasesRequest { marker: marker.clone(), ..ListAliasesRequest::default() };
        let status = survivor.keys().list_aliases(request).await.unwrap_err();
        assert_eq!(status.reason(), "INVALID_ARGUMENT");

        let (mut listed, mut marker) = (first.keys, marker);
        while !marker.is_empty() {
            let page = page(&survivor, filter(), &marker).await.explain("ListKeys").unwrap();
            assert!(listed.len() <= made.len(), "pages without end");
            listed.extend(page.keys);
            marker = page.next_marker;
        }
        let listed: Vec<_> = listed.into_iter().map(|key| key.key_id).collect();
        assert!(listed.is_sorted());
        assert_eq!(listed.into_iter().collect::<BTreeSet<_>>(), made);
        cluster.restart_and_unseal(&leader).await.unwrap();
        cluster.finish().await.unwrap();
    }
}
