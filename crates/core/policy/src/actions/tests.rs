use std::{collections::BTreeSet, fs, path::Path};

use strongroom_operations::Operation;

use super::*;

fn lines(file: &str) -> Vec<String> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(file);
    let text = fs::read_to_string(&path).unwrap_or_else(|error| panic!("{file}: {error}"));
    text.lines().map(|line| line.trim().to_owned()).collect()
}

#[test]
fn each_action_has_its_own_name_and_is_found_by_it() {
    let names: BTreeSet<_> = Action::ALL.iter().map(|action| action.name()).collect();
    assert_eq!(names.len(), Action::ALL.len());
    for (index, action) in Action::ALL.iter().enumerate() {
        assert_eq!(*action as usize, index);
        assert_eq!(Action::from_name(&action.name().to_uppercase()), Some(*action));
        assert_eq!(ActionSet::matching(action.name()).iter().collect::<Vec<_>>(), [*action]);
    }
    assert_eq!(Action::from_name("kms:ReEncrypt"), None);
}

#[test]
fn a_set_and_its_complement_have_every_action_once() {
    let some = ActionSet::matching("kms:*");
    let rest = some.complement();
    assert!(Action::ALL.iter().all(|action| some.contains(*action) != rest.contains(*action)));
    assert_eq!(some.union(rest), ActionSet::all());
    assert!(ActionSet::all().complement().is_empty());
}

#[test]
fn every_operation_of_aws_kms_needs_actions_of_kms() {
    let operations = lines("testdata/kms-operations.txt");
    let operations: Vec<_> = operations.iter().filter(|line| !line.starts_with('#')).collect();
    assert_eq!(operations.len(), 56);
    let mut left = ActionSet::matching("kms:*");
    for operation in operations {
        // The operations on custom key stores are not supported, but policies may name them.
        let actions = match Operation::from_name(operation) {
            Some(supported) => required_actions(supported).to_vec(),
            None => vec![Action::from_name(&format!("kms:{operation}")).expect(operation)],
        };
        assert!(actions.iter().all(|action| action.name().starts_with("kms:")), "{operation}");
        left = left.iter().filter(|action| !actions.contains(action)).collect();
    }
    // A permission without an operation: AWS needs it itself.
    assert_eq!(left.iter().collect::<Vec<_>>(), [Action::SynchronizeMultiRegionKey]);
}

/// Otherwise a document that denies `kms:Decrypt` would still permit `DecryptBatch`.
#[test]
fn an_operation_on_several_items_needs_the_action_for_one() {
    assert_eq!(required_actions(Operation::DecryptBatch), [Action::Decrypt]);
    for operation in Operation::ALL {
        let single = operation.single_operation();
        assert_eq!(required_actions(*operation), required_actions(single), "{operation}");
    }
}

/// A row that was copied from another one must not keep that row's action.
#[test]
fn an_operation_needs_the_action_that_has_its_name() {
    let mut checked = 0;
    for operation in Operation::ALL.iter().filter(|row| !required_actions(**row).is_empty()) {
        let names = match operation.name().strip_prefix("Kmip") {
            Some(name) => vec![format!("kmip:{name}")],
            None => {
                ["kms", "strongroom", "sts"].map(|service| format!("{service}:{operation}")).into()
            }
        };
        if let Some(action) = names.iter().find_map(|name| Action::from_name(name)) {
            assert_eq!(required_actions(*operation), [action], "{operation}");
            checked += 1;
        }
    }
    assert!(checked > 100, "{checked}");
}

#[test]
fn condition_keys_belong_to_their_actions() {
    assert!(
        Action::Decrypt.has_condition_key_in_aws(Key::EncryptionContext)
            && Action::Decrypt.has_condition_key_in_aws(Key::SourceIp)
    );
    assert!(
        Action::Decrypt.has_condition_key_in_aws(Key::ResourceAliases)
            && !Action::ListKeys.has_condition_key_in_aws(Key::KeySpec)
    );
    assert!(
        !Action::Decrypt.has_condition_key_in_aws(Key::ExternalId)
            && Action::AssumeRole.has_condition_key_in_aws(Key::ExternalId)
    );
    assert!(
        !Action::Decrypt.has_condition_key_in_aws(Key::Claim)
            && Action::AssumeRole.has_condition_key_in_aws(Key::Claim)
    );
    let known = |key: &Key| Action::ALL.iter().any(|action| action.has_condition_key_in_aws(*key));
    assert_eq!(Key::ALL.iter().find(|key| !known(key)), None);
}
