//! Finds the parts of policies that match nothing in the cluster, as far as the caller may list its
//! resources (ADR 0094). It never fails: whatever it could not compare is a finding too.

#![expect(clippy::disallowed_methods, reason = "the clock only limits how long a person waits")]

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

use futures::future::join_all;
use strongroom_policy::{
    ArnScope, InventoryItem, InventoryKind, InventoryProbe, PolicyDocument, check_values,
};

use crate::{Calls, names::CONCURRENT_CALLS_MAX, optional::Optional, v1::*};

/// How long the check of one document searches each list of resources, while a person waits.
pub const SEARCH_TIME: Duration = Duration::from_secs(3);

/// Returns a finding for each part of one policy document that matches nothing in the cluster.
pub async fn check_document<C: Calls>(calls: &C, document: PolicyDocument) -> Vec<String> {
    check_documents(calls, &[(String::new(), document)], SEARCH_TIME).await
}

/// Returns the partition, account and region of the cluster that has answered `WhoAmI`.
#[must_use]
pub fn arn_scope(caller: &WhoAmIResponse) -> ArnScope<'_> {
    match caller.arn.split(':').collect::<Vec<_>>()[..] {
        [_, partition, _, _, account, ..] => {
            ArnScope { partition, account, region: &caller.region }
        }
        _ => ArnScope::UNKNOWN,
    }
}

/// Returns the findings that follow from the documents alone, without listing any resources.
#[must_use]
pub fn find_without_listing(
    documents: &[(String, PolicyDocument)],
    scope: ArnScope<'_>,
) -> Vec<String> {
    let mut findings = Vec::new();
    for (subject, document) in documents {
        let impossible = check_values(document, scope).impossible;
        findings.extend(impossible.iter().map(|finding| format!("{subject}{finding}")));
    }
    findings
}

/// Returns a finding for each part of the documents that matches nothing in the cluster. Each is
/// prefixed with the label that is paired with its document.
pub async fn check_documents<C: Calls>(
    calls: &C,
    documents: &[(String, PolicyDocument)],
    time_limit: Duration,
) -> Vec<String> {
    let calls = &Optional(calls);
    let caller = calls.call(WhoAmIRequest {}).await.ok().unwrap_or_default();
    let scope = arn_scope(&caller);
    let mut findings = BTreeSet::from_iter(find_without_listing(documents, scope));
    let mut wanted = BTreeMap::<_, Vec<_>>::new();
    for (subject, document) in documents {
        for probe in check_values(document, scope).probes {
            wanted.entry(probe.inventory).or_default().push(UnmatchedProbe {
                subject,
                probe,
                compared: 0,
            });
        }
    }

    for (inventory, unmatched) in wanted {
        let mut search =
            InventorySearch { calls, unmatched, listed: 0, deadline: Instant::now() + time_limit };
        let is_complete = search.run(inventory).await.is_some();
        let things = format!(
            "{}{}",
            inventory.name(),
            if caller.team.is_empty() { "" } else { " of your team" }
        );
        for UnmatchedProbe { subject, probe, compared } in search.unmatched {
            let result = match compared {
                _ if is_complete && compared == search.listed => {
                    format!("matches 0 of {compared} {things}")
                }
                // If the check is incomplete, report only a `Deny`: an `Allow` that matches nothing
                // is noticed soon enough.
                _ if !probe.denies() => continue,
                0 => format!("was not checked: the {} could not be read", inventory.name()),
                _ => format!(
                    "matches 0 of the {compared} {things} that could be checked; there are more"
                ),
            };
            let part = probe.label.as_deref().unwrap_or("this statement");
            findings.insert(format!("{subject}Statement[{}]: {part} {result}", probe.index));
        }
    }
    Vec::from_iter(findings)
}

/// A part of a policy that has not matched any of the cluster's resources so far.
struct UnmatchedProbe<'a> {
    /// The prefix that names the policy document in a finding.
    subject: &'a str,
    /// The part of the policy statement for which a matching resource is sought.
    probe: InventoryProbe,
    /// The number of resources with which this part of the policy could be compared.
    compared: usize,
}

/// Lists one kind of resource until every probe has matched something. Its methods return `None` if
/// the listing fails or times out first.
struct InventorySearch<'a, C> {
    /// The cluster connection through which the resources are listed.
    calls: &'a C,
    /// The parts of policies that have not matched any listed resource yet.
    unmatched: Vec<UnmatchedProbe<'a>>,
    /// The number of resources that have been listed and compared with the policies so far.
    listed: usize,
    /// When the search for resources that match a policy gives up.
    deadline: Instant,
}

/// Converts tags to pairs of key and value, for matching against a policy.
fn tag_pairs(tags: Vec<Tag>) -> Vec<(String, String)> {
    tags.into_iter().map(|tag| (tag.tag_key, tag.tag_value)).collect()
}

/// Describes a resource by its ARN alone, for matching against a policy.
fn by_arn(arn: String) -> InventoryItem {
    InventoryItem { arn, ..<_>::default() }
}

/// Describes a user or role by its ARN and tags, for matching against a policy.
fn principal(user: User) -> InventoryItem {
    InventoryItem { tags: Some(tag_pairs(user.tags)), ..by_arn(user.arn) }
}

/// Describes a key by its ARN and aliases, for matching against a policy.
fn key(key: KeyListEntry) -> InventoryItem {
    InventoryItem { aliases: key.details.unwrap_or_default().alias_names, ..by_arn(key.key_arn) }
}

impl<C: Calls> InventorySearch<'_, C> {
    /// Lists the resources of this kind page by page, until every part of the policies has matched
    /// one. Returns `None` if a call fails or time runs out.
    async fn run(&mut self, inventory: InventoryKind) -> Option<()> {
        let limit = if inventory == InventoryKind::Aliases { 100 } else { 1000 };
        macro_rules! search {
            ($request:expr, $field:ident, $item:expr) => {{
                let mut request = $request;
                while !self.unmatched.is_empty() {
                    let page = self.calls.call(request.clone()).await.ok()?;
                    self.compare(page.$field.into_iter().map($item).collect()).await?;
                    request.marker = page.next_marker;
                    if request.marker.is_empty() {
                        break;
                    }
                }
            }};
        }
        match inventory {
            InventoryKind::Keys => {
                search!(ListKeysRequest { limit, details: true, ..<_>::default() }, keys, key)
            }
            InventoryKind::Aliases => {
                search!(ListAliasesRequest { limit, ..<_>::default() }, aliases, |alias| by_arn(
                    alias.alias_arn
                ))
            }
            InventoryKind::Principals => {
                search!(ListUsersRequest { limit, ..<_>::default() }, users, principal);
                search!(ListRolesRequest { limit, ..<_>::default() }, roles, |role| principal(
                    role.principal.unwrap_or_default()
                ));
            }
            InventoryKind::Groups => {
                search!(ListGroupsRequest { limit, ..<_>::default() }, groups, |group| by_arn(
                    group.arn
                ))
            }
            InventoryKind::Policies => {
                search!(ListPoliciesRequest { limit, ..<_>::default() }, policies, |policy| by_arn(
                    policy.arn
                ))
            }
            InventoryKind::Providers => {
                search!(
                    ListIdentityProvidersRequest { limit, ..<_>::default() },
                    providers,
                    |provider| by_arn(provider.arn)
                )
            }
        }
        Some(())
    }

    /// Compares a page of resources with the unmatched parts of the policies, and drops the parts
    /// that match. Returns `None` after the deadline.
    async fn compare(&mut self, mut items: Vec<InventoryItem>) -> Option<()> {
        for items in items.chunks_mut(CONCURRENT_CALLS_MAX) {
            if self.listed > 0 && Instant::now() > self.deadline {
                return None;
            }
            // If no tags could be read so far, further attempts would only cause more denials.
            let wants_tags = |unmatched: &UnmatchedProbe<'_>| {
                unmatched.probe.needs_key_tags() && (unmatched.compared > 0 || self.listed == 0)
            };
            if self.unmatched.iter().any(wants_tags) {
                self.fetch_key_tags(items).await;
            }
            for item in &*items {
                self.unmatched.retain_mut(|unmatched| {
                    let matches = unmatched.probe.matches(item);
                    unmatched.compared += usize::from(matches.is_some());
                    matches != Some(true)
                });
            }
            self.listed += items.len();
        }
        Some(())
    }

    /// Fetches the tags of these keys concurrently, for policy conditions on tags. They stay
    /// unknown if the call fails.
    async fn fetch_key_tags(&self, keys: &mut [InventoryItem]) {
        let mut requests = Vec::new();
        for key in &*keys {
            requests.push(
                self.calls
                    .call(ListResourceTagsRequest { key_id: key.arn.clone(), ..<_>::default() }),
            );
        }
        for (key, response) in keys.iter_mut().zip(join_all(requests).await) {
            key.tags = response.ok().map(|response| tag_pairs(response.tags));
        }
    }
}
