//! Checks the node's documented interface against its records. Its metrics are checked next to
//! their definitions.

use serde_json::json;
use strongroom_audit::Reason;
use strongroom_compat_check::{Item, hold, keys, source};
use strongroom_model::RefusalClass;

use crate::{commit::errors, config::Config, fatal};

/// Where its errors are made.
const CRATES: [&str; 7] =
    ["node", "jobs", "diagnosis", "api", "adapters", "server", "../io/server-common"];

#[test]
fn configuration_keys_are_as_recorded() {
    let complete = json!({
        "data_dir": "data",
        "node": { "id": 1 },
        "cluster": {
            "id": "5b0cd1f0-6f0c-4d36-9a9b-3f6f3c1d2e4f",
            "members": [{ "id": 1, "address": "127.0.0.1:7401" }],
        },
        "listen": { "client": "127.0.0.1:0", "peer": "127.0.0.1:0", "monitor": "127.0.0.1:0" },
        "tls": { "certificate": "c", "key": "k", "ca": "a" },
        "regions": [{ "name": "r", "nodes": ["a:1"], "ca": "c", "token": "t" }],
    });
    hold("configuration", "node", keys::of::<Config>(&complete));
}

#[test]
fn reasons_and_codes_are_as_recorded() {
    let code = |status: tonic::Status| format!("{:?}", status.code());
    let makers = [
        ("errors::precondition", code(errors::precondition(Reason::Internal, ""))),
        ("errors::unavailable", code(errors::unavailable(Reason::Internal, ""))),
        ("errors::already_exists", code(errors::already_exists(Reason::Internal, ""))),
        ("errors::invalid_message", code(errors::invalid_message(Reason::Internal, ""))),
        ("errors::share_refused", code(errors::share_refused(Reason::Internal, String::new()))),
    ];
    let text = |code: &str| {
        let name = code.strip_prefix("Reason::")?;
        let reason = Reason::ALL.iter().find(|reason| format!("{reason:?}") == name);
        reason.map(|reason| reason.text().to_owned())
    };
    let folders = CRATES.map(|name| format!("{}/../{name}", env!("CARGO_MANIFEST_DIR")));
    let mut items = source::reasons(&folders.each_ref().map(String::as_str), &makers, text);
    let classes = [
        RefusalClass::InvalidArgument,
        RefusalClass::Unauthenticated,
        RefusalClass::PermissionDenied,
        RefusalClass::NotFound,
        RefusalClass::AlreadyExists,
        RefusalClass::FailedPrecondition,
        RefusalClass::ResourceExhausted,
    ];
    items.extend(classes.map(|class| {
        Item::new(format!("refusals of {class:?}"))
            .with(format!("{:?}", errors::code_for_class(class)))
    }));
    hold("reasons", "node", items);
}

#[test]
fn exit_codes_are_as_recorded() {
    let codes = [
        ("told to end", fatal::EXIT_CLEAN),
        ("can't start", fatal::EXIT_START),
        ("storage failed", fatal::EXIT_STORAGE),
        ("state differs", fatal::EXIT_DIVERGED),
        ("a part ended", fatal::EXIT_PART),
    ];
    hold("exit-codes", "node", codes.map(|(name, code)| Item::new(name).with(code.to_string())));
}
