//! Why a request was denied, and what would allow it.

use crate::{Calls, names, v1::*};

/// A denial, explained.
pub struct Denial {
    /// Why.
    pub cause: String,
    /// What to do about it, in sentences.
    pub remedy: &'static str,
    /// If a grant would allow it: for whom, and its operations.
    pub grant: Option<(String, Vec<String>)>,
}

/// `None` if the event has no cause of a denial.
pub async fn explain<C: Calls>(calls: &C, event: &Event) -> Option<Denial> {
    let cause = event.parameters.get("denial_cause")?.clone();
    // What follows names statements that nearly allow it.
    let first = cause.split(';').next().unwrap_or_default();
    let operations = match event.operation.trim_end_matches("Batch") {
        "ReEncrypt" => vec!["ReEncryptFrom", "ReEncryptTo"],
        "GenerateDataKeys" => vec!["GenerateDataKey"],
        name @ ("Decapsulate" | "Decrypt" | "DeriveSharedSecret" | "DescribeKey"
        | "Encapsulate" | "Encrypt" | "GetPublicKey" | "Sign" | "Verify" | "VerifyMac") => {
            vec![name]
        }
        name if name.starts_with("GenerateDataKey") || name == "GenerateMac" => vec![name],
        _ => Vec::new(),
    };
    let mut grant = None;
    let remedy = if first.contains("denied by statement") {
        "A Deny wins over every Allow. Change or remove that statement, or send a request that it does not match."
    } else if first.contains("denied: the role ") {
        "No policy adds to a fixed role. Use a token with another role, or an access key."
    } else if first.contains("no permissions boundary") {
        "Allow the action in the permissions boundary, too."
    } else if first.contains("no session policy") {
        "Begin a session whose policy allows the action."
    } else if first.contains("trust policy") {
        "Name the caller in the trust policy of the role."
    } else if event.operation.starts_with("Kmip") || event.operation == "SignSshCertificate" {
        "Attach a policy that names the action or its service, such as kmip:* or ssh:*. The action * does not allow it."
    } else if operations.is_empty() || event.key_id.is_empty() {
        "Attach a policy that allows the action. If the key has its own policy, that must allow it, too."
    } else {
        let principal = names::find_principal(calls, &event.principal_id).await.ok().flatten();
        let operations = operations.into_iter().map(str::to_owned).collect();
        grant = principal.map(|it| (names::principal(&it.arn), operations));
        "If the caller should be able to do this, give it a grant on the key, or change its policy."
    };
    Some(Denial { cause, remedy, grant })
}
