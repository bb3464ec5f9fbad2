//! Batches of audit events that are encoded and delivered together.

use std::io::{self, Write};

use bytes::Bytes;
use flate2::{Compression, write::GzEncoder};
use serde::Serialize;
use serde_json::ser::{Formatter, Serializer};
use strongroom_wire::{
    events::{self, SingleOperation},
    v1::Event,
};

use crate::{ExportFormat, ExportSource, JsonEvent, cloudtrail, commit_time, ocsf};

/// A file's batch is full at this size, before compression.
const FILE_BYTES: usize = 8 << 20;
/// The default size at which a request's batch is full. Many servers refuse more than a megabyte.
pub const REQUEST_BYTES: usize = 512 << 10;
/// The syslog facility "log audit" of RFC 5424, multiplied by 8 as in a message's priority.
const SYSLOG_FACILITY: u8 = 13 * 8;

/// How the records in a batch are delimited for their destination.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum RecordFraming {
    /// A gzip-compressed file.
    File,
    /// One record per line.
    Lines,
    /// One record per line, in the envelope that the `event` endpoint of Splunk's collector
    /// requires.
    Splunk,
    /// Syslog messages (RFC 5424), each preceded by its length (RFC 5425).
    Syslog,
}

/// Audit events that are encoded, in order, to be delivered together.
pub struct ExportBatch {
    format: ExportFormat,
    /// How the encoded events are delimited: as a file, lines, Splunk envelopes or syslog messages.
    framing: RecordFraming,
    /// The cluster whose id, region and account appear in the exported records.
    source: ExportSource,
    /// The file name, derived from the first event. Empty unless the batch is a file.
    name: String,
    /// The audit events encoded so far, not yet compressed.
    bytes: Vec<u8>,
    /// The size at which the batch is full, unless it is a file.
    pub(crate) request_bytes: usize,
}

/// A finished batch of audit events, ready to be delivered.
pub struct PackedBatch {
    /// The file name, if the destination is a directory or bucket.
    pub name: String,
    /// The encoded records, compressed if they are a file.
    pub bytes: Bytes,
}

impl ExportBatch {
    pub(crate) fn new(format: ExportFormat, framing: RecordFraming, source: ExportSource) -> Self {
        Self {
            format,
            framing,
            source,
            name: String::new(),
            bytes: Vec::new(),
            request_bytes: REQUEST_BYTES,
        }
    }

    /// Returns whether the batch should be delivered before another event is added.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.bytes.len()
            >= if self.framing == RecordFraming::File { FILE_BYTES } else { self.request_bytes }
    }

    /// Whether the batch becomes a CloudTrail log file, which wraps its records in one JSON object.
    fn is_cloudtrail_file(&self) -> bool {
        (self.framing, self.format) == (RecordFraming::File, ExportFormat::CloudTrail)
    }

    /// Adds the next event. In the CloudTrail and OCSF formats, the record of a batch call is
    /// followed by one record for each of its items.
    pub fn add(&mut self, event: &Event) {
        let request_json = crate::parse_request(event);
        self.add_record(event, SingleOperation::from_whole_event(event), &request_json);
        if self.format != ExportFormat::Json && events::is_batch(event) {
            for (single, item) in events::requested_operations(event).zip(0..event.items.len()) {
                self.add_record(event, single, &request_json["items"][item]);
            }
        }
    }

    /// Encodes an audit event, or one item of a batch call, in the export format, and appends it
    /// with its delimiters.
    fn add_record(
        &mut self,
        event: &Event,
        single: SingleOperation<'_>,
        request_json: &serde_json::Value,
    ) {
        let start = self.bytes.len();
        if start == 0 && self.framing == RecordFraming::File {
            self.name = self.file_name(event);
        }
        let (before, after) = match self.framing {
            _ if self.is_cloudtrail_file() => {
                (if start == 0 { r#"{"Records":["# } else { "," }.to_owned(), "")
            }
            RecordFraming::File | RecordFraming::Lines => (String::new(), "\n"),
            RecordFraming::Splunk => {
                let (seconds, ms) = (event.committed_ms / 1000, event.committed_ms % 1000);
                (format!(r#"{{"time":{seconds}.{ms:03},"event":"#), "}\n")
            }
            RecordFraming::Syslog => {
                // Severity 6 is "informational", and 4 is "warning", for refusals.
                let priority = SYSLOG_FACILITY
                    + if single.reason.is_empty()
                        && (single.item.is_some()
                            || events::display_outcome(event) != "partly refused")
                    {
                        6
                    } else {
                        4
                    };
                let (time, cluster, kind) =
                    (commit_time(event), &self.source.cluster, crate::non_empty(&event.kind));
                (
                    format!(
                        "<{priority}>1 {time:.3} {cluster} strongroom - {} - ",
                        kind.unwrap_or("-")
                    ),
                    "",
                )
            }
        };
        self.bytes.extend(before.as_bytes());
        let mut json = Serializer::with_formatter(&mut self.bytes, AsciiJsonFormatter);
        let written = match self.format {
            ExportFormat::Json => JsonEvent::from(event).serialize(&mut json),
            ExportFormat::CloudTrail => {
                cloudtrail::to_cloudtrail_record(&self.source, event, single, request_json)
                    .serialize(&mut json)
            }
            ExportFormat::Ocsf => {
                ocsf::to_ocsf_record(&self.source, event, single, request_json).serialize(&mut json)
            }
        };
        written.expect("memory takes any record");
        self.bytes.extend(after.as_bytes());
        if self.framing == RecordFraming::Syslog {
            let length = format!("{} ", self.bytes.len() - start);
            self.bytes.splice(start..start, length.into_bytes());
        }
    }

    /// Returns a file name that sorts in the order of the events. It has a random part, because
    /// files are never replaced and a redelivered batch needs another name.
    fn file_name(&self, first: &Event) -> String {
        let (ExportSource { account, region, .. }, time) = (&self.source, commit_time(first));
        let (day, minute) = (time.strftime("%Y/%m/%d"), time.strftime("%Y%m%dT%H%MZ"));
        let unique = format!("{:011x}{:05x}", first.sequence, getrandom::u32().unwrap_or(0) >> 12);
        if self.is_cloudtrail_file() {
            format!(
                "AWSLogs/{account}/CloudTrail/{region}/{day}/{account}_CloudTrail_{region}_{minute}_{unique}.json.gz"
            )
        } else {
            format!("{day}/{minute}_{unique}.jsonl.gz")
        }
    }

    /// Finishes the batch, or returns `None` if it has no events. Compressing a file takes a few
    /// milliseconds.
    #[must_use]
    pub fn pack(mut self) -> Option<PackedBatch> {
        if self.bytes.is_empty() {
            return None;
        }
        if self.is_cloudtrail_file() {
            self.bytes.extend(b"]}");
        }
        if self.framing == RecordFraming::File {
            let mut packed = GzEncoder::new(Vec::new(), Compression::fast());
            self.bytes = packed
                .write_all(&self.bytes)
                .and_then(|()| packed.finish())
                .expect("memory takes it");
        }
        Some(PackedBatch { name: self.name, bytes: self.bytes.into() })
    }
}

/// A JSON formatter that escapes everything but printable ASCII, so that no receiver sees a line
/// break or another encoding inside a string.
struct AsciiJsonFormatter;

impl Formatter for AsciiJsonFormatter {
    fn write_string_fragment<W: ?Sized + Write>(
        &mut self,
        writer: &mut W,
        text: &str,
    ) -> io::Result<()> {
        if text.bytes().all(|byte| byte < 0x7f) {
            return writer.write_all(text.as_bytes());
        }
        text.encode_utf16().try_for_each(|unit| match u8::try_from(unit) {
            Ok(byte) if byte < 0x7f => writer.write_all(&[byte]),
            _ => write!(writer, "\\u{unit:04x}"),
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    const TEXT: &str = "a\n\"}\r\u{2028}\u{85}\u{7f}ä🔑 <110>1";

    fn packed(format: ExportFormat, framing: RecordFraming) -> String {
        let [cluster, partition, region, account] = ["c", "aws", "local", "1"].map(str::to_owned);
        let mut batch =
            ExportBatch::new(format, framing, ExportSource { cluster, partition, region, account });
        let encryption_context = [("for".to_owned(), TEXT.to_owned())].into();
        let event = Event {
            committed_ms: 1_050,
            kind: "use".to_owned(),
            encryption_context,
            ..Event::default()
        };
        batch.add(&event);
        batch.add(&event);
        String::from_utf8(batch.pack().unwrap().bytes.into()).unwrap()
    }

    #[test]
    fn text_stays_text_on_one_line_in_every_form() {
        for (format, path) in [
            (ExportFormat::Json, "/event/encryption_context/for"),
            (ExportFormat::CloudTrail, "/event/requestParameters/encryptionContext/for"),
            (ExportFormat::Ocsf, "/event/unmapped/encryption_context/for"),
        ] {
            let text = packed(format, RecordFraming::Splunk);
            assert!(
                text.lines().flat_map(str::bytes).all(|byte| (b' '..=b'~').contains(&byte)),
                "{text}"
            );
            let lines: Vec<Value> =
                text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
            assert_eq!((lines.len(), &lines[1]["time"]), (2, &1.05.into()));
            assert_eq!(lines[1].pointer(path).unwrap(), TEXT);
        }
    }

    #[test]
    fn each_re_encryption_of_a_batch_gets_one_record_with_both_of_its_keys() {
        let item =
            |key: &str| strongroom_wire::v1::EventItem { key_id: key.into(), ..<_>::default() };
        let items = ["k1", "k2", "k3", "k4"].map(item).into();
        let event = Event { operation: "ReEncryptBatch".to_owned(), items, ..Event::default() };
        for (format, name, keys) in [
            (
                ExportFormat::CloudTrail,
                "/eventName",
                ["/requestParameters/sourceKeyId", "/requestParameters/destinationKeyId"],
            ),
            (ExportFormat::Ocsf, "/api/operation", ["/resources/0/uid", "/resources/1/uid"]),
        ] {
            let [cluster, partition, region, account] =
                ["c", "aws", "local", "1"].map(str::to_owned);
            let source = ExportSource { cluster, partition, region, account };
            let mut batch = ExportBatch::new(format, RecordFraming::Lines, source);
            batch.add(&event);
            let text = String::from_utf8(batch.pack().unwrap().bytes.into()).unwrap();
            let records = Vec::from_iter(text.lines().map(|line| line.parse::<Value>().unwrap()));
            let names = Vec::from_iter(records.iter().map(|record| record.pointer(name).unwrap()));
            assert_eq!(names, ["ReEncryptBatch", "ReEncrypt", "ReEncrypt"]);
            let arns = ["k3", "k4"].map(|key| format!("arn:aws:kms:local:1:key/{key}"));
            assert_eq!(keys.map(|path| records[2].pointer(path).unwrap().clone()), arns);
        }
    }

    #[test]
    fn a_message_of_syslog_follows_its_length() {
        let text = packed(ExportFormat::Json, RecordFraming::Syslog);
        let (length, rest) = text.split_once(' ').unwrap();
        let (first, second) = rest.split_at(length.parse().unwrap());
        assert!(
            first.starts_with("<110>1 1970-01-01T00:00:01.050Z c strongroom - use - {"),
            "{first}"
        );
        assert_eq!(second, format!("{length} {first}"));
    }
}
