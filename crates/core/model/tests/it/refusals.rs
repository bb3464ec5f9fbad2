//! Which refusals are only counted beyond their caller's budget, and how small their events are.

use std::sync::Arc;

use strongroom_audit::{AuditEventKind, LeafOutcome, Operation, Reason};
use strongroom_base::{KeyId, limits};
use strongroom_crypto::{Context, SecretBytes, TokenSecret};
use strongroom_model::{
    BatchResults, CreateKey, Decision, DecisionOutcome, DecryptBatchRequest, DecryptRequest,
    DecryptionResult, EncryptRequest, ReEncryptBatchRequest, ReEncryptRequest, Refusal,
    RefusalCounts, Role, Tags, create_key, decrypt, decrypt_batch, encode_transaction, encrypt,
    migration::VERSION_PREVIOUS, re_encrypt, re_encrypt_batch, record_refusal_counts, shorten_text,
};
use strongroom_operations::SHORTENED_MARKER;
use strongroom_state::TransactionVerdict;

use crate::world::{World, circumstances, context, key_ref};

/// A user, a key, and a ciphertext under it with the context `tenant=a`.
struct Setting {
    world: World,
    root: TokenSecret,
    user: TokenSecret,
    key: KeyId,
    blob: Vec<u8>,
}

fn tenant(name: &str) -> Arc<Context> {
    context(&[("tenant", name)])
}

fn junk(context: Arc<Context>) -> DecryptRequest {
    DecryptRequest::new(vec![0xff; 100], context, None).unwrap()
}

fn missing_key(number: u8) -> KeyId {
    KeyId::from_bytes([number; 16])
}

impl Setting {
    fn new() -> Self {
        let (mut world, root) = World::new();
        let user = world.token(&root, "app", Role::User, 0);
        let key = world.key(&root);
        let plaintext = SecretBytes::copy_from(b"x");
        let request = EncryptRequest::new(key_ref(key), plaintext, tenant("a")).unwrap();
        let encrypted =
            world.administer(&user, |ctx, by, entropy| encrypt(ctx, by, &request, entropy));
        Self { world, root, user, key, blob: encrypted.unwrap().blob }
    }

    fn request(&self, tenant_name: &str) -> DecryptRequest {
        DecryptRequest::new(self.blob.clone(), tenant(tenant_name), None).unwrap()
    }

    fn decrypt(&self, by: &TokenSecret, request: &DecryptRequest) -> Decision {
        let now = &self.world.now;
        decrypt(&now.context(), &now.login(by), request).unwrap().decision
    }

    fn re_encrypt(&self, source: DecryptRequest, destination: KeyId) -> Decision {
        let request = ReEncryptRequest::new(source, key_ref(destination), tenant("b"));
        let now = &self.world.now;
        let mut entropy = now.entropy.clone();
        re_encrypt(&now.context(), &now.login(&self.user), &request, &mut entropy).unwrap().decision
    }

    fn batch(
        &self,
        items: Vec<DecryptRequest>,
        is_over_budget: bool,
    ) -> DecisionOutcome<BatchResults<DecryptionResult>> {
        let mut caller = self.world.now.login(&self.user);
        caller.is_over_refusal_budget = is_over_budget;
        let request = DecryptBatchRequest::new(items).unwrap();
        decrypt_batch(&self.world.now.context(), &caller, &request).unwrap()
    }

    /// Commits `decision`, and returns the size of its audit record.
    fn record(&mut self, decision: &Decision) -> usize {
        assert_eq!(self.world.propose(decision), TransactionVerdict::Admitted);
        let encoded = encode_transaction(decision, &circumstances(), [5; 16], &mut self.world.now);
        let record = encoded.unwrap().transaction.records.remove(0);
        record.leaf.len() + record.body.len()
    }
}

#[test]
fn only_refusals_that_used_no_key_material_are_limited() {
    let mut setting = Setting::new();
    let auditor = setting.world.token(&setting.root, "auditor", Role::Auditor, 0);
    let (user, right) = (&setting.user, setting.request("a"));
    let dry_run = right.clone().dry_run(true);
    for (case, decision, is_limited) in [
        ("allowed", setting.decrypt(user, &right), false),
        ("a wrong context", setting.decrypt(user, &setting.request("b")), false),
        ("a dry run", setting.decrypt(user, &dry_run), false),
        ("a wrong source", setting.re_encrypt(setting.request("b"), setting.key), false),
        ("random bytes", setting.decrypt(user, &junk(tenant("a"))), true),
        ("a denial", setting.decrypt(&auditor, &right), true),
        ("a denied dry run", setting.decrypt(&auditor, &dry_run), true),
        ("a missing destination", setting.re_encrypt(right.clone(), missing_key(9)), true),
        ("a batch of junk", setting.batch(vec![junk(tenant("a")); 3], true).decision, true),
    ] {
        assert_eq!(decision.is_limited_refusal(), is_limited, "{case}");
        assert_eq!(decision.limited_bytes(500), if is_limited { 500 } else { 0 }, "{case}");
    }
}

#[test]
fn beyond_the_budget_a_batch_serves_and_records_all_items_but_the_limited_ones() {
    let mut setting = Setting::new();
    let items =
        vec![setting.request("a"), junk(tenant("a")), setting.request("b"), junk(tenant("c"))];
    assert_eq!(setting.batch(items.clone(), false).decision.limited_bytes(400), 200);

    let decided = setting.batch(items, true);
    let refusals = Vec::from_iter(decided.result.unwrap().items.into_iter().map(Result::err));
    let limit = Some(Refusal::DenialLimit);
    assert_eq!(refusals, [None, limit.clone(), Some(Refusal::InvalidCiphertext), limit]);
    assert_eq!(decided.decision.event.left_out_positions(), [1, 3].into());
    assert_eq!(decided.decision.limited_bytes(400), 0);
    setting.record(&decided.decision);
    let event = setting.world.newest_event();
    assert_eq!((event.outcome, event.item_count), (LeafOutcome::Success, 2));
    let items = event.private.unwrap().items;
    assert_eq!(Vec::from_iter(items.iter().map(|item| &*item.reason)), ["", "INVALID_CIPHERTEXT"]);
}

#[test]
fn a_batch_records_both_sides_of_each_re_encryption_and_counts_its_refusal_once() {
    let mut setting = Setting::new();
    let decide = |setting: &Setting, count: usize, is_over_budget: bool| {
        let items = [
            (junk(tenant("a")), setting.key),
            (setting.request("a"), missing_key(9)),
            (setting.request("wrong"), setting.key),
            (setting.request("a"), setting.key),
        ];
        let items = items.into_iter().take(count);
        let items =
            items.map(|(source, key)| ReEncryptRequest::new(source, key_ref(key), tenant("b")));
        let request = ReEncryptBatchRequest::new(items.collect()).unwrap();
        let now = &setting.world.now;
        let mut caller = now.login(&setting.user);
        caller.is_over_refusal_budget = is_over_budget;
        re_encrypt_batch(&now.context(), &caller, &request, &mut now.entropy.clone()).unwrap()
    };
    let count_of = |setting: &mut Setting, counts: &RefusalCounts| {
        let decision = record_refusal_counts(&setting.world.now.context(), counts).unwrap();
        setting.record(&decision);
        setting.world.newest_event().detail[0].1.clone()
    };

    let decided = decide(&setting, 4, false);
    setting.record(&decided.decision);
    let event = setting.world.newest_event();
    assert_eq!((event.outcome, event.item_count), (LeafOutcome::Success, 4));
    let items = event.private.unwrap().items;
    let (damaged, missing) = ("INVALID_CIPHERTEXT", "KEY_NOT_FOUND");
    assert_eq!(
        Vec::from_iter(items.iter().map(|item| &*item.reason)),
        [damaged, damaged, missing, missing, damaged, damaged, "", ""]
    );
    assert_eq!([&items[6].context, &items[7].context], [tenant("a").pairs(), tenant("b").pairs()]);
    let moved = decided.result.unwrap().items.pop().unwrap().unwrap();
    let request = DecryptRequest::new(moved.blob, tenant("b"), None).unwrap();
    assert_eq!(setting.decrypt(&setting.user, &request).event.outcome(), LeafOutcome::Success);

    // Beyond the budget, a pair is left out as a whole, so that the others keep their sides.
    let decision = decide(&setting, 4, true).decision;
    assert_eq!(decision.event.left_out_positions(), [0, 1].into());
    setting.record(&decision);
    let event = setting.world.newest_event();
    assert_eq!((event.item_count, event.private.unwrap().items.len()), (2, 4));
    let counts = RefusalCounts::of_left_out_items(&decision.event, &circumstances());
    assert_eq!(count_of(&mut setting, &counts), "2");

    let decision = decide(&setting, 2, true).decision;
    assert!(decision.is_limited_refusal());
    let counts = RefusalCounts::of_call(&decision.event, &[], &circumstances());
    assert_eq!(count_of(&mut setting, &counts), "2");
}

#[test]
fn the_event_of_a_refusal_is_small_whatever_the_shape_of_its_context() {
    let mut setting = Setting::new();
    let long = "字".repeat(2600);
    let many = |count: usize, value: &str| {
        Vec::from_iter((0..count).map(|number| (number.to_string(), value.to_owned())))
    };
    for mut pairs in [
        many(1, &long),
        vec![(long.clone(), String::new())],
        many(63, &"v".repeat(110)),
        [many(62, ""), vec![("long".to_owned(), "v".repeat(1000))]].concat(),
    ] {
        pairs.push(("tenant".to_owned(), "a".to_owned()));
        let decision =
            setting.decrypt(&setting.user, &junk(Arc::new(Context::new(pairs).unwrap())));
        assert!(setting.record(&decision) < 1600);
        let kept = setting.world.newest_event().private.unwrap().context;
        assert!(kept.contains(&("tenant".to_owned(), "a".to_owned())));
        assert!(kept.iter().any(|(name, _)| name == SHORTENED_MARKER));
    }
    let shortened = shorten_text(&long);
    assert!(shortened.starts_with("字字字") && shortened != shorten_text(&format!("{long}!")));
}

#[test]
fn a_denied_creation_keeps_only_some_of_its_tags() {
    let mut setting = Setting::new();
    let tags = (0..limits::TAGS_OF_KEY_MAX).map(|number| (number.to_string(), "v".repeat(200)));
    let request = CreateKey::new(String::new(), 0, 0, String::new()).unwrap();
    let request = request.with_tags(Tags::new("tags", tags).unwrap());
    let now = &setting.world.now;
    let decided =
        create_key(&now.context(), &now.login(&setting.user), &request, &mut now.entropy.clone());
    assert!(setting.record(&decided.unwrap().decision) < 1800);
    let parameters = setting.world.newest_event().private.unwrap().parameters;
    assert!(parameters.iter().any(|(name, _)| name == "denial_cause"));
}

#[test]
fn refused_items_share_little_room_and_hide_no_context_of_an_allowed_one() {
    let mut setting = Setting::new();
    let padded = |number| junk(tenant(&format!("{number}{}", "v".repeat(900))));
    let mut items = Vec::from_iter((2..limits::BATCH_ITEMS_MAX).map(padded));
    items.extend([junk(tenant("a")), setting.request("a")]);
    let decision = setting.batch(items, false).decision;
    assert!(setting.record(&decision) < 24 * 1024);
    let items = setting.world.newest_event().private.unwrap().items;
    assert!(!items[0].context_omitted && items[100].context_omitted);
    assert_eq!(items[255].context, tenant("a").pairs());
}

#[test]
fn any_number_of_refusals_becomes_one_bounded_event_that_loses_no_count() {
    let mut setting = Setting::new();
    let counts_of = |decision: Decision| {
        RefusalCounts::of_call(&decision.event, &decision.additional_events, &circumstances())
    };
    let mut counts = counts_of(setting.batch(vec![junk(tenant("a")); 5], true).decision);
    for number in 1..=200 {
        counts.merge(counts_of(setting.re_encrypt(setting.request("a"), missing_key(number))));
    }
    let decision = record_refusal_counts(&setting.world.now.context(), &counts).unwrap();
    assert!(setting.record(&decision) < 4096);
    let event = setting.world.newest_event();
    assert_eq!((event.kind, event.operation), (AuditEventKind::Denial, Operation::CountRefusals));
    assert_eq!(event.outcome, LeafOutcome::Refused(Reason::DenialLimit));
    assert_eq!(event.detail, [("count", "205".to_owned())]);
    let private = event.private.unwrap();
    assert_eq!(private.principal_name, "app");
    let count = |operation, key| {
        let mut items = private.items.iter();
        items
            .find(|item| (item.operation, item.key) == (Some(operation), key))
            .map(|item| item.count)
    };
    assert_eq!(count(Operation::DecryptBatch, None), Some(5));
    assert_eq!(count(Operation::ReEncrypt, Some(missing_key(1))), Some(1));
    assert_eq!(private.items.iter().map(|item| item.count).sum::<u64>(), 205);
    assert_eq!(setting.world.events_of(missing_key(1)).len(), 1);

    let (previous, _) = World::of_version(VERSION_PREVIOUS);
    assert!(record_refusal_counts(&previous.now.context(), &counts).is_none());
}
