//! Detection rules find what `interface/feeds.txt` promises: the fields of records, and for each operation
//! the values that rules match.

use serde_json::{Value, json};
use strongroom_compat_check::{Item, json::JsonFields};
use strongroom_operations::Operation;
use strongroom_wire::{
    events::SingleOperation,
    v1::{Event, EventItem},
};

use crate::{ExportSource, JsonEvent, cloudtrail, ocsf};

/// A successful call, and the others whose record can have another name or class.
fn cases(operation: Operation) -> [(&'static str, Event); 5] {
    let text = str::to_owned;
    let event = |request: Value, parameters: &[(&str, &str)]| Event {
        operation: text(operation.name()),
        kind: text(operation.kind().name()),
        principal_id: text("id"),
        principal_name: text("ann"),
        key_id: text("key"),
        token_id: text("token"),
        certificate_id: text("certificate"),
        certificate_name: text("client/ann"),
        source_address: text("192.0.2.1"),
        encryption_context: [(text("tenant"), text("a"))].into(),
        items: vec![EventItem::default()],
        request: request.to_string(),
        parameters: parameters.iter().map(|(name, value)| (text(name), text(value))).collect(),
        ..Event::default()
    };
    let of_user = json!({ "principal": "bob", "policy_name": "p", "tags": [{ "tag_key": "a" }] });
    let of_role = json!({ "principal": "role/night", "trust_policy": "{}" });
    let session =
        [("caller_session_name", "one"), ("caller_access_key_id", "id"), ("is_new", "false")];
    let denial = Event {
        kind: text("denial"),
        reason: text("ACCESS_DENIED"),
        ..event(of_user.clone(), &[])
    };
    [
        ("user", event(of_user, &[])),
        ("role", event(of_role, &session)),
        ("group", event(json!({ "group_name": "clerks" }), &[])),
        ("no request", Event { request: String::new(), ..event(Value::Null, &[]) }),
        ("denied", denial),
    ]
}

#[test]
fn records_of_feeds_are_as_recorded() {
    let mut items = Vec::new();
    let mut fields = JsonFields::default();
    let [cluster, partition, region, account] = ["c", "aws", "local", "1"].map(str::to_owned);
    let source = ExportSource { cluster, partition, region, account };
    for operation in Operation::ALL {
        let mut item = Item::new(format!("names aws: {operation}"));
        let mut usual = None;
        for (case, event) in cases(*operation) {
            let (single, asked) =
                (SingleOperation::from_whole_event(&event), crate::parse_request(&event));
            let trail = json!(cloudtrail::to_cloudtrail_record(&source, &event, single, &asked));
            let ocsf = ocsf::to_ocsf_record(&source, &event, single, &asked);
            let values = [
                &trail["eventName"],
                &trail["eventSource"],
                &trail["readOnly"],
                &ocsf["api"]["operation"],
                &ocsf["activity_id"],
            ];
            let values = values.map(|value| value.to_string().replace('"', "")).join(" ");
            match &usual {
                None => item = item.with(usual.insert(values).as_str()),
                Some(usual) if *usual != values => item = item.with(format!("{case}: {values}")),
                Some(_) => {}
            }

            fields.add("json", &json!(JsonEvent::from(&event)));
            fields.add("cloudtrail", &trail);
            fields.add("ocsf", &ocsf);
        }
        items.push(item);
    }
    strongroom_compat_check::hold("feeds", "", items.into_iter().chain(fields.into_items()));
}
