use super::*;

const KEY: &str = "1234abcd-12ab-44cd-96ef-1234567890ab";
const OTHER_KEY: &str = "5678abcd-12ab-44cd-96ef-1234567890ab";
const EVE: &str = "arn:aws:iam::000000000000:user/eve";

/// Builds an entry from rows of object, property, item, before, after and present. `-` is no value.
fn entry(caller: &str, operation: &str, rows: &[[&str; 6]]) -> ChangeHistoryEntry {
    let value = |text: &str| (text != "-").then(|| text.to_owned());
    let difference = |&[object, property, item, before, after, present]: &[&str; 6]| Difference {
        object: object.to_owned(),
        property: property.to_owned(),
        item: item.to_owned(),
        before: value(before),
        after: value(after),
        present: value(present),
        ..<_>::default()
    };
    ChangeHistoryEntry::from(&Change {
        caller: caller.to_owned(),
        operation: operation.to_owned(),
        differences: rows.iter().map(difference).collect(),
        ..<_>::default()
    })
}

fn lines(entries: &[ChangeHistoryEntry]) -> Vec<String> {
    let wording = ChangeWording::of(entries);
    let line = |entry| {
        let DescribedChange { headline, details, .. } = wording.describe(entry);
        details
            .iter()
            .fold(headline.to_string(), |line, detail| format!("{line} | {}", detail.text))
    };
    entries.iter().map(line).collect()
}

#[test]
fn a_request_is_never_worded_as_done() {
    let entries = [
        entry("ann", "AttachPolicy", &[["approval/1", "exists", "", "-", "a", "-"]]),
        entry("eve", "ApproveChange", &[["approval/1", "approver", "", "-", EVE, "-"]]),
        entry(
            "ann",
            "AttachPolicy",
            &[
                ["user/bob", "policy", "shop", "-", "attached", "attached"],
                ["approval/1", "exists", "", "a", "-", "-"],
                ["approval/1", "approver", "", EVE, "-", "-"],
            ],
        ),
        // This request also clears away one that was approved, and has expired.
        entry(
            "ann",
            "RequestPlan",
            &[
                ["approval/0", "exists", "", "b", "-", "-"],
                ["approval/0", "approver", "", EVE, "-", "-"],
                ["approval/2", "exists", "", "-", "c", "c"],
            ],
        ),
        entry("eve", "RejectChange", &[["approval/3", "exists", "", "d", "-", "-"]]),
        entry("ann", "DeleteUser", &[]),
    ];
    assert_eq!(
        lines(&entries),
        [
            "ann asked for AttachPolicy | the request no longer waits",
            "eve approved the request of ann for AttachPolicy | the request no longer waits",
            "ann did AttachPolicy, approved by eve | attached the policy shop to the user bob",
            "ann asked for a plan | it takes effect once it is approved and completed: 2",
            "eve rejected the request 3",
            "ann called DeleteUser",
        ]
    );
}

#[test]
fn an_alias_that_has_moved_names_only_its_present_key() {
    let entries = [
        entry("ann", "CreateAlias", &[["alias/orders", "target", "", "-", KEY, OTHER_KEY]]),
        entry("ann", "UpdateAlias", &[["alias/orders", "target", "", KEY, OTHER_KEY, OTHER_KEY]]),
    ];
    assert_eq!(
        lines(&entries)[1],
        format!(
            "ann did UpdateAlias | moved the alias orders from the key {KEY} to the key orders ({OTHER_KEY})"
        )
    );
}

#[test]
fn every_property_has_a_sentence_whatever_its_values() {
    let names = JournalProperty::ALL.iter().map(|property| property.name());
    for property in names.chain(["of a later release"]) {
        for [before, after] in [["-", "{}"], ["{}", "-"], ["1", "2"]] {
            let changed = entry("ann", "X", &[["user/bob", property, "{}", before, after, after]]);
            let count = ChangeWording::default().describe(&changed).details.len();
            let is_bookkeeping = property == JournalProperty::NameGeneration.name();
            assert_eq!(count, usize::from(!is_bookkeeping), "{property}");
        }
    }
}

#[test]
fn a_grant_shows_all_its_options() {
    let grant =
        format!(r#"{{"context-equals":["a=b"],"operation":["Encrypt","Decrypt"],"user":"{EVE}"}}"#);
    let object = format!("key/{KEY}");
    assert_eq!(
        lines(&[entry("ann", "CreateGrant", &[[&object, "grant", "7", "-", &grant, &grant]])]),
        [format!(
            "ann did CreateGrant | granted eve Encrypt, Decrypt on the key {KEY} (context-equals a=b; id 7)"
        )]
    );
}
