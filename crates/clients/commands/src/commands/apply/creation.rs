//! Idempotent key creation for `strongroom apply`: a key is created only once, even if a run stops
//! before the key has its alias.

use strongroom_admin_workflows::Rpc;
use strongroom_client::{Client, Error, proto::*};
use strongroom_operations::{Operation, Reason};

use crate::workflows::look_up;

/// Creates a key and returns its id. If an interrupted run created the key but did not set its
/// alias, returns that key instead.
pub(super) async fn create_key_once(
    client: &Client,

    request: CreateKeyRequest,
) -> Result<String, Error> {
    let name = request.intended_alias.strip_prefix("alias/").unwrap_or_default();
    let mut number = 0;
    loop {
        number += 1;
        let request = CreateKeyRequest {
            client_token: format!("{}-{number}", request.client_token),
            ..request.clone()
        };
        let created = client.create_key(request).await;
        let created = created.inspect(|it| crate::commands::policy::print_advice(&it.advice));
        match created.map(|it| it.key_metadata.unwrap_or_default()) {
            // This client token belongs to a key that had the alias earlier. Try the next one.
            Err(error)
                if matches!(
                    Reason::of(error.reason()),
                    Reason::IdempotencyMismatch | Reason::KeyNotFound
                ) => {}
            Ok(key) if key.key_state() != KeyState::Enabled => {}
            Ok(key) if was_aliased_or_used(client, &key).await? => eprintln!(
                "note: {name} gets a new key. For the one that it had before, run `strongroom alias update {name} {}`",
                key.key_id
            ),
            result => return result.map(|key| key.key_id),
        }
    }
}

/// Returns whether the key has or had an alias, or was used. Such a key is not the leftover of an
/// interrupted run.
async fn was_aliased_or_used(client: &Client, key: &KeyMetadata) -> Result<bool, Error> {
    let key_id = || key.key_id.clone();
    let aliases =
        read_if_possible(client, ListAliasesRequest { key_id: key_id(), ..<_>::default() });
    let usage = read_if_possible(client, GetKeyLastUsageRequest { key_id: key_id() });
    if !aliases.await?.aliases.is_empty() || usage.await?.key_last_usage.is_some() {
        return Ok(true);
    }
    let filter = EventFilter {
        key_id: key_id(),
        operations: [Operation::CreateAlias, Operation::UpdateAlias]
            .map(|it| it.to_string())
            .into(),
        outcome: "success".to_owned(),
        from_ms: key.created_ms,
        ..<_>::default()
    };
    let mut request =
        ListEventsRequest { filter: Some(filter), limit: 1, ascending: true, ..<_>::default() };
    loop {
        let page = read_if_possible(client, request.clone()).await?;
        if !page.events.is_empty() || page.next_page_token.is_empty() {
            return Ok(!page.events.is_empty());
        }
        request.page_token = page.next_page_token;
    }
}

/// Makes a look-up. The response is empty if the caller lacks permission.
async fn read_if_possible<R: Rpc>(client: &Client, request: R) -> Result<R::Response, Error> {
    look_up(client, request).await.map(Option::unwrap_or_default)
}
