//! `Debug` implementations that print only the type name, for messages that must never be printed.

use std::fmt;

use crate::v1;

macro_rules! redacted {
    ($($message:ident),+ $(,)?) => {
        $(
            impl fmt::Debug for v1::$message {
                fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                    f.debug_struct(stringify!($message)).finish_non_exhaustive()
                }
            }
        )+
        #[cfg(test)]
        const REDACTED: &[&str] = &[$(stringify!($message)),+];
    };
}

// The build script has the list, because it must also omit the derived `Debug`.
include!(concat!(env!("OUT_DIR"), "/redacted.rs"));

#[cfg(test)]
mod tests {
    use prost::Message as _;
    use prost_types::{FieldDescriptorProto, field_descriptor_proto::Type};

    use super::*;

    /// Names of fields that look like secrets, and are none.
    const HARMLESS: [&str; 6] = [
        // Pages, and repeated calls.
        "client_token",
        "next_page_token",
        "page_token",
        "token_id",
        // Encrypted.
        "private_key_ciphertext_blob",
        "shared_secret_ciphertext_blob",
    ];

    #[test]
    fn no_message_with_a_secret_is_printed() {
        let set = prost_types::FileDescriptorSet::decode(crate::FILE_DESCRIPTOR_SET).unwrap();
        let ours = set.file.iter().filter(|file| file.package() == "strongroom.v1");
        let mut found = 0;
        for message in ours.flat_map(|file| &file.message_type) {
            let values = |field: &&FieldDescriptorProto| {
                matches!(field.r#type(), Type::String | Type::Bytes)
            };
            for field in message.field.iter().filter(values).map(FieldDescriptorProto::name) {
                let words = ["plaintext", "private_key", "secret", "share", "token"];
                let is_secret =
                    words.iter().any(|word| field.contains(word)) && !HARMLESS.contains(&field);
                found += usize::from(is_secret);
                let hidden = REDACTED.contains(&message.name());
                assert!(!is_secret || hidden, "{}.{field} would be printed", message.name());
            }
        }
        assert!(found > 20, "only {found}");
    }

    #[test]
    fn a_plaintext_is_never_printed_not_even_within_other_messages() {
        let key = v1::DataKey { ciphertext_blob: vec![1], plaintext: b"canary".to_vec() };
        let keys = v1::GenerateDataKeysResponse { data_keys: vec![key], ..Default::default() };
        let text = format!("{keys:?}");
        assert!(text.contains("[DataKey {"), "{text}");
        assert!(!text.contains("99, 97"), "{text}");
    }

    #[test]
    fn the_secret_key_of_a_store_is_never_printed() {
        let store =
            v1::ObjectStore { secret_access_key: "canary".to_owned(), ..Default::default() };
        let schedule = v1::BackupSchedule { object_store: Some(store), ..Default::default() };
        let request = v1::SetBackupScheduleRequest { schedule: Some(schedule), ..<_>::default() };
        let text = format!("{request:?}");
        assert!(text.contains("ObjectStore {") && !text.contains("canary"), "{text}");
    }

    #[test]
    fn the_key_of_a_ca_and_an_invitation_are_never_printed() {
        let (certificate, private_key) = (String::new(), "canary".to_owned());
        let ca = v1::SetCertificateAuthorityRequest { certificate, private_key };
        let secret = "canary".to_owned();
        let invited = v1::InviteNodeResponse { secret, ..Default::default() };
        let text = format!("{ca:?} {invited:?}");
        assert!(text.contains("InviteNodeResponse {") && !text.contains("canary"), "{text}");
    }

    #[test]
    fn a_share_is_never_printed() {
        let request = v1::SubmitShareRequest { share: "canary".to_owned() };
        assert!(!format!("{request:?}").contains("canary"));
    }
}
