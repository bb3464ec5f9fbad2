//! The paths of the gateway's files in the object store. They are the same in every kind of store,
//! so one can be copied to another.
//!
//! | path | content |
//! |---|---|
//! | `buckets/<bucket>` | record of a bucket |
//! | `tags/<bucket>` | record of its tags |
//! | `objects/<bucket>/<name>` | record of an object |
//! | `uploads/<bucket>/<name>.<upload id>` | record of a multipart upload |
//! | `parts/<upload id>/<number, 5 digits>` | record of one of its parts |
//! | `bodies/<2 digits of the id>/<id>` | content of an object or part, unless the record has it; never changed |
//! | `replaced/<hour, 8 digits>/<object id>` | record of the bodies that an object had until that hour |
//! | `strongroom-s3-store` | a line of text that marks the store as a gateway's |
//!
//! Any other file belongs to somebody else, and is neither read nor changed.
//!
//! Object names can be invalid as file names: `a` beside `a/b`, `..`, or 1,024 bytes long. So
//! `<name>` is a *stem* followed by `-`. The stem has the name's bytes in hexadecimal digits, with
//! `/` after each slash and after 64 bytes without one. Paths therefore sort as names do. A stem is
//! cut at 700 characters; then 32 digits of the name's SHA-256 follow the `-`.

use aws_lc_rs::digest::{SHA256, digest};
use data_encoding::HEXLOWER;
use s3s::path::check_bucket_name;

use crate::records::Id;

/// The folder in the S3 gateway's object store with one record for each bucket.
pub(crate) const BUCKETS: &str = "buckets/";
/// The folder in the S3 gateway's object store with the metadata record of each object, by bucket.
pub(crate) const OBJECTS: &str = "objects/";
/// The folder in the S3 gateway's object store with the records of unfinished multipart uploads, by
/// bucket.
pub(crate) const UPLOADS: &str = "uploads/";
/// The folder in the S3 gateway's object store with the records of uploaded parts, by multipart
/// upload.
pub(crate) const PARTS: &str = "parts/";
/// The folder in the S3 gateway's object store with the content of objects and parts.
pub(crate) const BODIES: &str = "bodies/";
/// The folder in the S3 gateway's object store that records which content of replaced or deleted
/// objects is still retained, by hour.
pub(crate) const REPLACED: &str = "replaced/";
/// The folder in the S3 gateway's object store with the records of buckets' tags.
pub(crate) const TAGS: &str = "tags/";
/// All the top-level folders that an S3 gateway writes in its object store.
pub(crate) const FOLDERS: [&str; 7] = [BODIES, BUCKETS, OBJECTS, PARTS, REPLACED, TAGS, UPLOADS];
/// The folders with records. Uploads come before objects, and those before replaced content, so that
/// a pass in this order misses nothing that moves on meanwhile.
pub(crate) const RECORD_FOLDERS: [&str; FOLDERS.len() - 1] =
    [BUCKETS, TAGS, UPLOADS, PARTS, OBJECTS, REPLACED];
/// The name of the file that identifies an object store as an S3 gateway's.
pub(crate) const MARKER_FILE: &str = "strongroom-s3-store";
/// The length at which a stem is cut, so that a path stays below 1,024 bytes even with bucket,
/// hash, upload id and the store's prefix.
const STEM_CHARS_MAX: usize = 700;
/// The number of name bytes in one path segment, so that a file name stays below 255 bytes even
/// with hash and upload id.
const SEGMENT_BYTES_MAX: usize = 64;

/// Returns the path of an S3 bucket's record in the gateway's object store.
pub(crate) fn bucket_path(bucket: &str) -> String {
    format!("{BUCKETS}{bucket}")
}

/// Returns the path of the record with an S3 bucket's tags in the gateway's object store.
pub(crate) fn bucket_tags_path(bucket: &str) -> String {
    format!("{TAGS}{bucket}")
}

/// Returns the prefix of a bucket's paths within `kind`, which is `OBJECTS` or `UPLOADS`.
pub(crate) fn bucket_folder(kind: &str, bucket: &str) -> String {
    format!("{kind}{bucket}/")
}

/// Returns the path of an S3 object's metadata record in the gateway's object store.
pub(crate) fn object_path(bucket: &str, name: &str) -> String {
    bucket_folder(OBJECTS, bucket) + &encode_object_name(name)
}

/// Returns the path of a multipart upload's record in the S3 gateway's object store.
pub(crate) fn upload_path(bucket: &str, name: &str, id: Id) -> String {
    format!("{}{}.{id}", bucket_folder(UPLOADS, bucket), encode_object_name(name))
}

/// Returns the folder in the S3 gateway's object store with the records of one multipart upload's
/// parts.
pub(crate) fn parts_folder(upload: Id) -> String {
    format!("{PARTS}{upload}/")
}

/// Returns the path of the record of one part of a multipart upload. The paths sort by part number.
pub(crate) fn part_path(upload: Id, number: i32) -> String {
    format!("{}{number:05}", parts_folder(upload))
}

/// Returns the path in the S3 gateway's object store of the file with the content of an object or
/// part.
pub(crate) fn body_path(id: Id) -> String {
    format!("{BODIES}{:02x}/{id}", id.0[0])
}

/// Returns the path of the record that retains an S3 object's content after it was replaced or
/// deleted in `hour`, counted from the Unix epoch.
pub(crate) fn replaced_path(hour: u64, object: Id) -> String {
    format!("{REPLACED}{hour:08}/{object}")
}

/// Parses the id at the end of the path of a body, an upload, or a record of replaced bodies.
pub(crate) fn id_in_path(path: &str) -> Option<Id> {
    Id::parse(path.rsplit(['/', '.']).next()?)
}

/// Parses the bucket and the object name from the path of an object or upload. The name is `None`
/// if its stem was cut.
pub(crate) fn bucket_and_name_in_path(path: &str) -> Option<(&str, Option<String>)> {
    let (bucket, own) =
        path.strip_prefix(OBJECTS).or(path.strip_prefix(UPLOADS))?.split_once('/')?;
    Some((bucket, own.split('.').next().and_then(decode_object_name)))
}

/// Returns `true` if `path` has the form of a file that a gateway writes.
pub(crate) fn is_gateway_path(path: &str) -> bool {
    let is_id = |text| Id::parse(text).is_some();
    let is_number =
        |text: &str, len| text.len() == len && text.bytes().all(|it| it.is_ascii_digit());
    let is_name = |text: &str| {
        text.split_once('-').is_some_and(|(stem, hash)| {
            stem.split('/').chain([hash]).all(|part| hex_prefix_len(part) == part.len())
                && matches!(hash.len(), 0 | 32)
        })
    };
    let Some((folder, rest)) = FOLDERS.iter().find_map(|it| Some((*it, path.strip_prefix(it)?)))
    else {
        return false;
    };
    match (folder, rest.split_once('/')) {
        (BUCKETS | TAGS, None) => check_bucket_name(rest),
        (OBJECTS, Some((bucket, name))) => check_bucket_name(bucket) && is_name(name),
        (UPLOADS, Some((bucket, own))) => {
            check_bucket_name(bucket)
                && own.split_once('.').is_some_and(|(name, id)| is_name(name) && is_id(id))
        }
        (PARTS, Some((upload, number))) => is_id(upload) && is_number(number, 5),
        (BODIES, Some((start, id))) => is_id(id) && start.len() == 2 && id.starts_with(start),
        (REPLACED, Some((hour, id))) => is_number(hour, 8) && is_id(id),
        _ => false,
    }
}

/// Returns the length of the prefix of `text` that consists of pairs of lower-case hexadecimal
/// digits.
fn hex_prefix_len(text: &str) -> usize {
    text.bytes().take_while(|it| matches!(it, b'0'..=b'9' | b'a'..=b'f')).count() & !1
}

/// Removes the encoded object names from the paths and URLs in a message, so that it can be logged.
pub(crate) fn redact_object_names(message: &str) -> String {
    let word = |word: &str| {
        // Drop the query of a URL: that of a listing contains names in several encodings.
        let word = word.split_once('?').filter(|_| word.contains("://")).map_or(word, |it| it.0);
        let (segments, mut shown): (Vec<_>, String) = (word.split('/').collect(), String::new());
        let mut is_in_name = false;
        for (at, segment) in segments.iter().enumerate() {
            let folder = at.checked_sub(2).map_or("", |at| segments[at]);
            let may_be = is_in_name || folder.ends_with("objects") || folder.ends_with("uploads");
            let rest = &segment[hex_prefix_len(segment)..];
            if !may_be || rest.starts_with(|c: char| c.is_ascii_alphanumeric()) {
                shown.extend([if at == 0 { "" } else { "/" }, segment]);
                is_in_name = false;
            } else {
                shown.extend([if is_in_name { "" } else { "/…" }, rest]);
                is_in_name = rest.is_empty();
            }
        }
        shown
    };
    message.split(' ').map(word).collect::<Vec<_>>().join(" ")
}

/// Encodes an object name as a path stem. Also returns whether the stem contains the whole name.
pub(crate) fn name_stem(name: &str) -> (String, bool) {
    let (mut stem, mut segment) = (String::new(), 0);
    for byte in name.bytes() {
        if stem.len() >= STEM_CHARS_MAX {
            return (stem, false);
        }
        HEXLOWER.encode_append(&[byte], &mut stem);
        segment += 1;
        if byte == b'/' || segment == SEGMENT_BYTES_MAX {
            stem.push('/');
            segment = 0;
        }
    }
    (stem, true)
}

/// Encodes an S3 object's name for use in a path: in hexadecimal, and if it is too long, cut and
/// followed by its hash.
fn encode_object_name(name: &str) -> String {
    match name_stem(name) {
        (stem, true) => stem + "-",
        (stem, false) => {
            stem + "-" + &HEXLOWER.encode(&digest(&SHA256, name.as_bytes()).as_ref()[..16])
        }
    }
}

/// Decodes the `<name>` part of a path. Returns `None` if its stem was cut, or it is not an encoded
/// name.
pub(crate) fn decode_object_name(encoded: &str) -> Option<String> {
    let digits = encoded.strip_suffix('-')?.replace('/', "");
    String::from_utf8(HEXLOWER.decode(digits.as_bytes()).ok()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_sort_as_names_do_and_lead_back_to_them() {
        let pieces = ["", "/", ".", "..", "a", "\0", "é", "0", &"x".repeat(63)];
        let two = pieces.iter().flat_map(|one| pieces.map(|other| format!("{one}{other}")));
        let mut names: Vec<_> =
            two.flat_map(|two| pieces.map(|last| format!("{two}{last}"))).collect();
        names.sort_unstable();
        assert!(names.iter().map(|name| encode_object_name(name)).is_sorted());
        for name in names {
            assert!(
                is_gateway_path(&object_path("data", &name))
                    && is_gateway_path(&upload_path("data", &name, Id([1; 32])))
            );
            assert_eq!(decode_object_name(&encode_object_name(&name)), Some(name));
        }
    }

    #[test]
    fn files_of_others_are_told_from_ours() {
        let id = Id([0xab; 32]);
        let long = object_path("a.b", &"x".repeat(1000));
        for own in
            [bucket_path("a.b"), long, part_path(id, 7), body_path(id), replaced_path(500_000, id)]
        {
            let (folder, file) = own.rsplit_once('/').unwrap();
            assert!(is_gateway_path(&own), "{own}");
            for other in [".DS_Store", "Thumbs.db", &format!("._{file}"), &format!("{file} (1)")] {
                assert!(!is_gateway_path(&format!("{folder}/{other}")), "{folder}/{other}");
            }
        }
    }

    #[test]
    fn messages_lose_the_names_of_objects() {
        let path = object_path("objects", "payroll/2026/ann");
        for (message, shown) in [
            (
                format!("open /srv/objects/{path}#1: full"),
                "open /srv/objects/objects/objects/…-#1: full",
            ),
            (format!("<Key>{path}</Key>"), "<Key>objects/objects/…-</Key>"),
            ("GET https://a/b?prefix=objects%2Fdata%2F61 in 2s".into(), "GET https://a/b in 2s"),
            ("read uploads/data/612f/62: denied".into(), "read uploads/data/…: denied"),
        ] {
            assert_eq!(redact_object_names(&message), shown);
        }
    }

    #[test]
    fn the_longest_names_fit_every_store_and_stay_apart() {
        for filler in ["/", "x"] {
            let [one, other] = ["a", "b"]
                .map(|end| upload_path(&"b".repeat(63), &(filler.repeat(1023) + end), Id([0; 32])));
            assert_ne!(one, other);
            assert!(one.len() < 896 && one.split('/').all(|part| (1..240).contains(&part.len())));
        }
    }
}
