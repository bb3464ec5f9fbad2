//! The changes of a plan, and the requests of which they consist.

use serde::Serialize;
use strongroom_admin_workflows::{
    Calls,
    plans::{self, PlanRun},
    v1::*,
};
use strongroom_base::fields::{RISK_ALL_KEYS, RISK_OWN_KEYS};

/// The risks whose acceptance names the users of its moment.
pub(crate) const RISKS_OF_USERS: [&str; 2] = [RISK_ALL_KEYS, RISK_OWN_KEYS];

/// One line of a plan. Scripts read it, so fields may only be added.
#[derive(Serialize)]
pub struct PlannedChange {
    /// The resource that is changed, such as `user alice`.
    pub subject: String,
    /// What is done to the resource, such as `create` or `attach orders`.
    pub change: String,
    /// If a document changes, the lines of its diff. Each starts with a space, `-` or `+`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub diff: Vec<String>,
    /// What makes the change. Each action may run only if those before it have succeeded.
    #[serde(skip)]
    pub actions: Vec<Action>,
    /// If the change concerns a key that the plan creates, the position of the change that does so.
    /// The requests then lack that key's id: see [`PlannedRequest::set_new_key`].
    #[serde(skip)]
    pub key_created_by: Option<usize>,
}

/// A request of a plan, or a task whose requests depend on the cluster's state when it runs.
#[derive(Clone, Debug, PartialEq)]
pub enum Action {
    Send(Box<PlannedRequest>),
    /// Revokes every credential that this user has.
    RevokeCredentials(Box<User>),
    /// Deletes every access key of the user with this id.
    DeleteAccessKeys(String),
    /// Fails if the group with this name has a member.
    RequireEmptyGroup(String),
    /// Waits until continuous backup has a backup to start from, so that keys can be created.
    WaitUntilRestorable,
}

macro_rules! planned_requests {
    ($($request:ident,)*) => {
        /// A request that changes the cluster. The `client_token` of a new key is only a prefix,
        /// because earlier keys may have had the same alias.
        #[derive(Clone, Debug, PartialEq)]
        #[allow(clippy::large_enum_variant, reason = "an action has it in a box")]
        pub enum PlannedRequest {
            $($request($request),)*
        }

        impl PlannedRequest {
            /// Sends the request as the next step of `run`, and discards the response.
            pub async fn send<C: Calls>(
                self,
                calls: &C,
                run: &mut PlanRun,
            ) -> Result<(), C::Error> {
                match self {
                    $(Self::$request(request) => run.send(calls, request).await.map(drop),)*
                }
            }

            /// Converts the request to a step of a plan that is approved as a whole.
            pub fn to_step(&self) -> PlanStep {
                match self {
                    $(Self::$request(request) => plans::to_step(request),)*
                }
            }
        }

        $(impl From<$request> for Action {
            fn from(request: $request) -> Self {
                Self::Send(Box::new(PlannedRequest::$request(request)))
            }
        })*
    };
}

planned_requests! {
    AcceptRiskRequest, AddUserToGroupRequest, AttachPolicyRequest, AttachRoleRequest,
    CreateAliasRequest, CreateGrantRequest, CreateGroupRequest, CreateIdentityProviderRequest,
    CreateKeyRequest, CreatePolicyRequest, CreateRoleRequest, CreateUserRequest, DeleteGroupRequest,
    DeleteIdentityProviderRequest, DeleteInlinePolicyRequest, DeletePolicyRequest,
    DeleteRoleRequest, DeleteUserRequest, DetachPolicyRequest, DetachRoleRequest, DisableKeyRequest,
    DisableKeyRotationRequest, EnableKeyRequest, EnableKeyRotationRequest,
    PutIdentityProviderRequest, PutKeyPolicyRequest, PutPolicyRequest, RemoveUserFromGroupRequest,
    RevokeGrantRequest, RevokeSessionsRequest, SetApprovalRuleRequest, SetAuditArchiveRequest,
    SetAuditRetentionRequest, SetBackupScheduleRequest, SetCertificateLoginRequest,
    SetPermissionsBoundaryRequest, TagResourceRequest, TagUserRequest, UntagResourceRequest,
    UntagUserRequest, UpdateAliasRequest, UpdateKeyDescriptionRequest, UpdateRoleRequest,
}

impl PlannedRequest {
    /// Whether the request accepts a risk for the users that have it at that moment. The cluster
    /// finds those only in its real state, so it can't rehearse the request after other changes.
    pub fn names_present_users(&self) -> bool {
        matches!(self, Self::AcceptRiskRequest(request)
            if !request.withdraw && RISKS_OF_USERS.contains(&request.risk_id.as_str()))
    }

    /// Fills in the id of the key that an earlier change has created.
    pub fn set_new_key(&mut self, id: String) {
        match self {
            Self::CreateAliasRequest(request) => request.target_key_id = id,
            Self::UpdateAliasRequest(request) => request.target_key_id = id,
            Self::CreateGrantRequest(request) => request.key_id = id,
            Self::EnableKeyRotationRequest(request) => request.key_id = id,
            Self::DisableKeyRequest(request) => request.key_id = id,
            _ => unreachable!("a new key gets its other properties when it is created"),
        }
    }
}
