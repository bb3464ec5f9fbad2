//! The fields that requests no longer have. Stored audit events still have them, and must show them.

use prost::Message as _;
use prost_reflect::{
    DescriptorPool,
    prost_types::{
        DescriptorProto, FieldDescriptorProto, FileDescriptorSet, OneofDescriptorProto,
        field_descriptor_proto::Type,
    },
};
use strongroom_wire::FILE_DESCRIPTOR_SET;

/// The message, name, number and type of each removed field. The message may be gone too.
const REMOVED: [(&str, &str, i32, Type); 4] = [
    ("CreateAuditFeedRequest", "event_names", 12, Type::String),
    ("IdentityProvider", "extended_names", 9, Type::Bool),
    ("SetIamPermissionsRequest", "enabled", 1, Type::Bool),
    ("SetStrictPermissionsRequest", "enabled", 1, Type::Bool),
];

/// Returns the messages of the API, with the removed fields.
pub(super) fn all_messages() -> DescriptorPool {
    const OURS: &str = "the descriptors were made by our own build";
    let mut set = FileDescriptorSet::decode(FILE_DESCRIPTOR_SET).expect(OURS);
    for (message, name, number, kind) in REMOVED {
        let mut messages = set.file.iter_mut().flat_map(|file| &mut file.message_type);
        let message = match messages.find(|it| it.name() == message) {
            Some(message) => message,
            None => {
                let file = set.file.iter_mut().find(|it| it.package() == "strongroom.v1");
                let empty = DescriptorProto { name: Some(message.to_owned()), ..<_>::default() };
                file.expect(OURS).message_type.push_mut(empty)
            }
        };
        // As the only member of a `oneof`, the field is shown whenever it was stored, even if false.
        message.field.push(FieldDescriptorProto {
            name: Some(name.to_owned()),
            number: Some(number),
            r#type: Some(kind.into()),
            oneof_index: i32::try_from(message.oneof_decl.len()).ok(),
            ..<_>::default()
        });
        message
            .oneof_decl
            .push(OneofDescriptorProto { name: Some(format!("_{name}")), options: None });
        message.reserved_range.clear();
    }
    DescriptorPool::from_file_descriptor_set(set).expect(OURS)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_reserved_number_of_a_request_is_listed() {
        let (today, all) = (DescriptorPool::decode(FILE_DESCRIPTOR_SET).unwrap(), all_messages());
        let mut waiting = Vec::new();
        for service in today.services() {
            waiting.extend(service.methods().map(|method| method.input()));
        }
        let mut seen = BTreeSet::new();
        while let Some(message) = waiting.pop() {
            let name = message.full_name();
            if seen.insert(name.to_owned()) {
                let stored = all.get_message_by_name(name).unwrap();
                for number in message.reserved_ranges().flatten() {
                    assert!(stored.get_field(number).is_some(), "add {number} of {name}");
                }
                waiting.extend(message.fields().filter_map(|it| it.kind().as_message().cloned()));
            }
        }
        assert!(seen.contains("strongroom.v1.IdentityProvider"));
    }
}
