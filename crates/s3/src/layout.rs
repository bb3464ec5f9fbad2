//! Paths in the store. They are the same in every kind of store, so one can be copied to another.
//!
//! | path | content |
//! |---|---|
//! | `buckets/<bucket>` | record of a bucket |
//! | `objects/<bucket>/<name>` | record of an object |
//! | `uploads/<bucket>/<name>.<upload id>` | record of a multipart upload |
//! | `parts/<upload id>/<number, 5 digits>` | record of one of its parts |
//! | `bodies/<2 digits of the id>/<id>` | content of an object or part; never changed |
//! | `clock` | nothing: the sweep writes it to learn the time of a remote store |
//!
//! Names of objects can be what no file can be called: `a` beside `a/b`, `..`, 1,024 bytes. So
//! `<name>` is a *stem* and `-`. The stem has the name's bytes in hexadecimal digits, with `/` after
//! each slash and after 64 bytes without one. Paths therefore sort as names do. A stem is cut at 700
//! characters; then 32 digits of the name's SHA-256 follow the `-`.

use aws_lc_rs::digest::{SHA256, digest};
use data_encoding::HEXLOWER;

use crate::records::Id;

pub(crate) const BUCKETS: &str = "buckets/";
pub(crate) const OBJECTS: &str = "objects/";
pub(crate) const UPLOADS: &str = "uploads/";
pub(crate) const PARTS: &str = "parts/";
pub(crate) const BODIES: &str = "bodies/";
pub(crate) const CLOCK: &str = "clock";
/// With bucket, hash, upload id and a prefix of the store, a path stays below 1,024 bytes.
const STEM_CHARS_MAX: usize = 700;
/// With hash and upload id, the name of a file stays below 255 bytes.
const SEGMENT_BYTES_MAX: usize = 64;

pub(crate) fn bucket(bucket: &str) -> String {
    format!("{BUCKETS}{bucket}")
}

/// What the paths of a bucket in `OBJECTS` or `UPLOADS` begin with.
pub(crate) fn folder(kind: &str, bucket: &str) -> String {
    format!("{kind}{bucket}/")
}

pub(crate) fn object(bucket: &str, name: &str) -> String {
    folder(OBJECTS, bucket) + &encoded(name)
}

pub(crate) fn upload(bucket: &str, name: &str, id: Id) -> String {
    format!("{}{}.{id}", folder(UPLOADS, bucket), encoded(name))
}

pub(crate) fn parts(upload: Id) -> String {
    format!("{PARTS}{upload}/")
}

pub(crate) fn part(upload: Id, number: i32) -> String {
    format!("{}{number:05}", parts(upload))
}

pub(crate) fn body(id: Id) -> String {
    format!("{BODIES}{:02x}/{id}", id.0[0])
}

/// The stem of a name, and whether all of the name is in it.
pub(crate) fn stem(name: &str) -> (String, bool) {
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

fn encoded(name: &str) -> String {
    match stem(name) {
        (stem, true) => stem + "-",
        (stem, false) => {
            stem + "-" + &HEXLOWER.encode(&digest(&SHA256, name.as_bytes()).as_ref()[..16])
        }
    }
}

/// The name in `<name>`; `None` if it was cut, or is none.
pub(crate) fn decoded(encoded: &str) -> Option<String> {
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
        assert!(names.iter().map(|name| encoded(name)).is_sorted());
        for name in names {
            assert_eq!(decoded(&encoded(&name)), Some(name));
        }
    }

    #[test]
    fn the_longest_names_fit_every_store_and_stay_apart() {
        for filler in ["/", "x"] {
            let [one, other] = ["a", "b"]
                .map(|end| upload(&"b".repeat(63), &(filler.repeat(1023) + end), Id([0; 32])));
            assert_ne!(one, other);
            assert!(one.len() < 896 && one.split('/').all(|part| (1..240).contains(&part.len())));
        }
    }
}
