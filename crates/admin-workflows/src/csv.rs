//! Audit events for spreadsheets.

use jiff::Timestamp;

use crate::v1::Event;

/// The first line. Its mark makes Excel read UTF-8.
pub const HEAD: &str = "\u{feff}sequence,time,operation,outcome,reason,principal,principal_id,source_address,key_id,\
    key_version,request_id,encryption_context,parameters,detail,certificate_name\r\n";

/// One event, with the end of its line.
#[must_use]
pub fn line(event: &Event) -> String {
    let json = |map| serde_json::json!(map).to_string();
    let time = Timestamp::from_millisecond(event.committed_ms.cast_signed()).unwrap_or_default();
    let fields = [
        &event.sequence.to_string(),
        &time.strftime("%Y-%m-%dT%H:%M:%SZ").to_string(),
        &event.operation,
        &event.outcome,
        &event.reason,
        &event.principal_name,
        &event.principal_id,
        &event.source_address,
        &event.key_id,
        &event.key_version.to_string(),
        &event.request_id,
        &json(&event.encryption_context),
        &json(&event.parameters),
        &json(&event.detail),
        &event.certificate_name,
    ];
    fields.map(|it| field(it)).join(",") + "\r\n"
}

/// Quoted as RFC 4180 says. An apostrophe keeps a spreadsheet from running a caller's text as a formula.
fn field(text: &str) -> String {
    let is_formula = text.trim_start().starts_with(['=', '+', '-', '@', '＝', '＋', '－', '＠']);
    let guard = if is_formula || text.starts_with(['\t', '\r', '\n']) { "'" } else { "" };
    format!("\"{guard}{}\"", text.replace('"', "\"\""))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_stays_text_in_a_spreadsheet() {
        assert_eq!(field("=1+\"2\""), r#""'=1+""2""""#);
        assert_eq!(field(" @a"), "\"' @a\"");
        assert_eq!(field("a,\nb"), "\"a,\nb\"");
    }
}
