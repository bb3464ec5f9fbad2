//! An alias that has named another key says so, also after it was deleted. A missing alias is "not
//! found" for a caller who may create or list it.

use strongroom_base::{KeyId, limits};
use strongroom_crypto::TokenSecret;
use strongroom_model::*;
use strongroom_state::TransactionVerdict;

use crate::{
    policies::{statement, user},
    world::{World, alias, key_ref},
};

const NAME: &str = "alias/shop/orders";

struct Scene {
    world: World,
    root: TokenSecret,
    keys: [KeyId; 2],
}

impl Scene {
    /// Creates two keys, and gives the first one the alias.
    fn new(version: u32) -> Self {
        let (mut world, root) = World::of_version(version);
        let keys = [world.key(&root), world.key(&root)];
        let mut scene = Self { world, root, keys };
        scene.create(NAME, 0);
        scene
    }

    fn create(&mut self, name: &str, key: usize) {
        let (name, key) = (alias(name), key_ref(self.keys[key]));
        self.world.administer(&self.root, |ctx, by, _| create_alias(ctx, by, &name, &key)).unwrap();
    }

    fn delete(&mut self, name: &str) {
        self.world
            .administer(&self.root, |ctx, by, _| delete_alias(ctx, by, &alias(name)))
            .unwrap();
    }

    /// Takes steps such as `delete, create 1`, in which a number is the position of a key.
    fn take(&mut self, steps: &str) {
        for step in steps.split(", ").filter(|step| !step.is_empty()) {
            let (verb, position) = step.split_once(' ').unwrap_or((step, "0"));
            let position: usize = position.parse().unwrap();
            let key = key_ref(self.keys[position]);
            match verb {
                "create" => self.create(NAME, position),
                "delete" => self.delete(NAME),
                "move" => self
                    .world
                    .administer(&self.root, |ctx, by, _| update_alias(ctx, by, &alias(NAME), &key))
                    .unwrap(),
                _ => {
                    assert_eq!(verb, "abandon");
                    let request = ScheduleKeyDeletion::new(key, 0).unwrap();
                    let scheduled = self.world.administer(&self.root, |ctx, by, _| {
                        schedule_key_deletion(ctx, by, &request)
                    });
                    scheduled.map(drop).unwrap();
                }
            }
        }
    }

    /// Returns the position of the earlier key of an alias.
    fn earlier(&self, name: &str) -> Option<usize> {
        let reference = KeyReference::Alias(alias(name));
        let earlier = earlier_key_of_alias(&self.world.now.context(), &reference).unwrap()?;
        self.keys.iter().position(|key| *key == earlier)
    }

    fn rows(&self, table: RowTable) -> usize {
        self.world.now.all_rows().iter().filter(|row| row.table == table).count()
    }
}

#[test]
fn no_sequence_of_changes_hides_that_an_alias_has_named_a_key_that_is_kept() {
    for (steps, expected) in [
        ("", None),
        ("move 1", Some(0)),
        ("move 1, move 0", Some(1)),
        ("delete", Some(0)),
        ("delete, create 0", None),
        ("delete, create 1", Some(0)),
        ("delete, create 1, delete, create 1", Some(0)),
        ("move 1, delete, create 1", Some(0)),
        ("delete, create 1, delete, create 0", None),
        ("delete, abandon 0, create 1", None),
        ("abandon 0, delete, create 1", None),
        ("delete, abandon 0, create 1, delete", Some(1)),
    ] {
        let mut scene = Scene::new(ClusterInfo::VERSION_KNOWN);
        scene.take(steps);
        assert_eq!(scene.earlier(NAME), expected, "{steps}");
    }
}

#[test]
fn the_deletion_of_a_key_forgets_its_deleted_aliases_but_not_those_of_a_successor() {
    let mut scene = Scene::new(ClusterInfo::VERSION_KNOWN);
    scene.create("alias/other", 0);
    scene.delete("alias/other");
    scene.take("delete, abandon 0, create 1, delete");
    // The deletion is announced first.
    while let Some(task) = scene.world.schedule().first().copied() {
        scene.world.stamp = task.due.0;
        assert_eq!(scene.world.carry_out_first(), Some(TransactionVerdict::Admitted));
    }
    assert_eq!(
        (scene.rows(RowTable::DeletedAliases), scene.rows(RowTable::KeyDeletedAliases)),
        (1, 1)
    );
    assert_eq!(scene.earlier(NAME), Some(1));
}

#[test]
fn a_key_remembers_only_its_latest_deleted_aliases() {
    let mut scene = Scene::new(ClusterInfo::VERSION_KNOWN);
    for number in 0..=limits::ALIASES_OF_KEY_MAX {
        scene.create(&format!("alias/{number}"), 0);
        scene.delete(&format!("alias/{number}"));
    }
    assert_eq!(scene.rows(RowTable::DeletedAliases), limits::ALIASES_OF_KEY_MAX);
    assert_eq!((scene.earlier("alias/0"), scene.earlier("alias/1")), (None, Some(0)));
}

#[test]
fn a_deleted_alias_leaves_no_row_that_older_nodes_can_not_read() {
    let mut scene = Scene::new(ClusterInfo::VERSION_KNOWN - 1);
    scene.take("delete");
    assert_eq!(scene.rows(RowTable::DeletedAliases) + scene.rows(RowTable::KeyDeletedAliases), 0);
}

#[test]
fn a_missing_alias_is_not_found_only_for_a_caller_who_may_create_or_list_it() {
    let on_aliases = |action: &str, pattern: &str| {
        let resource = format!(r#""arn:aws:kms:local:000000000000:alias/{pattern}""#);
        statement("Allow", action, "").replace(r#""*""#, &resource)
    };
    let lists = |operator: &str, prefix: &str| {
        let condition =
            format!(r#", "Condition": {{"{operator}": {{"strongroom:AliasPrefix": "{prefix}"}}}}"#);
        statement("Allow", "kms:ListAliases", &condition)
    };
    for (document, is_told) in [
        (on_aliases("kms:CreateAlias", "shop/*"), true),
        (on_aliases("kms:CreateAlias", "bank/*"), false),
        (on_aliases("kms:DeleteAlias", "shop/*"), false),
        (statement("Allow", "kms:ListAliases", ""), true),
        (lists("StringLike", "alias/shop/*"), true),
        (lists("StringEquals", "alias/shop/"), true),
        (lists("StringLike", "alias/bank/*"), false),
    ] {
        let Scene { mut world, root, .. } = Scene::new(ClusterInfo::VERSION_KNOWN);
        let app = world.token(&root, "app", Role::Policy, 0);
        let by_tag = r#", "Condition": {"StringEquals": {"aws:ResourceTag/app": "shop"}}"#;
        let uses = statement("Allow", "kms:GenerateDataKey", by_tag);
        let describes = statement("Allow", "kms:DescribeKey", by_tag);
        for (name, text) in [("uses", uses), ("describes", describes), ("names", document.clone())]
        {
            world.put(&root, name, text);
            world.attach(&root, name, &PolicyHolder::Principal(user("app")));
        }
        let refusals = |text: &str| {
            let reference = KeyReference::parse("key_id", text).unwrap();
            let described = describe_key(&world.now.context(), &world.now.login(&app), &reference);
            let used = world.data_key(&app, &reference, &[]).result;
            [described.unwrap().map(drop).unwrap_err(), used.map(drop).unwrap_err()]
        };
        for missing in ["alias/shop/new", "arn:aws:kms:local:000000000000:alias/shop/new"] {
            for refusal in refusals(missing) {
                assert_eq!(refusal == Refusal::AliasNotFound, is_told, "{document}: {refusal}");
                assert_eq!(refusal.is_denial(), !is_told, "{document}: {refusal}");
            }
        }
        // An alias of a key without the tag, and a missing key, still look like any other denial.
        for hidden in [NAME.to_owned(), KeyId::from_bytes([9; 16]).to_string()] {
            assert!(refusals(&hidden).iter().all(Refusal::is_denial), "{document}: {hidden}");
        }
    }
}
