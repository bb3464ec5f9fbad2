//! The column of grants in the list of users. Each user needs a call of its own.

use std::{
    collections::{BTreeSet, HashMap},
    time::Duration,
};

use strongroom_admin_workflows::{names::Aliases, review};
use strongroom_operations::Operation;
use strongroom_wire::v1::User;
use tokio::time::{Instant, timeout_at};

use crate::{pages::review::key_id, visitor::Visitor};

/// The total time for all grant searches of one page.
const GRANT_SEARCH_TIME_MAX: Duration = Duration::from_secs(3);
/// The maximum number of keys that are named for one user.
const NAMED_KEYS_MAX: usize = 3;

/// The keys on which each listed user has grants.
#[derive(Default)]
pub(super) struct Grants {
    /// The keys with grants, by user id.
    found: HashMap<String, GrantedKeys>,
    /// The aliases of the keys that the column of grants names.
    aliases: Aliases,
    /// Whether the visitor may not list the grants of users, so that the column shows "No access".
    is_refused: bool,
}

/// The keys on which one user has grants, for the console's list of users.
struct GrantedKeys {
    /// The ids of the keys on which the user has grants that the visitor may see.
    ids: BTreeSet<String>,
    /// Whether the user has further grants that the visitor may not see.
    has_hidden_grants: bool,
}

impl Grants {
    /// Searches for the grants of each listed user, until the time limit or the first failure.
    pub(super) async fn read(visitor: &Visitor, users: &[&User]) -> Self {
        if visitor.denied.contains(&Operation::ListPrincipalGrants) {
            return Self { is_refused: true, ..Self::default() };
        }
        let (mut all, mut named) = (Self::default(), BTreeSet::new());
        let deadline = Instant::now() + GRANT_SEARCH_TIME_MAX;
        for user in users {
            let search = timeout_at(deadline, review::grants(&visitor.api, user));
            // Stop at the first failure, because each further denial would be an audit event.
            let Ok(Ok(found @ review::Grants { is_refused: false, .. })) = search.await else {
                break;
            };
            let ids: BTreeSet<_> = found.shown.iter().map(|it| key_id(it).to_owned()).collect();
            named.extend(ids.iter().take(NAMED_KEYS_MAX).cloned());
            all.found.insert(
                user.principal_id.clone(),
                GrantedKeys { ids, has_hidden_grants: found.gap.is_some() },
            );
        }
        all.aliases = Aliases::of(&visitor.api, named).await;
        all
    }

    /// Summarises the keys on which `user` has grants. The text is empty only if the user certainly
    /// has none.
    pub(super) fn of(&self, user: &User) -> String {
        let Some(GrantedKeys { ids, has_hidden_grants }) = self.found.get(&user.principal_id)
        else {
            return if self.is_refused { "No access" } else { "Unknown: open the user" }.to_owned();
        };
        let name = |id: &String| match self.aliases.alias(id) {
            "" => format!("{id:.8}…"),
            alias => alias.to_owned(),
        };
        let mut parts: Vec<_> = ids.iter().take(NAMED_KEYS_MAX).map(name).collect();
        parts.sort_unstable();
        if ids.len() > NAMED_KEYS_MAX {
            parts.push(format!("{} more", ids.len() - NAMED_KEYS_MAX));
        }
        if *has_hidden_grants {
            parts.push("some that you may not see".to_owned());
        }
        parts.join(", ")
    }
}
