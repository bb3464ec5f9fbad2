//! Reads the effective access that concerns an apply file, however many names the file has.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_admin_workflows::{
    effective_access::{self, EffectiveAccess, name_of},
    v1::*,
};

use crate::ApplyHost;

/// The most keys, and the most principals, in one request. With the longest names, that takes 220 of
/// the 256 KiB that a node accepts.
const NAMES_PER_REQUEST: usize = 2000;

/// Reads everybody's access to `key_ids`, and the access of `principals` to every key. Returns `None`
/// if the caller may not.
pub(crate) async fn read_access(
    host: &impl ApplyHost,
    key_ids: &[String],
    principals: &[String],
    progress: impl Fn(u32, u32),
) -> anyhow::Result<Option<EffectiveAccess>> {
    let mut keys_left = key_ids.chunks(NAMES_PER_REQUEST);
    let mut principals_left = principals.chunks(NAMES_PER_REQUEST);
    let mut all = EffectiveAccess::default();
    let mut by_name = BTreeMap::<String, PrincipalAccess>::new();
    loop {
        let (keys, principals) = (keys_left.next(), principals_left.next());
        if keys.is_none() && principals.is_none() {
            all.principals = by_name.into_values().collect();
            return Ok(Some(all));
        }
        let request = ListEffectiveAccessRequest {
            key_ids: keys.unwrap_or_default().to_vec(),
            principals: principals.unwrap_or_default().to_vec(),
            all_keys: true,
            all_principals: keys.is_some(),
            ..<_>::default()
        };
        let Some(part) = effective_access::read(host, request, &progress).await? else {
            return Ok(None);
        };
        all.unchecked.extend(part.unchecked);
        all.hidden_keys.extend(part.hidden_keys);
        for mut principal in part.principals {
            let mut paths = std::mem::take(&mut principal.paths);
            let known = by_name.entry(name_of(&principal)).or_insert(principal);
            // A request has all paths of a principal to a key, or none. Two can have the same ones.
            let known_keys = BTreeSet::from_iter(known.paths.iter().map(|path| &path.key_id));
            paths.retain(|path| !known_keys.contains(&path.key_id));
            known.paths.extend(paths);
        }
    }
}
