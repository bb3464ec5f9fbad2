//! Multi-Region keys: two clusters that tell each other, with nothing in between.

use strongroom_base::{KeyId, KeyVersion, UnixMillis};
use strongroom_crypto::{SecretBytes, TokenSecret, TransferKey};
use strongroom_model::{
    CreateKey, DecryptRequest, EncryptRequest, KeyDescription, KeyRegionRequest, KeyState, KeyTask,
    KeyView, ReceivedKeySync, Refusal, Region, ReplicaKeySettings, Role, ScheduleKeyDeletion,
    SyncPlan, SyncRecipient, SyncResponse, create_key, decrypt, describe_key, encrypt,
    forget_region, prepare_sync, record_sync_response, regions_behind, replica_status,
    replicate_key, rotate_key_on_demand, schedule_key_deletion, set_approval_rule, sync_generation,
    synchronize_multi_region_key, update_primary_region,
};
use strongroom_state::TransactionVerdict;

use crate::{
    approvals::rule,
    world::{World, context, key_ref, tags},
};

/// A cluster, its administrator and a user.
struct Site {
    world: World,
    root: TokenSecret,
    user: TokenSecret,
}

impl Site {
    fn new(region: &str) -> Self {
        let (mut world, root) = World::new();
        world.now.cluster.region = Region::new(region).unwrap();
        let user = world.token(&root, "app", Role::User, 0);
        Self { world, root, user }
    }

    fn key(&mut self) -> KeyId {
        let request = CreateKey::new(String::new(), 0, 0, String::new()).unwrap();
        let request = request.with_multi_region(true).unwrap();
        let made =
            self.world.administer(&self.root, |ctx, by, it| create_key(ctx, by, &request, it));
        made.map(|view| view.id).unwrap_or_else(|refusal| panic!("{refusal}"))
    }

    fn view(&self, key: KeyId) -> KeyView {
        let by = self.world.now.login(&self.root);
        let view = describe_key(&self.world.now.context(), &by, &key_ref(key)).unwrap();
        view.unwrap_or_else(|refusal| panic!("{refusal}"))
    }

    fn encrypt(&mut self, key: KeyId) -> (Vec<u8>, KeyVersion) {
        let plaintext = SecretBytes::copy_from(b"text");
        let request = EncryptRequest::new(key_ref(key), plaintext, context(&[])).unwrap();
        let done = self.world.administer(&self.user, |ctx, by, it| encrypt(ctx, by, &request, it));
        let done = done.unwrap();
        (done.blob, done.key.version)
    }

    fn opens(&mut self, blob: &[u8]) -> bool {
        let request = DecryptRequest::new(blob.to_vec(), context(&[]), None).unwrap();
        let done = self.world.administer(&self.user, |ctx, by, _| decrypt(ctx, by, &request));
        done.is_ok_and(|done| done.plaintext.expose() == b"text")
    }

    fn replicate(&mut self, key: KeyId, region: &str) -> Result<(), Refusal> {
        let asked =
            KeyRegionRequest::new(key_ref(key), "replica_region", region.to_owned(), true).unwrap();
        let done = self.world.administer(&self.root, |ctx, by, _| replicate_key(ctx, by, &asked));
        done.map(drop)
    }

    fn hand_over(&mut self, key: KeyId, region: &str) -> Result<KeyId, Refusal> {
        let asked =
            KeyRegionRequest::new(key_ref(key), "primary_region", region.to_owned(), true).unwrap();
        self.world.administer(&self.root, |ctx, by, _| update_primary_region(ctx, by, &asked))
    }

    fn rotate(&mut self, key: KeyId) -> Result<String, Refusal> {
        self.world
            .administer(&self.root, |ctx, by, it| rotate_key_on_demand(ctx, by, &key_ref(key), it))
    }

    fn behind(&self, key: KeyId) -> Vec<String> {
        regions_behind(&self.world.now.context(), key).unwrap()
    }

    fn forget(&mut self, key: KeyId, region: &str) -> Result<(), Refusal> {
        let asked = KeyRegionRequest::new(key_ref(key), "region", region.to_owned(), true).unwrap();
        let done = self.world.administer(&self.root, |ctx, by, _| forget_region(ctx, by, &asked));
        done.map(drop)
    }

    fn schedule_deletion(&mut self, key: KeyId) -> Result<(), Refusal> {
        let request = ScheduleKeyDeletion::new(key_ref(key), 7).unwrap();
        let Self { world, root, .. } = self;
        let done = world.administer(root, |ctx, by, _| schedule_key_deletion(ctx, by, &request));
        done.map(drop)
    }

    /// What there is to tell another region, and the key pair for it.
    fn telling(&mut self, other: &Site, key: KeyId, is_new: bool) -> (SyncPlan, TransferKey) {
        let region = other.world.now.cluster.region.as_str().to_owned();
        let caller = other.world.now.login(&other.root);
        let known = replica_status(&other.world.now.context(), &caller, key).unwrap().unwrap();
        let pair = TransferKey::generate(&mut other.world.now.entropy.clone());
        let transfer =
            SyncRecipient { region: &region, public_key: pair.public_key(), status: known, is_new };
        let mut entropy = self.world.now.entropy.clone();
        let telling = prepare_sync(&self.world.now.context(), key, transfer, &mut entropy).unwrap();
        (telling.unwrap(), pair)
    }

    fn note(&mut self, key: KeyId, region: &str, answer: SyncResponse) {
        let noted = record_sync_response(&self.world.now.context(), key, region, answer).unwrap();
        if let Some(decision) = noted {
            assert_eq!(self.world.propose(&decision), TransactionVerdict::Admitted);
        }
    }

    /// Tells another region about a key, as a node does; `false`: its answer gets lost.
    fn send(
        &mut self,
        other: &mut Site,
        key: KeyId,
        new: bool,
        arrives: bool,
    ) -> Result<(), Refusal> {
        let prepared = self.telling(other, key, new);
        self.deliver(prepared, other, key, new, arrives)
    }

    /// Carries out a plan of [`Self::telling`]. Another one may have been carried out since.
    fn deliver(
        &mut self,
        (telling, pair): (SyncPlan, TransferKey),
        other: &mut Site,
        key: KeyId,
        new: bool,
        arrives: bool,
    ) -> Result<(), Refusal> {
        let region = other.world.now.cluster.region.as_str().to_owned();
        let (decision, told) = match telling {
            SyncPlan::Message(decision, told) => (decision, told),
            SyncPlan::AlreadyUpToDate(known) => {
                self.note(key, &region, SyncResponse::Applied(known));
                return Ok(());
            }
            SyncPlan::MaterialHeld => panic!("these regions hold no material"),
            SyncPlan::UnusablePublicKey => panic!("these regions send valid public keys"),
            SyncPlan::KeyDeleted => {
                let told = sync_generation(&self.world.now.context(), key).unwrap();
                self.note(key, &region, SyncResponse::KeyDeleted(told));
                return Err(Refusal::KeyNotFound);
            }
            SyncPlan::Behind | SyncPlan::Diverged => return Err(Refusal::IncorrectKeyMaterial),
        };
        assert_eq!(self.world.propose(&decision), TransactionVerdict::Admitted);
        let replica = new.then(|| ReplicaKeySettings {
            description: KeyDescription::new("replica".to_owned()).unwrap(),
            tags: tags(&[("a", "b")]),
            policy: None,
        });
        let received = ReceivedKeySync::decrypt(&pair, &told.metadata, &told.material, replica)?;
        let answer = other
            .world
            .administer(&other.root, |ctx, by, _| synchronize_multi_region_key(ctx, by, &received));
        answer?;
        if arrives {
            self.note(key, &region, SyncResponse::Applied(told.generation));
        }
        Ok(())
    }

    fn tell(&mut self, other: &mut Site, key: KeyId, new: bool) -> Result<(), Refusal> {
        self.send(other, key, new, true)
    }

    /// Tells until nothing is left.
    fn settle(&mut self, other: &mut Site, key: KeyId) {
        for _ in 0..4 {
            if !self.behind(key).is_empty() {
                self.tell(other, key, false).unwrap_or_else(|refusal| panic!("{refusal}"));
            }
        }
        assert!(self.behind(key).is_empty());
    }
}

/// A key in two regions.
fn replicated() -> (Site, Site, KeyId) {
    let (mut east, mut west) = (Site::new("east"), Site::new("west"));
    let key = east.key();
    east.replicate(key, "west").unwrap();
    east.tell(&mut west, key, true).unwrap_or_else(|refusal| panic!("{refusal}"));
    (east, west, key)
}

#[test]
fn each_region_decrypts_what_the_other_one_encrypted() {
    let (mut east, mut west, key) = replicated();
    assert!(key.to_string().starts_with("mrk-"));
    assert!(east.behind(key).is_empty());
    let (there, here) = (west.view(key), east.view(key));
    assert_eq!(there.description, "replica");
    assert_eq!(there.current_material, here.current_material);
    let (here, there) = (here.multi_region.unwrap(), there.multi_region.unwrap());
    assert!(here.is_primary && !there.is_primary);
    assert_eq!((here.primary, here.replicas), (there.primary, there.replicas));
    let (blob, _) = east.encrypt(key);
    assert!(west.opens(&blob));
    let (blob, _) = west.encrypt(key);
    assert!(east.opens(&blob));
    assert_eq!(east.replicate(key, "west"), Err(Refusal::ReplicaExists));
    assert_eq!(east.replicate(key, "east"), Err(Refusal::ReplicaExists));
}

#[test]
fn a_new_version_encrypts_only_once_every_region_has_it() {
    let (mut east, mut west, key) = replicated();
    east.rotate(key).unwrap();
    assert_eq!(east.encrypt(key).1, KeyVersion(1));
    assert_eq!(east.rotate(key), Err(Refusal::RotationInProgress { key }));
    assert_eq!(east.world.schedule()[0].task, KeyTask::SyncRegions);
    assert_eq!(east.behind(key), ["west"]);
    // The first message brings the material, the second one its use.
    east.tell(&mut west, key, false).unwrap_or_else(|refusal| panic!("{refusal}"));
    let (blob, version) = east.encrypt(key);
    assert_eq!(version, KeyVersion(2));
    assert_eq!(west.encrypt(key).1, KeyVersion(1));
    assert!(west.opens(&blob), "it does not encrypt with it yet");
    east.tell(&mut west, key, false).unwrap_or_else(|refusal| panic!("{refusal}"));
    assert!(east.behind(key).is_empty() && east.world.schedule().is_empty());
    let (blob, version) = west.encrypt(key);
    assert!(version == KeyVersion(2) && east.opens(&blob));
    assert!(matches!(west.rotate(key), Err(Refusal::OfPrimaryRegion { .. })));
    // Nothing waits any more, so another region can go on.
    east.hand_over(key, "west").unwrap();
    east.tell(&mut west, key, false).unwrap_or_else(|refusal| panic!("{refusal}"));
    west.rotate(key).unwrap();
}

#[test]
fn there_is_one_primary_region_also_while_it_changes() {
    let (mut east, mut west, key) = replicated();
    assert!(matches!(west.hand_over(key, "east"), Err(Refusal::OfPrimaryRegion { .. })));
    assert!(matches!(east.hand_over(key, "north"), Err(Refusal::InvalidArgument { .. })));
    east.hand_over(key, "west").unwrap();
    for site in [&mut east, &mut west] {
        assert!(matches!(site.rotate(key), Err(Refusal::OfPrimaryRegion { .. })));
    }
    assert_eq!(east.behind(key), ["west"]);
    east.tell(&mut west, key, false).unwrap_or_else(|refusal| panic!("{refusal}"));
    assert!(east.behind(key).is_empty() && west.behind(key).is_empty());
    west.rotate(key).unwrap();
    west.tell(&mut east, key, false).unwrap_or_else(|refusal| panic!("{refusal}"));
    west.tell(&mut east, key, false).unwrap_or_else(|refusal| panic!("{refusal}"));
    assert_eq!((west.encrypt(key).1, east.encrypt(key).1), (KeyVersion(2), KeyVersion(2)));
}

/// `UpdatePrimaryRegion` and the leader's background job can both send the handover.
#[test]
fn a_handover_that_arrives_twice_does_not_delay_a_rotation() {
    let (mut east, mut west, key) = replicated();
    east.hand_over(key, "west").unwrap();
    let copies = [east.telling(&west, key, false), east.telling(&west, key, false)];
    for copy in copies {
        east.deliver(copy, &mut west, key, false, false).unwrap();
        assert_eq!(west.behind(key), [""; 0]);
    }
    west.rotate(key).unwrap();
}

#[test]
fn a_repeated_handover_keeps_what_a_third_region_has_confirmed() {
    let (mut east, mut west, key) = replicated();
    let mut north = Site::new("north");
    east.replicate(key, "north").unwrap();
    east.tell(&mut north, key, true).unwrap();
    east.settle(&mut west, key);
    east.hand_over(key, "west").unwrap();
    let [first, second, third] = [(); 3].map(|()| east.telling(&west, key, false));
    for copy in [first, second] {
        east.deliver(copy, &mut west, key, false, false).unwrap();
        assert_eq!(west.behind(key), ["north"], "north does not know its new primary region");
    }
    west.tell(&mut north, key, false).unwrap();
    east.deliver(third, &mut west, key, false, false).unwrap();
    west.rotate(key).unwrap();
}

#[test]
fn a_primary_key_is_deleted_after_its_replicas() {
    let (mut east, mut west, key) = replicated();
    assert_eq!(east.schedule_deletion(key), Err(Refusal::KeyHasReplicas { key }));
    west.schedule_deletion(key).unwrap();
    while let Some(task) = west.world.schedule().first().copied() {
        west.world.stamp = west.world.stamp.max(task.due.0);
        west.world.now.node_time = UnixMillis(west.world.stamp);
        assert_eq!(west.world.carry_out_first(), Some(TransactionVerdict::Admitted));
    }
    assert_eq!(east.tell(&mut west, key, false), Err(Refusal::KeyNotFound));
    east.schedule_deletion(key).unwrap();
}

#[test]
fn an_ordinary_key_and_a_message_for_another_region_are_refused() {
    let (mut east, mut west, key) = replicated();
    let ordinary = east.world.key(&east.root);
    assert!(matches!(east.replicate(ordinary, "west"), Err(Refusal::UnsupportedOperation { .. })));
    west.world.now.cluster.region = Region::new("north").unwrap();
    east.replicate(key, "north").unwrap();
    west.world.now.cluster.account = "111111111111".parse().unwrap();
    let refused = east.tell(&mut west, key, true);
    assert!(matches!(refused, Err(Refusal::InvalidArgument { field: "about", .. })));
}

#[test]
fn a_rotation_reaches_a_replica_whose_first_answer_was_lost() {
    let (mut east, mut west) = (Site::new("east"), Site::new("west"));
    let key = east.key();
    east.replicate(key, "west").unwrap();
    east.send(&mut west, key, true, false).unwrap_or_else(|refusal| panic!("{refusal}"));
    // Nobody is known to have the key, so the new version encrypts at once.
    east.rotate(key).unwrap();
    let (blob, version) = east.encrypt(key);
    assert_eq!(version, KeyVersion(2));
    east.replicate(key, "west").unwrap();
    east.tell(&mut west, key, true).unwrap_or_else(|refusal| panic!("{refusal}"));
    assert!(west.opens(&blob));
    east.settle(&mut west, key);
}

#[test]
fn a_region_is_not_handed_a_key_while_another_one_is_about_to_get_it() {
    let (mut east, mut west, key) = replicated();
    east.replicate(key, "north").unwrap();
    let refused = east.hand_over(key, "west").map(drop);
    assert!(matches!(refused, Err(Refusal::ReplicationInProgress { .. })));
    east.forget(key, "north").unwrap();
    east.hand_over(key, "west").unwrap();
    east.settle(&mut west, key);
    west.rotate(key).unwrap();
}

#[test]
fn a_region_that_is_put_back_never_encrypts_with_what_others_lack() {
    let (mut east, mut west, key) = replicated();
    let old = east.world.clone();
    east.rotate(key).unwrap();
    east.settle(&mut west, key);
    let (blob, _) = west.encrypt(key);
    east.world = old.clone();
    assert!(!east.opens(&blob), "it was put back to a time before the rotation");
    // Another second version is born, but encrypts nothing.
    east.rotate(key).unwrap();
    assert_eq!(east.tell(&mut west, key, false), Err(Refusal::IncorrectKeyMaterial));
    assert_eq!(east.encrypt(key).1, KeyVersion(1));

    // Without a rotation in between, it goes on where it was.
    let (mut east, mut west, key) = replicated();
    let old = east.world.clone();
    for _ in 0..3 {
        east.replicate(key, "north").unwrap();
        east.forget(key, "north").unwrap();
        east.settle(&mut west, key);
    }
    east.world = old;
    east.rotate(key).unwrap();
    east.settle(&mut west, key);
    let (blob, version) = east.encrypt(key);
    assert!(version == KeyVersion(2) && west.opens(&blob));
}

#[test]
fn a_successor_without_the_key_gives_the_role_back_and_one_that_deletes_it_keeps_it() {
    let (mut east, mut west, key) = replicated();
    east.hand_over(key, "west").unwrap();
    west.schedule_deletion(key).unwrap();
    east.settle(&mut west, key);
    assert_eq!(west.view(key).state, KeyState::Disabled, "the primary key is deleted last");

    let (mut east, _, key) = replicated();
    east.hand_over(key, "west").unwrap();
    let mut empty = Site::new("west");
    assert_eq!(east.tell(&mut empty, key, false), Err(Refusal::KeyNotFound));
    east.rotate(key).unwrap();
    assert_eq!(east.encrypt(key).1, KeyVersion(2));
}

#[test]
fn a_region_that_is_gone_is_forgotten_also_if_it_was_the_primary_one() {
    let (mut east, mut west, key) = replicated();
    east.rotate(key).unwrap();
    assert_eq!(east.encrypt(key).1, KeyVersion(1));
    east.forget(key, "west").unwrap();
    assert_eq!(east.encrypt(key).1, KeyVersion(2), "it waits for nobody");
    assert!(matches!(east.forget(key, "west"), Err(Refusal::InvalidArgument { .. })));

    assert!(matches!(west.rotate(key), Err(Refusal::OfPrimaryRegion { .. })));
    west.forget(key, "east").unwrap();
    west.rotate(key).unwrap();
    assert_eq!(west.encrypt(key).1, KeyVersion(2));
}

#[test]
fn a_region_that_was_put_back_hands_over_a_key_all_the_same() {
    let (mut east, mut west, key) = replicated();
    let old = east.world.clone();
    for _ in 0..3 {
        east.replicate(key, "north").unwrap();
        east.forget(key, "north").unwrap();
        east.settle(&mut west, key);
    }
    east.world = old;
    east.hand_over(key, "west").unwrap();
    east.settle(&mut west, key);
    west.rotate(key).unwrap();
    assert!(matches!(east.rotate(key), Err(Refusal::OfPrimaryRegion { .. })));
}

#[test]
fn of_two_regions_that_are_left_the_one_with_all_versions_goes_on() {
    let (mut east, mut west, key) = replicated();
    let mut north = Site::new("north");
    east.replicate(key, "north").unwrap();
    east.tell(&mut north, key, true).unwrap();
    east.settle(&mut west, key);
    east.rotate(key).unwrap();
    east.tell(&mut west, key, false).unwrap();
    // East is lost. North lacks the new version, which nobody uses yet.
    north.forget(key, "east").unwrap();
    assert_eq!(north.tell(&mut west, key, false), Err(Refusal::IncorrectKeyMaterial));
    assert_eq!(north.rotate(key), Err(Refusal::RotationInProgress { key }));
    west.forget(key, "east").unwrap();
    west.settle(&mut north, key);
    let (blob, version) = west.encrypt(key);
    assert!(version == KeyVersion(2) && north.opens(&blob));
}

/// Otherwise, one administrator could give a key a material that they know.
#[test]
fn with_the_second_person_rule_no_fixed_role_can_speak_for_a_region() {
    let (mut east, mut west) = (Site::new("east"), Site::new("west"));
    let ann = west.world.token(&west.root, "ann", Role::Administrator, 0);
    let ann = west.world.renew(&ann);
    west.world
        .with_approval(&west.root, &ann, |ctx, by, _| set_approval_rule(ctx, by, rule()))
        .unwrap();
    let key = east.key();
    east.replicate(key, "west").unwrap();
    assert!(east.send(&mut west, key, true, true).is_err_and(|refusal| refusal.is_denial()));
}

#[test]
fn the_record_of_a_deleted_key_counts_the_regions_that_have_it_or_had_it() {
    let (mut east, mut west, key) = replicated();
    west.world.delete_whole_key(&west.root, key);
    assert_eq!(west.world.deletion_of(key, None).unwrap().record.other_regions, 1);

    // A replica that is made again has no record.
    east.forget(key, "west").unwrap();
    east.replicate(key, "west").unwrap();
    east.tell(&mut west, key, true).unwrap_or_else(|refusal| panic!("{refusal}"));
    assert!(west.world.deletion_of(key, None).is_none());

    // The primary key goes last, when it has no replicas, but their backups may still have it.
    east.forget(key, "west").unwrap();
    east.world.delete_whole_key(&east.root, key);
    assert_eq!(east.world.deletion_of(key, None).unwrap().record.other_regions, 1);
}
