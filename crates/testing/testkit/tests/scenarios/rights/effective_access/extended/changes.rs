//! Random changes of access, drawn from the table of operations.

use strongroom_fuzz::Random;
use strongroom_operations::{AwsService, Operation as Op};

use super::{super::super::*, World, when};

pub(super) const USERS: [&str; 3] = ["u0", "u1", "u2"];
pub(super) const ROLES: [&str; 2] = ["r0", "r1"];
/// The actions of the file's policies.
pub(super) const ACTIONS: [&str; 2] = ["kms:Encrypt", "kms:GenerateDataKeyWithoutPlaintext"];
/// Policies compare the first with the aliases of a key, and the second with that of a request.
pub(super) const KEY_ALIASES: [&str; 2] = ["alias/a0", "alias/a1"];

/// The source of the changes.
pub(super) struct Changes {
    random: Random,
    /// The ids of all grants with their keys, of all access keys, and of all tokens.
    grants: Vec<Value>,
    access_keys: Vec<Value>,
    tokens: Vec<Value>,
    /// The requests that have changed something.
    log: Vec<String>,
}

impl Drop for Changes {
    #[expect(clippy::print_stderr, reason = "a failed test shows what led to it")]
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{}", self.log.join("\n"));
        }
    }
}

impl Changes {
    pub(super) fn new(random: Random) -> Self {
        let (grants, access_keys, tokens) = (vec![json!({})], vec![json!("")], vec![json!("")]);
        Self { random, grants, access_keys, tokens, log: Vec::new() }
    }

    /// Draws operations until `count` have changed something.
    pub(super) async fn make(&mut self, world: &mut World, caller: &Caller, mut count: usize) {
        while count > 0 {
            let operation = *self.random.pick(Op::ALL);
            let (user, action) = (*self.random.pick(&USERS), *self.random.pick(&world.actions));
            // The key is mostly one that can serve the action.
            let is_any_key = self.random.one_in(8);
            let fits = |key: &&String| is_any_key || world.probes_of(key, action).next().is_some();
            let key = (*self.random.pick(&Vec::from_iter(world.keys.iter().filter(fits)))).clone();
            let Some((request, call)) =
                self.request(operation, user, &key, action).zip(operation.call())
            else {
                continue;
            };
            let Ok(made) = caller.call(call.name, request.clone()).await else { continue };
            if made["unchanged"] == true {
                continue;
            }
            self.log.push(format!("{operation} {request}"));
            count -= 1;
            match operation {
                Op::CreateGrant => {
                    self.grants.push(json!({ "key_id": key, "grant_id": made["grant_id"] }))
                }
                Op::CreateAccessKey => self.access_keys.push(made["access_key_id"].clone()),
                Op::CreateToken => self.tokens.push(made["metadata"]["token_id"].clone()),
                _ => {}
            }
            if let Some(token) = made["token"].as_str() {
                world.credentials.entry(user).or_default().push(caller.clone().with_token(token));
            }
        }
    }

    /// Returns a statement of an identity-based policy.
    fn statement(&mut self, key: &str, action: &str) -> Value {
        let on_key = |statement| with(statement, "Resource", format!("arn:aws:kms:*:*:key/{key}"));
        match self.random.below(13) {
            0 => on_key(deny(action)),
            1 => when(deny(action), "StringEquals", "kms:EncryptionContext:tenant", "b"),
            2 => when(on_key(deny(action)), "StringNotEquals", "aws:PrincipalTag/t", "x"),
            3 => when(allow(action), "StringEquals", "kms:EncryptionContext:tenant", "a"),
            4 => when(allow(action), "StringEquals", "aws:ResourceTag/t", "x"),
            5 => when(allow(action), "StringEquals", "kms:RequestAlias", KEY_ALIASES[1]),
            6 => when(
                allow(action),
                "ForAnyValue:StringEquals",
                "kms:ResourceAliases",
                KEY_ALIASES[0],
            ),
            7 => on_key(allow("kms:CreateGrant")),
            8 => allow("sts:AssumeRole"),
            9 => with(allow("iam:PutUserPolicy"), "Resource", arn("user/${aws:username}")),
            10 => {
                when(on_key(deny(action)), "StringNotEquals", "kms:EncryptionContext:tenant", "a")
            }
            _ => on_key(allow(action)),
        }
    }

    /// Returns a request of an operation, or `None` if it has no bearing on the test's calls.
    #[expect(clippy::too_many_lines, reason = "one match over the table of operations")]
    fn request(&mut self, operation: Op, user: &str, key: &str, action: &str) -> Option<Value> {
        let document = document(&json!([self.statement(key, action), self.statement(key, action)]));
        let random = &mut self.random;
        let (role, group) = (*random.pick(&ROLES), *random.pick(&["g0", "g1"]));
        let policy = *random.pick(&["p0", "p1", "p2", "p3"]);
        let principal = if random.one_in(3) { format!("role/{role}") } else { user.to_owned() };
        let of_group = random.one_in(4);
        let holder = if of_group { format!("group/{group}") } else { principal.clone() };
        let tags = json!([{ "tag_key": "t", "tag_value": random.pick(&["x", "y"]) }]);
        let principal_arn =
            arn(&if principal == user { format!("user/{user}") } else { principal.clone() });
        let trusted = random.pick(&[ACCOUNT.to_owned(), arn(&format!("user/{user}"))]).clone();
        let trusted_for = *random.pick(&["sts:*", "sts:AssumeRole"]);
        let trust_policy = super::document(&with(trust("AWS", &trusted), "Action", trusted_for));
        Some(match operation {
            Op::EnableKey | Op::DisableKey | Op::CancelKeyDeletion => json!({ "key_id": key }),
            Op::ScheduleKeyDeletion if random.one_in(3) => json!({ "key_id": key }),
            Op::CreateAlias | Op::UpdateAlias => {
                json!({ "alias_name": random.pick(&KEY_ALIASES), "target_key_id": key })
            }
            Op::DeleteAlias => json!({ "alias_name": random.pick(&KEY_ALIASES) }),
            Op::TagResource => json!({ "key_id": key, "tags": tags }),
            Op::UntagResource => json!({ "key_id": key, "tag_keys": ["t"] }),
            Op::PutKeyPolicy => {
                // The administrators keep their rights, but the account may lose the uses.
                let managing = json!([
                    "kms:*Key",
                    "kms:*Grant*",
                    "kms:*Resource*",
                    "kms:*Alias",
                    "kms:*Policy",
                    "kms:*Deletion"
                ]);
                let account = with(
                    allow(random.pick(&[json!("kms:*"), managing]).clone()),
                    "Principal",
                    json!({ "AWS": ACCOUNT }),
                );
                let named = random.pick(&[allow(action), allow(action), deny(action)]).clone();
                let statements =
                    json!([account, with(named, "Principal", json!({ "AWS": principal_arn }))]);
                json!({ "key_id": key, "policy": super::document(&statements) })
            }
            Op::CreateGrant => {
                let constraints = random
                    .pick(&[json!({}), json!({ "encryption_context_subset": { "tenant": "a" } })])
                    .clone();
                let operation = action.strip_prefix("kms:")?;
                json!({ "key_id": key, "grantee_principal": principal, "operations": [operation], "constraints": constraints })
            }
            Op::RevokeGrant | Op::RetireGrant => random.pick(&self.grants).clone(),
            Op::PutPolicy | Op::CreatePolicy => {
                json!({ "policy_name": policy, "document": document })
            }
            Op::CreatePolicyVersion => {
                json!({ "policy_name": policy, "document": document, "set_as_default": true })
            }
            Op::SetDefaultPolicyVersion => {
                json!({ "policy_name": policy, "version": 1 + random.below(4) })
            }
            Op::DeletePolicy => json!({ "policy_name": policy }),
            Op::AttachPolicy | Op::DetachPolicy if of_group => {
                json!({ "policy_name": policy, "group_name": group })
            }
            Op::AttachPolicy | Op::DetachPolicy => {
                json!({ "policy_name": policy, "principal": principal })
            }
            Op::PutInlinePolicy => {
                json!({ "holder": holder, "policy_name": "own", "document": document })
            }
            Op::DeleteInlinePolicy => json!({ "holder": holder, "policy_name": "own" }),
            Op::SetPermissionsBoundary if random.one_in(4) => {
                json!({ "principal": principal, "policy_name": policy })
            }
            Op::SetPermissionsBoundary => json!({ "principal": principal }),
            Op::CreateGroup | Op::DeleteGroup => json!({ "group_name": group }),
            Op::AddUserToGroup | Op::RemoveUserFromGroup => {
                json!({ "group_name": group, "principal": user })
            }
            Op::TagUser => json!({ "principal": principal, "tags": tags }),
            Op::UntagUser => json!({ "principal": principal, "tag_keys": ["t"] }),
            Op::CreateUser => json!({ "principal_name": user }),
            Op::DeleteUser | Op::CreateAccessKey | Op::Unlock => json!({ "principal": user }),
            Op::LockOut if random.one_in(3) => json!({ "suspects": [user] }),
            Op::UpdateAccessKey => {
                json!({ "access_key_id": random.pick(&self.access_keys), "active": random.one_in(2) })
            }
            Op::DeleteAccessKey => json!({ "access_key_id": random.pick(&self.access_keys) }),
            Op::AttachRole | Op::DetachRole if user == "u1" => {
                json!({ "principal": user, "role": "ROLE_USER" })
            }
            Op::CreateToken if user == "u1" => {
                json!({ "principal_name": user, "role": "ROLE_USER" })
            }
            Op::RevokeToken => json!({ "token_id": random.pick(&self.tokens) }),
            Op::CreateRole => json!({ "role_name": role, "trust_policy": trust_policy }),
            Op::UpdateRole => json!({ "role": role, "trust_policy": trust_policy }),
            Op::DeleteRole => json!({ "role": role }),
            // These are rare, or need what the test's users don't have.
            Op::AttachRole | Op::DetachRole | Op::CreateToken | Op::LockOut | Op::RenewToken => {
                return None;
            }
            Op::SetCertificateLogin
            | Op::RevokeSessions
            | Op::TagPolicy
            | Op::DeletePolicyVersion => return None,
            Op::RevokeCertificate | Op::ReinstateCertificate => return None,
            Op::SetApprovalRule | Op::ApproveChange | Op::RejectChange => return None,
            Op::PutIdentityProvider
            | Op::CreateIdentityProvider
            | Op::UpdateIdentityProvider
            | Op::DeleteIdentityProvider => return None,
            other => {
                assert!(
                    !other.can_change() || other.aws_service() != AwsService::Iam,
                    "{other} can change access: draw it"
                );
                return None;
            }
        })
    }
}
