//! Whatever a command recommends or removes in a random tree of backups, rollbacks, copies and
//! restores, it has named each key version and each revocation that is lost by it.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_fuzz::Random;

use super::*;

const SEEDS: [u64; 3] = [1, 2, 3];
/// The number of rollbacks, copies, restores and backups in a tree.
const EVENTS: usize = 6;

/// The ids of keys and of revoked tokens that a state has. A rotation adds to the id of its key.
type Facts = BTreeSet<String>;

/// The clusters that have written to one place, and what each of its branches has.
struct Tree {
    /// The first cluster, which owns the directory.
    first: Site,
    later: Vec<Site>,
    place: String,
    branches: BTreeMap<String, Facts>,
    random: Random,
}

impl Tree {
    /// The cluster that goes on.
    fn live(&self) -> &Site {
        self.later.last().unwrap_or(&self.first)
    }

    /// Revokes a token, and creates a key with two versions. They are stored afterwards.
    async fn work(site: &Site, facts: &mut Facts) {
        let token = site.administrator().create_token("leaver", Role::User).await.unwrap();
        let token = token.metadata.unwrap().token_id;
        site.administrator().revoke_token(&token).await.unwrap();
        let key = site.create_key().await;
        site.rotate(&key).await.unwrap();
        facts.extend([format!("revoked {token}"), format!("{key} 1"), format!("{key} 2")]);
    }

    /// Lets the live cluster, which has `facts`, work, and records what its branch then has.
    async fn go_on(&mut self, mut facts: Facts) -> Facts {
        Self::work(self.live(), &mut facts).await;
        self.branches.insert(self.live().branch(), facts.clone());
        facts
    }

    async fn grow(&mut self) {
        let mut facts = self.go_on(Facts::new()).await;
        for _ in 0..EVENTS {
            let branch = self.live().branch();
            let event = self.random.below(5);
            println!("event {event} on branch {branch}");
            match event {
                0 => self.live().back_up().await,
                1 => {
                    let images = self.live().take_images().await;
                    self.go_on(facts.clone()).await;
                    self.live().roll_back(&images).await;
                    self.live().has_left(&branch).await;
                }
                2 => {
                    // The copy starts when the original has worked and stopped.
                    let copy =
                        self.live().pause_and_copy_for(watchful("copy"), &self.first.folder).await;
                    self.live().cluster.node(1).resume().unwrap();
                    self.go_on(facts.clone()).await;
                    self.live().cluster.kill_all().unwrap();
                    copy.start().await;
                    copy.has_left(&branch).await;
                    self.later.push(copy);
                }
                _ => facts = self.restore(facts, event == 3).await,
            }
            facts = self.go_on(facts).await;
        }
        self.live().says("backup schedule remove", 0, "");
    }

    /// Continues in a cluster that is restored from a random branch, or from an earlier point of the live
    /// one. The old cluster may go on for a while. Returns what the new one has.
    async fn restore(&mut self, facts: Facts, is_earlier: bool) -> Facts {
        let (arguments, restored) = if is_earlier {
            let point = self.live().last_event().await;
            self.go_on(facts.clone()).await;
            (format!("{} --until {point} --yes", self.live().branch()), facts.clone())
        } else {
            let (id, facts) =
                self.branches.iter().nth(self.random.below(self.branches.len())).unwrap();
            (id.clone(), facts.clone())
        };
        let new = self.live().empty_neighbour(&self.first.folder).await;
        let said = new.says(&format!("backup restore {} --branch {arguments}", self.place), 0, "");
        for lost in self.all_facts().difference(&restored) {
            let text =
                lost.strip_prefix("revoked ").map_or(lost.replace(' ', " version "), str::to_owned);
            assert!(said.contains(&text), "{lost}: {said}");
        }
        if self.random.below(2) == 0 {
            self.go_on(self.branches[&self.live().branch()].clone()).await;
        }
        self.live().cluster.kill_all().unwrap();
        new.cluster.unseal_all().await.unwrap();
        new.protect(&self.place);
        self.later.push(new);
        restored
    }

    fn all_facts(&self) -> Facts {
        self.branches.values().flatten().cloned().collect()
    }

    /// Checks that a drill of each branch names exactly what it lacks, and recommends only a branch that
    /// has all of it.
    fn check_drills(&self) {
        for (id, facts) in &self.branches {
            let drill = self.live().drill(&format!("{} --branch {id}", self.place)).unwrap();
            let named: Facts =
                drill["other_ends"].as_array().unwrap().iter().flat_map(named_losses).collect();
            assert_eq!(named, &self.all_facts() - facts, "{id}: {drill:#}");
            for (other, of_other) in &self.branches {
                let is_recommended =
                    drill["warnings"].to_string().contains(&format!("--branch {other}"));
                assert!(!is_recommended || of_other.is_superset(facts), "{id}: {drill:#}");
            }
        }
    }

    /// Removes a random branch, and checks that the command names exactly what no other has.
    fn remove_one(&mut self) {
        let id = self.branches.keys().nth(self.random.below(self.branches.len())).unwrap().clone();
        let facts = self.branches.remove(&id).unwrap();
        let removed = self
            .live()
            .try_json(&format!("backup remove-branch {} --branch {id} --yes", self.place))
            .unwrap();
        assert_eq!(named_losses(&removed), &facts - &self.all_facts(), "{removed:#}");
    }
}

/// Returns the key versions and the revoked tokens that a comparison lists.
fn named_losses(comparison: &Value) -> Facts {
    let list = |name: &str| comparison[name].as_array().unwrap().iter();
    let versions = list("lost_versions")
        .map(|it| format!("{} {}", it["key_id"].as_str().unwrap(), it["version"]));
    let revocations = list("lost_revocations").filter(|it| it["operation"] == "RevokeToken");
    let subjects = revocations.flat_map(|it| it["subjects"].as_array().unwrap());
    let tokens = subjects.filter_map(|it| it.as_str()?.strip_prefix("token "));
    versions.chain(tokens.map(|id| format!("revoked {id}"))).collect()
}

mod long_continuous_backup {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn each_lost_key_version_and_revocation_is_named() {
        let chosen = std::env::var("TREE_SEED").map(|seed| vec![seed.parse().unwrap()]);
        for seed in chosen.unwrap_or(SEEDS.into()) {
            println!("TREE_SEED={seed}");
            let first = Site::new(watchful("random-tree")).await;
            first.protect("PLACE");
            let (place, random) = (first.with_place("PLACE"), Random::new(seed));
            let mut tree =
                Tree { first, later: Vec::new(), place, branches: BTreeMap::new(), random };
            tree.grow().await;
            assert!(tree.branches.len() > 2, "this seed grows no tree");
            tree.check_drills();
            tree.remove_one();
            tree.check_drills();
            tree.remove_one();
            tree.later.into_iter().chain([tree.first]).for_each(|site| site.cluster.discard());
        }
    }
}
