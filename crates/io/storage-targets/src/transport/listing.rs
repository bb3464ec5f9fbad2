//! The proof that a page of a listing is whole.
//!
//! The parsers of `object_store` take any document without entries for the last, empty page.

use object_store::path::Path;

/// The kinds of listing that object stores are asked for.
#[derive(Clone, Copy)]
pub(crate) enum ListingKind {
    /// `ListObjectsV2` of S3, which Google Cloud Storage has too.
    Objects,
    /// `ListObjectVersions` of S3.
    Versions,
    /// `ListMultipartUploads` of S3.
    Uploads,
    /// `GetBucketVersioning` of S3, whose response is checked like a listing of one page.
    Versioning,
    /// `List Blobs` of Azure.
    Blobs,
}

impl ListingKind {
    /// Returns the kind of listing that a request with this query asks for, if any.
    pub(super) fn from_query(query: &str) -> Option<Self> {
        query.split('&').find_map(|pair| match pair {
            "list-type=2" => Some(Self::Objects),
            "versions=" => Some(Self::Versions),
            "comp=list" => Some(Self::Blobs),
            _ => None,
        })
    }

    /// Returns whether `body` is a whole page, which says where the next one begins if there is one.
    pub(super) fn is_whole(self, body: &str) -> bool {
        match self {
            Self::Objects => is_whole_page(body, "ListBucketResult", "NextContinuationToken"),
            Self::Blobs => is_whole_page(body, "EnumerationResults", "NextMarker"),
            Self::Uploads => is_whole_page(body, "ListMultipartUploadsResult", "NextKeyMarker"),
            Self::Versioning => ends_with_root(body, "VersioningConfiguration"),
            Self::Versions => {
                reports_no_versions(body)
                    || is_whole_page(body, "ListVersionsResult", "NextKeyMarker")
                    || is_whole_page(body, "ListBucketResult", "NextKeyMarker")
            }
        }
    }
}

/// Returns whether the response to `ListObjectVersions` is that of a store without versioning. Such
/// a store refuses the request, or lists its objects instead.
pub(crate) fn reports_no_versions(body: &str) -> bool {
    body.contains("<Code>NotImplemented</Code>")
        || (ends_with_root(body, "ListBucketResult") && !body.contains("<Version>"))
}

/// Returns whether an XML listing ends with its root element, and has the element `marker` if more
/// pages follow.
fn is_whole_page(listing: &str, root: &str, marker: &str) -> bool {
    ends_with_root(listing, root)
        && (element_text(listing, "IsTruncated").map(str::trim) != Some("true")
            || element_text(listing, marker).is_some_and(|text| !text.trim().is_empty()))
}

/// Returns whether the last tag of a document closes the element `root`.
fn ends_with_root(xml: &str, root: &str) -> bool {
    let last_tag = xml.trim_end().rsplit('<').next().unwrap_or_default();
    last_tag == format!("/{root}>") || (last_tag.starts_with(root) && last_tag.ends_with("/>"))
}

/// Returns the escaped text of the first element with this name.
fn element_text<'a>(xml: &'a str, name: &str) -> Option<&'a str> {
    xml.split_once(&format!("<{name}>"))?.1.split('<').next()
}

/// Removes from an XML listing the names that `object_store` can't represent, such as `a//b`,
/// because it would refuse the whole listing. No file of ours has such a name.
pub(super) fn remove_unparsable_names(listing: &str) -> String {
    let remove_entries = |listing: String, (entry, name): (&str, &str)| {
        let (start, end) = (format!("<{entry}>"), format!("</{entry}>"));
        let is_unparsable = |text: &str| {
            let name = element_text(text, name).map(quick_xml::escape::unescape);
            name.is_some_and(|name| name.ok().is_none_or(|name| Path::parse(name).is_err()))
        };
        let kept = listing.split_inclusive(&end).map(|piece| match piece.split_once(&start) {
            Some((before, text)) if is_unparsable(text) => before,
            _ => piece,
        });
        kept.collect::<String>()
    };
    [("Contents", "Key"), ("CommonPrefixes", "Prefix"), ("Blob", "Name")]
        .into_iter()
        .fold(listing.to_owned(), remove_entries)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_that_is_cut_off_or_does_not_say_where_it_goes_on_is_not_whole() {
        for (listing, is_whole) in [
            ("<R><IsTruncated>false</IsTruncated></R>\n", true),
            ("<?xml?><R xmlns=\"x\"/>", true),
            ("<R><IsTruncated>true</IsTruncated><M>a</M></R>", true),
            ("<R><IsTruncated>true</IsTruncated><M></M></R>", false),
            ("<R><IsTruncated>true</IsTruncated></R>", false),
            ("<R><Contents></Contents>", false),
            ("<Error></Error>", false),
            ("", false),
        ] {
            assert_eq!(is_whole_page(listing, "R", "M"), is_whole, "{listing}");
        }
    }

    #[test]
    fn no_beginning_of_a_listing_of_any_store_is_whole() {
        for (query, listing) in [
            (
                "list-type=2&prefix=a",
                "<ListBucketResult><Contents><Key>a</Key></Contents></ListBucketResult>",
            ),
            (
                "restype=container&comp=list",
                "<EnumerationResults><Blobs /><NextMarker /></EnumerationResults>",
            ),
            ("versions=&prefix=a", "<ListVersionsResult><Version></Version></ListVersionsResult>"),
            ("versions=&prefix=a", "<ListBucketResult><Version></Version></ListBucketResult>"),
        ] {
            let kind = ListingKind::from_query(query).unwrap();
            for end in 0..=listing.len() {
                assert_eq!(
                    kind.is_whole(&listing[..end]),
                    end == listing.len(),
                    "{listing}: {end}"
                );
            }
        }
    }

    #[test]
    fn a_blob_with_an_unparsable_name_is_left_out() {
        let listing = "<Blobs><Blob><Name>a//b</Name></Blob><Blob><Name>c</Name></Blob></Blobs>";
        assert_eq!(remove_unparsable_names(listing), "<Blobs><Blob><Name>c</Name></Blob></Blobs>");
    }
}
