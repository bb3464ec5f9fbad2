//! Replaces the CDATA sections of XML request bodies with escaped text. `s3s` drops CDATA sections,
//! and would act on a different name from the one that was sent.

use quick_xml::{Reader, escape::escape, events::Event};

/// The number of elements that any XML body may have. It is enough for the longest list of objects
/// to delete.
const BASE_ELEMENT_ALLOWANCE: usize = 2_100;
/// A longer body may have more elements, up to this length. It is enough for 10,000 parts with two
/// checksums.
const ELEMENT_ALLOWANCE_BYTES_MAX: usize = 1_250_000;

/// Replaces the CDATA sections in an S3 request's XML with escaped text. Returns `None` if it is
/// not XML in UTF-8, or has too many elements.
pub(crate) fn without_cdata(xml: &[u8]) -> Option<Vec<u8>> {
    let xml = str::from_utf8(xml).ok()?.trim_start_matches('\u{feff}');
    let (mut reader, mut plain) = (Reader::from_str(xml), String::with_capacity(xml.len()));
    // Limit the number of elements: each takes far more memory than its bytes, and the signature is
    // not verified yet. The densest valid request has three elements in 83 bytes.
    let mut elements = BASE_ELEMENT_ALLOWANCE + xml.len().min(ELEMENT_ALLOWANCE_BYTES_MAX) / 25;
    loop {
        let start = usize::try_from(reader.buffer_position()).ok()?;
        let event = reader.read_event().ok()?;
        if matches!(event, Event::Start(_) | Event::Empty(_)) {
            elements = elements.checked_sub(1)?;
        }
        match event {
            Event::Eof => return Some(plain.into()),
            Event::CData(text) => plain += &escape(&*text),
            _ => plain += xml.get(start..usize::try_from(reader.buffer_position()).ok()?)?,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_list_of_parts_is_read_and_a_denser_one_is_not() {
        let part = format!("<Part><PartNumber>1</PartNumber><ETag>{:032}</ETag></Part>", 0);
        assert!(without_cdata(part.repeat(10_000).as_bytes()).is_some());
        assert!(without_cdata("<Part/>".repeat(10_000).as_bytes()).is_none());
    }

    #[test]
    fn only_cdata_sections_change() {
        let same = "<?xml version='1.0'?>\n<a b='>'> &amp; é<!-- <![CDATA[ --><c/>]]&gt; </a>\n";
        for (sent, read) in [
            ("<Key>dir/<![CDATA[a&b]]></Key>", "<Key>dir/a&amp;b</Key>"),
            ("\u{feff}<a><![CDATA[</a>]]]]><![CDATA[>]]>c</a>", "<a>&lt;/a&gt;]]&gt;c</a>"),
            (same, same),
        ] {
            assert_eq!(String::from_utf8(without_cdata(sent.as_bytes()).unwrap()).unwrap(), read);
        }
        assert_eq!(without_cdata(b"<a><![CDATA[b</a>"), None);
    }
}
