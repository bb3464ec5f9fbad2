//! Hints that tell the user what to do after a request has failed.

use strongroom_client::{Code, Error};
use strongroom_operations::{ErrorCause, Reason};
use strongroom_policy::{Action, ActionResourceType};

use crate::output::printable;

/// Fills the placeholders `{request}`, `{change}` and `{team}` in a hint from the error.
pub(super) fn fill_placeholders(hint: &str, error: &Error) -> String {
    let request = error.request_id().map(|id| id.to_string());
    let change = error_metadata_value(error, "change_id").unwrap_or("ID");
    hint.replace("{request}", request.as_deref().unwrap_or("ID"))
        .replace("{change}", &printable(change))
        .replace("{team}", &printable(team_and_action(error).map_or("TEAM", |(team, _)| team)))
}

/// Returns advice on what to do after this error, if there is any.
pub(super) fn hint_for_error(error: &Error, had_no_token: bool) -> Option<&'static str> {
    let cause = find_error_cause(error);
    Some(match Reason::of(error.reason()) {
        Reason::Unreachable => {
            "check that the server is running and that --address is its client address; see \
             `strongroom status`"
        }
        Reason::UntrustedServer if cause == Some(ErrorCause::ServerIsFront) => return None,
        Reason::UntrustedServer if cause == Some(ErrorCause::ServerCertificateExpired) => {
            "renew the node's certificate; it uses new files within seconds"
        }
        Reason::UntrustedServer => {
            "--ca must be the CA of the cluster, and --cert a certificate of the same cluster"
        }
        Reason::CertificateRefused => {
            "get a new certificate from the cluster's CA; if that is the one of `tls init`, use the same \
             profile with `strongroom tls operator --renew --dir DIR-OF-THE-CA`"
        }
        Reason::NoServingNode => "start or unseal the nodes that the message names",
        Reason::NotThroughAFront => "give the nodes' own addresses with --address",
        Reason::Sealed if error_metadata_value(error, "state") != Some("uninitialised") => {
            "the holders of shares unseal each node with `strongroom unseal`"
        }
        Reason::Sealed | Reason::Uninitialised => {
            "form the cluster with `strongroom init`, or replace a lost one with `strongroom backup restore`"
        }
        Reason::AccessDenied if cause == Some(ErrorCause::OperatorCertificate) => {
            "give an operator's certificate with --cert and --key, or with a profile that has one, such \
             as `--profile operator`"
        }
        Reason::Overloaded => "try again later, or ask another node",
        Reason::NoQuorum => {
            "a majority of the nodes must run and reach one another: see `strongroom status`"
        }
        Reason::OutcomeUnknown | Reason::DeadlineExceeded | Reason::AnswerLost => {
            "the call may have taken effect: check before you retry it"
        }
        Reason::MalformedPolicy if cause == Some(ErrorCause::KeyPolicyLockout) => {
            "let the policy allow kms:PutKeyPolicy to you or to the account (`strongroom whoami` shows your \
             ARN), or use --bypass-lockout-check"
        }
        Reason::ApprovalRequired => {
            "after somebody else has run `strongroom approval approve {change}`, repeat your command. \
             Outside a team, `strongroom approval complete {change}` does the same"
        }
        Reason::InvitationInvalid => {
            "an administrator creates another one with `strongroom cluster add ID --invitation FILE`"
        }
        Reason::PrincipalNotFound => {
            "see `strongroom user list` and `strongroom role list`; `strongroom user create` adds a user"
        }
        Reason::PrincipalInUse if cause == Some(ErrorCause::KmipObjects) => {
            "see `strongroom kmip list --user NAME`"
        }
        Reason::PrincipalInUse => {
            "find them with `user show`, `role show` and `access-key list`. Remove them with \
             `policy detach`, `policy inline delete`, `group remove` and `access-key delete`"
        }
        Reason::PolicyNotFound if cause == Some(ErrorCause::NoSuchVersion) => {
            "see `strongroom policy versions NAME`"
        }
        Reason::PolicyNotFound => "see `strongroom policy list`",
        Reason::GroupNotFound => "see `strongroom group list`",
        Reason::ChangeNotFound => "see `strongroom approval list`",
        Reason::NotInPlan => "repeat the command that made the plan, which asks for a new approval",
        Reason::AliasExists => {
            "choose another name, or move the alias with `strongroom alias update`"
        }
        Reason::RoleNotAttached => {
            "give the user this role first: `strongroom role attach USER ROLE`"
        }
        Reason::LastAdministrator if cause == Some(ErrorCause::OwnRights) => {
            "if you are the only one, run `strongroom token create --user NEW-NAME --role administrator \
             --token-out NEW-FILE`, and repeat this with that token"
        }
        Reason::SharedCredentials => {
            "get a token that only you have seen: `strongroom token renew --token-out FILE`"
        }
        Reason::Contention => "other calls changed the same data at the same time: try again",
        _ => match error.code() {
            Code::Unauthenticated if had_no_token => {
                "give a token with --token-file, STRONGROOM_TOKEN, or `token_file` in a profile, \
                 or run `strongroom login`"
            }
            Code::Unauthenticated => {
                "give a valid token with --token-file or STRONGROOM_TOKEN; yours may be revoked or \
                 expired. If you signed in, run `strongroom login` again. A revoked certificate needs a new one"
            }
            Code::PermissionDenied if let Some((_, action)) = team_and_action(error) => {
                team_denial_hint(action)
            }
            Code::PermissionDenied => {
                "`strongroom whoami` shows the role of your token, and --profile or --token-file chooses another. \
                 An administrator sees the cause with \
                 `strongroom audit explain {request}`"
            }
            _ => return hint_for_key_error(error),
        },
    })
}

/// Returns the command line's advice for an error about a key, such as one that is missing or
/// disabled.
fn hint_for_key_error(error: &Error) -> Option<&'static str> {
    let field = error_metadata_value(error, "field");
    Some(match Reason::of(error.reason()) {
        Reason::KeyNotFound | Reason::AliasNotFound => {
            "`strongroom key list` shows the keys and their aliases, and with --deleted the deleted ones"
        }
        Reason::NotDestroyedYet => {
            "ask again later, or let an administrator run `strongroom backup purge KEY-ID`"
        }
        Reason::NoCertificate => "`strongroom key show KEY-ID` lists what was deleted",
        Reason::KeyDisabled => "an administrator enables it with `strongroom key enable KEY`",
        Reason::KeyStateInvalid
            if error_metadata_value(error, "key_state") == Some("PendingDeletion") =>
        {
            "to keep the key, run `strongroom key cancel-deletion KEY`, and then `strongroom key enable KEY`"
        }
        Reason::InvalidKeyUsage => {
            "`strongroom key show KEY` says what the key is for, and its algorithms"
        }
        Reason::IncorrectKey => {
            "the ciphertext belongs to another key: the alias may have been moved"
        }
        Reason::InvalidSignature => {
            "unless --algorithm or --message-type differ from those of `sign`, don't trust the message"
        }
        _ if field == Some("key_usage") => {
            "give --spec and --usage together: ECC_NIST_P256 with SIGN_VERIFY, HMAC_256 with \
             GENERATE_VERIFY_MAC, or RSA_3072 with ENCRYPT_DECRYPT, for example"
        }
        _ => return None,
    })
}

/// Returns one named detail that the cluster attached to an error, such as `field`.
fn error_metadata_value<'a>(error: &'a Error, name: &str) -> Option<&'a str> {
    error.metadata().get(name).map(String::as_str)
}

/// Returns the specific cause of a request's error, if its metadata names one.
fn find_error_cause(error: &Error) -> Option<ErrorCause> {
    ErrorCause::from_name(error_metadata_value(error, ErrorCause::FIELD)?)
}

/// Returns the caller's team and the denied action, if the caller belongs to a team.
fn team_and_action(error: &Error) -> Option<(&str, &str)> {
    error_metadata_value(error, "team").zip(error_metadata_value(error, "action"))
}

/// Returns the hint for a team member who was denied `action`. A denial does not reveal whether a
/// key exists, so it may name the permissions boundary whatever the real cause.
fn team_denial_hint(action: &str) -> &'static str {
    match action {
        "kms:CreateKey" | "kms:CreateAlias" => {
            "a lead creates keys with --tag team={team}, and aliases that begin with {team}/"
        }
        "strongroom:ListChanges" | "strongroom:ListEvents" | "strongroom:TailEvents" => {
            "a lead reads this for one key at a time: --key-id must name a key of the team {team}"
        }
        action if is_without_key(action) => {
            "your lead can allow this by a policy, such as strongroom/KeyUser. An administrator sees \
             the cause with `strongroom audit explain {request}`"
        }
        action if action.starts_with("kms:") => {
            "a missing right, a wrong context and a mistyped key all look like this. For a key of your \
             team, its lead sees the cause with `strongroom audit explain {request} --key-id KEY`"
        }
        _ => {
            "a lead manages names that begin with {team}-, tokens with --role policy, and can attach \
             policies such as strongroom/KeyUser. Anything else, also `team share`, needs an administrator, \
             who sees the cause with `strongroom audit explain {request}`"
        }
    }
}

/// Returns whether this is a KMS action that involves no key, such as `kms:ListKeys`. A search by
/// key can't find its denial.
fn is_without_key(action: &str) -> bool {
    let is_of_account = |it: Action| it.resource() == ActionResourceType::Any;
    action.starts_with("kms:") && Action::from_name(action).is_some_and(is_of_account)
}
