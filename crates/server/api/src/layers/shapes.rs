//! The fields of each request that may repeat, derived from the services' protobuf descriptors.
//!
//! An item of a repeated field can take two bytes on the wire, but a hundred or more once decoded.
//! [`Scan`](super::scan::Scan) therefore counts items before decoding, for each method that is
//! described here.

use std::{collections::HashMap, sync::LazyLock};

use prost::Message as _;
use prost_types::{
    DescriptorProto, FieldDescriptorProto, FileDescriptorSet,
    field_descriptor_proto::{Label, Type},
};
use strongroom_base::limits;
use strongroom_wire::FILE_DESCRIPTOR_SET;

/// Maximum number of checked fields in one message.
pub(super) const FIELDS_MAX: usize = 6;

/// The lists that may be longer than a batch: the message, the field, and the most items that its
/// service accepts.
const LONG_LISTS: [(&str, &str, usize); 4] = [
    ("CheckRemovalsRequest", "request_ids", 10_000),
    ("EventFilter", "key_ids", 1000),
    ("ListEffectiveAccessRequest", "key_ids", 10_000),
    ("ListEffectiveAccessRequest", "principals", 10_000),
];

/// The fields of a protobuf message that may repeat, or that contain a field that may.
#[derive(Debug, Default)]
pub(super) struct MessageShape {
    /// The protobuf fields whose occurrences are limited before a request is decoded.
    pub(super) counted_fields: Vec<CountedField>,
}

/// A field of a protobuf request whose occurrences are counted and limited before the request is
/// decoded.
#[derive(Debug)]
pub(super) struct CountedField {
    /// The field's number in its protobuf definition.
    pub(super) field_number: u64,
    /// The field's protobuf name, for the error that says that it has too many items.
    pub(super) name: String,
    /// How often the field may occur. This is one more than the service accepts, so that the
    /// service can refuse with its own error.
    pub(super) count_max: usize,
    /// The shape of the field's message type. It is empty for a map, whose entries contain nothing
    /// that repeats.
    pub(super) inner: MessageShape,
}

/// Returns the shape of the request to `path`, or `None` if nothing in it may repeat.
pub(super) fn request_shape_for_path(path: &str) -> Option<&'static MessageShape> {
    static SHAPES: LazyLock<HashMap<String, MessageShape>> = LazyLock::new(build_request_shapes);
    SHAPES.get(path)
}

/// The descriptors of all protobuf messages in the API, by their fully qualified names.
type DescriptorsByName<'a> = HashMap<String, &'a DescriptorProto>;

/// Finds the repeated fields of every gRPC method's request in the protobuf descriptors, and
/// returns them by the method's path.
fn build_request_shapes() -> HashMap<String, MessageShape> {
    let set = FileDescriptorSet::decode(FILE_DESCRIPTOR_SET)
        .expect("the descriptors were made by our own build");
    let mut messages = DescriptorsByName::new();
    for file in &set.file {
        index_descriptors(&format!(".{}", file.package()), &file.message_type, &mut messages);
    }
    let mut shapes = HashMap::new();
    for file in &set.file {
        for service in &file.service {
            for method in &service.method {
                let shape = build_shape(method.input_type(), &messages);
                if !shape.counted_fields.is_empty() {
                    let path = format!("/{}.{}/{}", file.package(), service.name(), method.name());
                    shapes.insert(path, shape);
                }
            }
        }
    }
    shapes
}

/// Adds protobuf message descriptors, and those nested in them, to a map under their fully
/// qualified names.
fn index_descriptors<'a>(
    scope: &str,
    descriptors: &'a [DescriptorProto],
    messages: &mut DescriptorsByName<'a>,
) {
    for message in descriptors {
        let name = format!("{scope}.{}", message.name());
        index_descriptors(&name, &message.nested_type, messages);
        messages.insert(name, message);
    }
}

/// Builds the shape of the named message. The recursion terminates because no request type contains
/// itself.
fn build_shape(name: &str, messages: &DescriptorsByName<'_>) -> MessageShape {
    let Some(message) = messages.get(name) else { return MessageShape::default() };
    let fields = message.field.iter().filter_map(|field| {
        let long =
            LONG_LISTS.iter().find(|list| (list.0, list.1) == (message.name(), field.name()));
        to_counted_field(field, long.map_or(limits::BATCH_ITEMS_MAX, |list| list.2), messages)
    });
    MessageShape { counted_fields: fields.collect() }
}

/// Returns how often a protobuf field may occur in a request, or `None` if it neither repeats nor
/// contains a field that does.
fn to_counted_field(
    field: &FieldDescriptorProto,
    items_max: usize,
    messages: &DescriptorsByName<'_>,
) -> Option<CountedField> {
    let repeats = field.label() == Label::Repeated;
    let is_map = messages
        .get(field.type_name())
        .and_then(|message| message.options.as_ref())
        .is_some_and(|options| options.map_entry());
    let inner = match field.r#type() {
        Type::Message if !is_map => build_shape(field.type_name(), messages),
        _ => MessageShape::default(),
    };
    let count_max = match (repeats, is_map) {
        (true, true) => limits::CONTEXT_PAIRS_MAX + 1,
        (true, false) => items_max + 1,
        // Protobuf allows a singular message field to arrive in several parts, but no client sends
        // it that way.
        (false, _) if !inner.counted_fields.is_empty() => 1,
        (false, _) => return None,
    };
    let field_number = u64::try_from(field.number()).ok()?;
    Some(CountedField { field_number, name: field.name().to_owned(), count_max, inner })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(shape: &MessageShape) -> Vec<String> {
        assert!(shape.counted_fields.len() <= FIELDS_MAX);
        let inner = |field: &CountedField| {
            let mut all = vec![format!("{} {}", field.name, field.count_max)];
            all.extend(
                names(&field.inner).into_iter().map(|name| format!("{}/{name}", field.name)),
            );
            all
        };
        shape.counted_fields.iter().flat_map(inner).collect()
    }

    #[test]
    fn whatever_may_repeat_in_a_request_is_known() {
        let of = |path: &str| request_shape_for_path(&format!("/strongroom.v1.{path}")).map(names);
        let some = |names: &[&str]| Some(names.iter().map(ToString::to_string).collect::<Vec<_>>());
        assert_eq!(of("Keys/DescribeKey"), None);
        assert_eq!(of("Keys/CreateKey"), some(&["tags 257"]));
        assert_eq!(of("Crypto/Decrypt"), some(&["encryption_context 65", "dry_run_modifiers 257"]));
        let batch = ["items 257", "items/encryption_context 65", "items/dry_run_modifiers 257"];
        assert_eq!(of("Crypto/DecryptBatch"), some(&batch));
        let long = ["key_ids 10001", "principals 10001", "covered_by 257"];
        assert_eq!(of("Iam/ListEffectiveAccess"), some(&long));
        assert_eq!(of("Iam/CheckRemovals"), some(&["request_ids 10001"]));
        let both = [
            "source_encryption_context 65",
            "destination_encryption_context 65",
            "dry_run_modifiers 257",
        ];
        assert_eq!(of("Crypto/ReEncrypt"), some(&both));
        let filter = [
            "filter 1",
            "filter/operations 257",
            "filter/encryption_context 65",
            "filter/message_digests 257",
            "filter/key_ids 1001",
        ];
        assert_eq!(of("Audit/TailEvents"), some(&filter));
        build_request_shapes().values().for_each(|shape| drop(names(shape)));
    }
}
