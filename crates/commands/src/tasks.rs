//! The client, as the tasks that the console has, too, call it.

use strongroom_admin_workflows::{Calls, names, with_calls};
use strongroom_client::{Error, proto};

use crate::{
    connect::{Session, on_one},
    output::printable,
};

macro_rules! implement {
    (
        cluster { $($name:ident($request:ident) -> $response:ident;)* }
        node { $($of_node:ident($node_request:ident) -> $node_response:ident;)* }
    ) => {
        $(async fn $name(&self, request: proto::$request) -> anyhow::Result<proto::$response> {
            Ok(self.client.$name(request).await?)
        })*
        $(async fn $of_node(&self, request: proto::$node_request) -> anyhow::Result<proto::$node_response> {
            let send = |node: strongroom_client::Node| {
                let request = Clone::clone(&request);
                async move { node.$of_node(request).await }
            };
            Ok(on_one(&self.client, send).await?)
        })*
    };
}

impl Calls for Session {
    type Error = anyhow::Error;

    fn reason(error: &anyhow::Error) -> &str {
        error.downcast_ref::<Error>().map_or("", Error::reason)
    }

    fn refusal(message: String) -> anyhow::Error {
        anyhow::anyhow!(message)
    }

    with_calls!(implement);
}

/// The metadata of a key.
pub(crate) async fn key(session: &Session, key: &str) -> anyhow::Result<proto::KeyMetadata> {
    let response =
        session.describe_key(proto::DescribeKeyRequest { key_id: key.to_owned() }).await?;
    response.key_metadata.ok_or_else(|| anyhow::anyhow!("the server sent no key"))
}

/// Replaces an alias by the id of its key: calls that manage a key take no alias, which could move meanwhile.
pub(crate) async fn resolve(
    session: &Session,
    given: &mut String,
    tells: bool,
) -> anyhow::Result<()> {
    if names::is_alias(given) {
        let found = key(session, given).await;
        let id = found.map_err(|error| error.context(format!("can't look up {given}")))?.key_id;
        if tells && !session.output.is_json() {
            eprintln!("{} is the key {id}", printable(given));
        }
        *given = id;
    }
    Ok(())
}

/// The user or role with this name.
pub(crate) async fn principal(session: &Session, name: &str) -> anyhow::Result<proto::User> {
    let found = names::find_principal(session, name).await?;
    found.ok_or_else(|| anyhow::anyhow!("there is no user {name}: see `strongroom user list`"))
}
