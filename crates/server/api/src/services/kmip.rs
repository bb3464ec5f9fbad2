//! The operations of KMIP clients, and the gRPC service `strongroom.v1.Kmip` for administrators.
//!
//! KMIP clients' operations have no gRPC equivalent, so an object's bytes leave a node only through
//! its KMIP listener.

use std::sync::Arc;

use strongroom_audit::Operation;
use strongroom_base::{KeyId, PrincipalId, limits};
use strongroom_kmip::{
    AttributeQuery, KmipObjectAction, KmipVersion, LocateRequest, NewKmipObject, PayloadBudget,
    Rekey, TtlvItem,
};
use strongroom_model::{
    AuthenticatedCaller, DecisionContext, PrincipalReference, ReadError, Refusal, RowTable,
    kmip::{self, KmipAdminUpdate, KmipObjectView},
};
use strongroom_node::{
    commit::{
        attempt::{RequestEffect, commit, read, search},
        caller::UnverifiedCaller,
        errors,
    },
    core::NodeCore,
};
use strongroom_wire::v1::{self, KmipChange};
use tonic::Status;

use super::{
    convert::{page_of_ids, parse_page_limit},
    handler::HandlerError,
    markers::MarkerCodec,
};

/// Number of row ids that are read at a time.
const IDS_PER_READ: usize = 1000;

/// An operation that a KMIP client requests. An id is `None` if the client's text is not a valid
/// object id.
pub enum KmipCall {
    /// `Create` or `Register`.
    New(NewKmipObject),
    /// `Re-key`.
    Rekey(Option<KeyId>, Rekey),
    /// `Check`, with the bits of the usage mask to check.
    Check(Option<KeyId>, i32),
    /// `Locate`.
    Locate(LocateRequest),
    /// `Get Attributes`, or `Get Attribute List` if there are no names.
    Attributes(Option<KeyId>, Option<Vec<String>>),
    /// Any other operation on one object.
    Step(Option<KeyId>, KmipObjectAction),
}

impl KmipCall {
    /// Returns the operation as which this call is authorised, counted and audited.
    #[must_use]
    pub fn operation(&self) -> Operation {
        match self {
            Self::New(new) if new.is_registered => Operation::KmipRegister,
            Self::New(_) | Self::Rekey(..) => Operation::KmipCreate,
            Self::Locate(_) => Operation::KmipLocate,
            Self::Attributes(..) | Self::Check(..) => Operation::KmipGetAttributes,
            Self::Step(_, step) => kmip::operation_of(step),
        }
    }
}

/// Performs a KMIP operation, and returns the payload of its response.
///
/// # Errors
///
/// Returns the refusal, or the reason why no decision was possible.
pub async fn perform(
    core: &Arc<NodeCore>,
    caller: &UnverifiedCaller,
    call: KmipCall,
    version: KmipVersion,
    budget: PayloadBudget,
) -> Result<Vec<TtlvItem>, Status> {
    let operation = call.operation();
    match call {
        KmipCall::New(new) => {
            commit(core, caller, RequestEffect::Create, |ctx, by, entropy| {
                kmip::create_object(ctx, by, &new, budget, entropy)
            })
            .await
        }
        KmipCall::Rekey(id, rekey) => {
            commit(core, caller, RequestEffect::Create, |ctx, by, entropy| {
                kmip::rekey(ctx, by, id, &rekey, budget, entropy)
            })
            .await
        }
        KmipCall::Check(id, usage) => {
            read(core, caller, operation, None, |ctx, by| kmip::check_usage(ctx, by, id, usage))
                .await
        }
        KmipCall::Attributes(id, names) => {
            read_kmip_attributes(core, caller, id, names.as_deref(), version).await
        }
        KmipCall::Locate(locate) => {
            let (is_quick, own) = (locate.unique_name().is_some(), Arc::clone(core));
            let view = move |ctx: &DecisionContext<'_>, by: &AuthenticatedCaller| {
                let all = || object_row_ids(&own, Some(by.principal_id()), None, usize::MAX);
                Ok(kmip::locate(ctx, by, &locate, all)?.map(|ids| locate.page(&ids, version)))
            };
            if is_quick {
                read(core, caller, operation, None, view).await
            } else {
                search(core, caller, operation, view).await
            }
        }
        KmipCall::Step(id, step) => {
            let effect = match step {
                KmipObjectAction::Get(_) | KmipObjectAction::Cipher(_) => RequestEffect::Use,
                KmipObjectAction::Edit(_) => RequestEffect::Change,
                KmipObjectAction::Destroy => RequestEffect::Schedule,
            };
            commit(core, caller, effect, |ctx, by, entropy| {
                kmip::perform_object_operation(ctx, by, id, &step, budget, entropy)
            })
            .await
        }
    }
}

/// Performs KMIP's `Get Attributes` or `Get Attribute List`. If an attribute reveals the object's
/// secret, also audits a `Get`.
async fn read_kmip_attributes(
    core: &Arc<NodeCore>,
    caller: &UnverifiedCaller,
    id: Option<KeyId>,
    names: Option<&[String]>,
    version: KmipVersion,
) -> Result<Vec<TtlvItem>, Status> {
    let mut operation = Operation::KmipGetAttributes;
    // A denial is audited under the operation named in the read. The `Digest` attribute can need
    // two rights, so check them in separate reads.
    if names.is_some_and(|names| AttributeQuery { names, version }.names_digest()) {
        read(core, caller, operation, None, |ctx, by| {
            kmip::read_attributes(ctx, by, id, None, version)
        })
        .await?;
        operation = Operation::KmipGet;
    }
    let shown = read(core, caller, operation, None, |ctx, by| {
        kmip::read_attributes(ctx, by, id, names, version)
    })
    .await?;
    if shown.reveals_secret {
        // Commit a `Get` only for its audit record, so that an exposure report counts the secret as
        // fetched.
        commit(core, caller, RequestEffect::Use, |ctx, by, entropy| {
            kmip::perform_object_operation(
                ctx,
                by,
                id,
                &KmipObjectAction::Get(None),
                PayloadBudget::UNLIMITED,
                entropy,
            )
        })
        .await?;
    }
    Ok(shown.items)
}

/// Returns up to `limit` row ids of KMIP objects, of one owner or of all.
fn object_row_ids(
    core: &NodeCore,
    owner: Option<PrincipalId>,
    after: Option<&[u8]>,
    limit: usize,
) -> Result<Vec<Vec<u8>>, ReadError> {
    let prefix = owner.as_ref().map_or(&[][..], |owner| owner.as_bytes());
    let mut found: Vec<Vec<u8>> = Vec::new();
    loop {
        let (after, wanted) = (
            found.last().map(Vec::as_slice).or(after).or(owner.map(|_| prefix)),
            IDS_PER_READ.min(limit - found.len()),
        );
        let mut page = page_of_ids(core, RowTable::KmipObjects, after, wanted)?;
        page.retain(|row| row.starts_with(prefix));
        let is_last = page.len() < wanted;
        found.extend(page);
        if is_last || found.len() == limit {
            return Ok(found);
        }
    }
}

/// Implements the gRPC service `strongroom.v1.Kmip`, with which administrators list and update KMIP
/// objects.
pub(crate) struct KmipService(pub(crate) Arc<NodeCore>);

/// Parses a request's `user` field, which names the owner of KMIP objects.
fn parse_kmip_owner(text: &str) -> Result<PrincipalReference, Refusal> {
    PrincipalReference::parse("user", text)
}

/// Converts a KMIP object's metadata, without its secret, to the gRPC message that administrators
/// see.
fn kmip_object_message(KmipObjectView { object, user, state }: KmipObjectView) -> v1::KmipObject {
    v1::KmipObject {
        object_id: object.id.to_string(),
        user,
        names: object.content.names().map(str::to_owned).collect(),
        kind: object.content.type_description(),
        state: state.name().to_owned(),
        disabled: object.disabled,
        withdrawn: object.withdrawal.is_some(),
        restoration: object.restoration.as_deref().map(super::convert::key_restoration_message),
        created_ms: object.content.initial_date().unsigned_abs() * 1000,
        deletion_ms: object.deletion.map_or(0, |deletion| deletion.date.0),
    }
}

serve!(KmipService: kmip_server::Kmip);

impl KmipService {
    /// Handles `ListKmipObjects`: shows an administrator a page of the objects that KMIP clients
    /// have stored.
    async fn list_kmip_objects(
        &self,
        caller: UnverifiedCaller,
        request: v1::ListKmipObjectsRequest,
    ) -> Result<v1::ListKmipObjectsResponse, HandlerError> {
        /// The operation as which `ListKmipObjects` is authorised, and to which its markers are
        /// bound.
        const OPERATION: Operation = Operation::ListKmipObjects;
        let core = &self.0;
        // Each object can have 8 KiB of names, and clients accept responses of at most 4 MiB.
        let limit = parse_page_limit(request.limit, limits::KEYS_PAGE_DEFAULT, 400)?;
        let owner =
            (!request.user.is_empty()).then(|| parse_kmip_owner(&request.user)).transpose()?;
        let listing = MarkerCodec::new(OPERATION, &request.user);
        let after = listing.decode_position(core, &request.marker)?;
        let (views, next) = read(core, &caller, OPERATION, None, |ctx, by| {
            let mut next = None;
            let views = kmip::list_objects(ctx, by, owner.as_ref(), |owner| {
                let rows = object_row_ids(core, owner, after.as_deref(), limit)?;
                next = rows.get(limit - 1).cloned();
                Ok(rows)
            })?;
            Ok(views.map(|views| (views, next)))
        })
        .await?;
        let next_marker = listing.next_marker(core, next.as_deref())?;
        Ok(v1::ListKmipObjectsResponse {
            objects: views.into_iter().map(kmip_object_message).collect(),
            next_marker,
        })
    }

    /// Handles `UpdateKmipObject`: lets an administrator disable, enable or name a KMIP object, or
    /// schedule or cancel its deletion.
    async fn update_kmip_object(
        &self,
        caller: UnverifiedCaller,
        request: v1::UpdateKmipObjectRequest,
    ) -> Result<v1::UpdateKmipObjectResponse, HandlerError> {
        let (update, effect) = match request.change() {
            KmipChange::Disable => (KmipAdminUpdate::Disable, RequestEffect::Change),
            KmipChange::Enable => (KmipAdminUpdate::Enable, RequestEffect::Change),
            KmipChange::ScheduleDeletion => {
                (KmipAdminUpdate::ScheduleDeletion, RequestEffect::Schedule)
            }
            KmipChange::CancelDeletion => (KmipAdminUpdate::CancelDeletion, RequestEffect::Change),
            KmipChange::GiveName => {
                (KmipAdminUpdate::GiveName(&request.name), RequestEffect::Change)
            }
            KmipChange::Unspecified => {
                return Err(errors::invalid_argument("change", "is required").into());
            }
        };
        if request.change() != KmipChange::GiveName && !request.name.is_empty() {
            return Err(
                errors::invalid_argument("name", "is only for KMIP_CHANGE_GIVE_NAME").into()
            );
        }
        let owner = parse_kmip_owner(&request.user)?;
        let id = request
            .object_id
            .parse()
            .map_err(|_| errors::invalid_argument("object_id", "must be a UUID"))?;
        let view = commit(&self.0, &caller, effect, |ctx, by, _| {
            kmip::update_object(ctx, by, (&owner, id), update)
        })
        .await?;
        Ok(v1::UpdateKmipObjectResponse {
            unchanged: caller.changed_nothing(),
            object: Some(kmip_object_message(view)),
        })
    }
}
