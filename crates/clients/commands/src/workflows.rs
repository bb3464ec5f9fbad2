//! Connects the command line's session to the admin workflows that it shares with the console, and
//! looks up keys and users.

use strongroom_admin_workflows::{
    Calls, Rpc, names, optional,
    pages::{PageRequest, list_all},
};
use strongroom_client::{Client, Error, ErrorKind, proto};
use strongroom_operations::{CallRouting, Reason, find_call};

use crate::{
    connect::{CommandSession, on_first_available_node},
    output::printable,
    progress::with_spinner,
};

/// The error of a look-up that was skipped, because it would be denied.
#[derive(Debug)]
struct SkippedLookUp;

impl std::fmt::Display for SkippedLookUp {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(optional::SKIPPED_MESSAGE)
    }
}

impl Calls for CommandSession {
    type Error = anyhow::Error;

    fn reason(error: &anyhow::Error) -> Reason {
        if error.is::<SkippedLookUp>() {
            return Reason::AccessDenied;
        }
        Reason::of(error.downcast_ref::<Error>().map_or("", Error::reason))
    }

    fn metadata<'a>(error: &'a anyhow::Error, name: &str) -> Option<&'a str> {
        error.downcast_ref::<Error>()?.metadata().get(name).map(String::as_str)
    }

    fn refusal(message: String) -> anyhow::Error {
        anyhow::anyhow!(message)
    }

    fn skipped() -> anyhow::Error {
        anyhow::Error::msg(SkippedLookUp)
    }

    async fn call<R: Rpc>(&self, request: R) -> anyhow::Result<R::Response> {
        call(&self.client, request).await
    }

    async fn events_page(
        &self,
        request: proto::ListEventsRequest,
    ) -> anyhow::Result<proto::ListEventsResponse> {
        Ok(crate::event_pages::fetch_page(self, request).await?)
    }
}

/// Sends a request to any node that may answer it.
pub(crate) async fn call<R: Rpc>(client: &Client, request: R) -> anyhow::Result<R::Response> {
    if find_call(R::PATH).is_some_and(|call| call.routing == CallRouting::AnyNode) {
        return Ok(client.rpc(request).await?);
    }
    // A front does not forward this request, so send it to a node directly.
    let send = |node: strongroom_client::Node| {
        let request = request.clone();
        async move { node.rpc(request).await }
    };
    Ok(on_first_available_node(client, send).await?)
}

/// Returns `false` if the cluster says that it would deny an optional look-up, which then must be
/// skipped (see [`optional`]).
pub(crate) async fn may_look_up<R: Rpc>(client: &Client, request: &R) -> bool {
    let Some(question) = optional::question_about(request) else { return true };
    !client.rpc(question).await.is_ok_and(|answer| answer.denied.contains(&true))
}

/// Makes an optional look-up. Returns `None` if the caller may not make it.
pub(crate) async fn look_up<R: Rpc>(
    client: &Client,
    request: R,
) -> Result<Option<R::Response>, Error> {
    if !may_look_up(client, &request).await {
        return Ok(None);
    }
    match client.rpc(request).await {
        Err(error) if error.kind() == ErrorKind::Denied => Ok(None),
        response => response.map(Some),
    }
}

/// Fetches all pages of a list, and shows a spinner with `message` if that takes a while.
pub(crate) async fn all_pages<R: PageRequest>(
    session: &CommandSession,
    message: &'static str,
    request: R,
) -> anyhow::Result<Vec<R::Item>> {
    with_spinner(session.output, message, list_all(session, request)).await
}

/// How many items of a list a command holds in order to sort them.
const SORTED_ITEMS_MAX: usize = 10_000;

/// Fetches a list one page at a time, for a command that prints each page before it has the next.
pub(crate) struct ListPages<'a, R> {
    session: &'a CommandSession,
    /// The text of the spinner that is shown if a page takes a while.
    message: &'static str,
    /// The request for the next page, or `None` after the last one.
    next: Option<R>,
}

impl<'a, R: PageRequest> ListPages<'a, R> {
    /// Begins with the page that `request` selects.
    pub(crate) fn new(session: &'a CommandSession, message: &'static str, request: R) -> Self {
        Self { session, message, next: Some(request) }
    }

    /// Returns the items of the next page, which may be empty, or `None` after the last page.
    pub(crate) async fn next_page(&mut self) -> anyhow::Result<Option<Vec<R::Item>>> {
        let Some(request) = self.next.clone() else { return Ok(None) };
        let call = self.session.call(request.clone());
        let page = with_spinner(self.session.output, self.message, call).await?;
        let mut items = Vec::new();
        self.next = request.follow(page, &mut items);
        Ok(Some(items))
    }

    /// Like [`Self::next_page`], but gathers the wanted items of several pages, for a command that
    /// sorts them. So a list of up to [`SORTED_ITEMS_MAX`] items is sorted as a whole, and a longer
    /// one in parts.
    pub(crate) async fn next_part(
        &mut self,
        is_wanted: impl Fn(&R::Item) -> bool,
    ) -> anyhow::Result<Option<Vec<R::Item>>> {
        let mut items = Vec::new();
        while items.len() < SORTED_ITEMS_MAX
            && let Some(page) = self.next_page().await?
        {
            items.extend(page.into_iter().filter(&is_wanted));
        }
        Ok((!items.is_empty()).then_some(items))
    }
}

/// Fetches the metadata of a key.
pub(crate) async fn describe_key(
    session: &CommandSession,
    key: &str,
) -> anyhow::Result<proto::KeyMetadata> {
    let response = session.call(proto::DescribeKeyRequest { key_id: key.to_owned() }).await?;
    response.key_metadata.ok_or_else(|| anyhow::anyhow!("the server sent no key"))
}

/// Replaces an alias with the id of its key, and prints that id if `should_print` is set. Requests
/// that manage a key accept no alias, because it could be moved meanwhile.
pub(crate) async fn resolve_alias(
    session: &CommandSession,
    given: &mut String,
    should_print: bool,
) -> anyhow::Result<()> {
    if names::is_alias(given) {
        let found = describe_key(session, given).await;
        let id = found.map_err(|error| error.context(format!("can't look up {given}")))?.key_id;
        if should_print && !session.output.is_json() {
            eprintln!("{} is the key {id}", printable(given));
        }
        *given = id;
    }
    Ok(())
}

/// Fetches the user or role with this name, and fails if there is none.
pub(crate) async fn fetch_principal(
    session: &CommandSession,
    name: &str,
) -> anyhow::Result<proto::User> {
    let found = names::find_principal(session, name).await?;
    found.ok_or_else(|| anyhow::anyhow!("there is no user {name}: see `strongroom user list`"))
}
