//! The filters of the audit log page, and the links that change them.

use http::Uri;
use jiff::{civil::DateTime, tz::TimeZone};
use strongroom_admin_workflows::event_search;
use strongroom_operations::Operation;
use strongroom_wire::v1::EventFilter;

use crate::{form::Form, pages::FormChoice, problem::ConsoleError, text};

/// The filters of the audit log page, parsed from its URL.
#[derive(Clone)]
pub(super) struct AuditPageQuery {
    /// The ids or aliases of the keys whose events are shown, separated by commas, or empty for any key.
    pub(super) key: String,
    /// The tag of further keys whose events are shown, as `NAME=VALUE`, or empty.
    pub(super) tag: String,
    /// The caller whose events are shown, or empty for anybody.
    pub(super) principal: String,
    /// The names of the operations to show, separated by commas, or empty for any.
    pub(super) operation: String,
    /// The outcome to filter by: `success`, `refused`, or empty for any.
    pub(super) outcome: String,
    /// The kind of audit event to show, such as `use` or `administration`, or empty for any.
    pub(super) kind: String,
    /// The request id to search for, or empty.
    pub(super) request: String,
    /// The caller's IP address to filter by, or empty.
    pub(super) address: String,
    /// The encryption context to match, with one `key=value` on each line.
    pub(super) context: String,
    /// The named period to show, such as `hour`, `yesterday` or `week`, or empty for any time.
    when: String,
    /// The start of the period as a UTC date and time, or empty.
    pub(super) since: String,
    /// The end of the period as a UTC date and time, or empty.
    pub(super) until: String,
    /// The page token from which the search continues, or empty for the newest events.
    pub(super) page: String,
    /// Whether to show charts of key operations instead of the table of events.
    pub(super) charts: bool,
}

impl AuditPageQuery {
    /// Parses the audit log filters from the query string of the page's URL.
    pub(super) fn read(uri: &Uri) -> Self {
        let form = Form::from_query(uri);
        let text = |name: &str| form.trimmed(name).to_owned();
        Self {
            key: text("key"),
            tag: text("tag"),
            principal: text("principal"),
            operation: text("operation"),
            outcome: text("outcome"),
            kind: text("kind"),
            request: text("request"),
            address: text("address"),
            context: text("context"),
            when: text("when"),
            since: text("since"),
            until: text("until"),
            page: text("page"),
            charts: form.has("charts"),
        }
    }

    /// Validates the visitor's input, and converts it to the API's filter for audit events.
    pub(super) fn filter(&self) -> Result<EventFilter, ConsoleError> {
        let (from_ms, to_ms) = self.times(text::now_ms())?;
        if !self.address.is_empty() && self.address.parse::<std::net::IpAddr>().is_err() {
            return Err(ConsoleError::refused("Write one IP address, like 10.0.0.7."));
        }
        let keys: Vec<_> = self.key.split_terminator(',').map(str::to_owned).collect();
        let tag = Some(self.tag.as_str()).filter(|tag| !tag.is_empty());
        let tag = tag.map(event_search::parse_tag).transpose();
        let tag = tag.map_err(|_| ConsoleError::refused("Write the tag like tenant=acme."))?;
        let filter = EventFilter {
            principal: self.principal.clone(),
            operations: self
                .operation
                .split(',')
                .filter(|it| !it.is_empty())
                .map(str::to_owned)
                .collect(),
            outcome: self.outcome.clone(),
            kind: self.kind.clone(),
            request_id: self.request.clone(),
            source_address: self.address.clone(),
            encryption_context: crate::form::context(&self.context)?,
            from_ms,
            to_ms,
            ..EventFilter::default()
        };
        Ok(event_search::with_keys(filter, &keys, tag))
    }

    /// Returns the start and end of the period in Unix milliseconds, where 0 means no limit. The
    /// named period, `since` and `until` each narrow it.
    fn times(&self, now: u64) -> Result<(u64, u64), ConsoleError> {
        /// One hour in milliseconds, for the periods of the audit log filter.
        const HOUR: u64 = 3_600_000;
        let (midnight, ago) = (now - now % (24 * HOUR), |hours: u64| {
            (now - now % 60_000).saturating_sub(hours * HOUR)
        });
        let (from, to) = match self.when.as_str() {
            "" => (0, 0),
            "hour" => (ago(1), 0),
            "today" => (midnight, 0),
            "yesterday" => (midnight.saturating_sub(24 * HOUR), midnight),
            "week" => (ago(7 * 24), 0),
            "month" => (ago(30 * 24), 0),
            _ => return Err(ConsoleError::refused("There is no such period.")),
        };
        let time = |text: &str| match text {
            "" => Ok(0),
            text => (text.parse::<DateTime>().ok())
                .and_then(|time| {
                    u64::try_from(TimeZone::UTC.to_timestamp(time).ok()?.as_millisecond()).ok()
                })
                .ok_or_else(|| ConsoleError::refused("Write a time like 2026-11-23 18:00.")),
        };
        let (from, to) = (
            from.max(time(&self.since)?),
            [to, time(&self.until)?].into_iter().filter(|it| *it > 0).min(),
        );
        match to {
            Some(to) if to <= from => {
                Err(ConsoleError::refused("The period ends before it begins."))
            }
            to => Ok((from, to.unwrap_or(0))),
        }
    }

    /// Returns `true` if new events can match, so that the page can follow the log.
    pub(super) fn is_open(&self) -> bool {
        self.page.is_empty()
            && self.tag.is_empty()
            && self.until.is_empty()
            && self.when != "yesterday"
    }

    /// Returns the options of the menu of time periods, such as "Last hour".
    pub(super) fn periods(&self) -> Vec<FormChoice> {
        let periods = [
            ("", "Any time"),
            ("hour", "Last hour"),
            ("today", "Today"),
            ("yesterday", "Yesterday"),
            ("week", "Last 7 days"),
            ("month", "Last 30 days"),
        ];
        FormChoice::of(periods, &self.when)
    }

    /// Returns this query with a relative period replaced by the fixed start `from_ms`, because a
    /// page token is valid for only one filter.
    pub(super) fn with_fixed_start(&self, from_ms: u64) -> Self {
        match self.when.as_str() {
            "hour" | "week" | "month" => Self {
                when: String::new(),
                since: text::time(from_ms).replace(' ', "T"),
                ..self.clone()
            },
            _ => self.clone(),
        }
    }

    /// Returns the link to the same search at the page token `page`.
    pub(super) fn link(&self, page: &str) -> String {
        self.link_with("page", page)
    }

    /// Returns the link to the first page of the same search with `field` set to `value`.
    pub(super) fn link_with(&self, field: &str, value: &str) -> String {
        let mut query = form_urlencoded::Serializer::new(String::new());
        for (name, current) in [
            ("key", &*self.key),
            // A link to one key replaces the keys of the tag.
            ("tag", if field == "key" { "" } else { self.tag.as_str() }),
            ("principal", &self.principal),
            ("operation", &self.operation),
            ("outcome", &self.outcome),
            ("kind", &self.kind),
            ("request", &self.request),
            ("address", &self.address),
            ("context", &self.context),
            ("when", &self.when),
            ("since", &self.since),
            ("until", &self.until),
            ("page", ""),
        ] {
            let value = if name == field { value } else { current };
            if !value.is_empty() {
                query.append_pair(name, value);
            }
        }
        format!("?{}", query.finish())
    }

    /// Returns the options of the menu that filters audit events by operation.
    pub(super) fn operations(&self) -> Vec<FormChoice> {
        let mut names: Vec<_> = Operation::ALL.iter().map(|operation| operation.name()).collect();
        names.sort_unstable();
        let names = names.into_iter().map(|name| (name, name));
        FormChoice::of(
            [("", "Any operation"), ("Decrypt,DecryptBatch,ReEncrypt", "Any decryption")]
                .into_iter()
                .chain(names),
            &self.operation,
        )
    }

    /// Returns the options of the menu that filters audit events by kind, such as key operations or
    /// denials.
    pub(super) fn kinds(&self) -> Vec<FormChoice> {
        let kinds = [
            ("", "Any kind"),
            ("use", "Key operations"),
            ("denial", "Denials"),
            ("administration", "Administration"),
            ("ceremony", "Ceremony"),
        ];
        FormChoice::of(kinds, &self.kind)
    }

    /// Returns the options of the menu that filters audit events by success or refusal.
    pub(super) fn outcomes(&self) -> Vec<FormChoice> {
        let outcomes = [("", "Any outcome"), ("success", "Success"), ("refused", "Refused")];
        FormChoice::of(outcomes, &self.outcome)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_page_has_the_same_filter() {
        let uri: Uri = "/console/audit?key=a%20b&kind=use&page=x".parse().unwrap();
        let query = AuditPageQuery::read(&uri);
        assert_eq!(query.filter().unwrap().key_id, "alias/a b");
        assert_eq!(query.link("y"), "?key=a+b&kind=use&page=y");
        assert_eq!(query.link_with("principal", "ann"), "?key=a+b&principal=ann&kind=use");
    }

    #[test]
    fn yesterday_is_a_whole_day_in_utc_and_other_times_narrow_it() {
        let times = |query: &str| {
            AuditPageQuery::read(&format!("/?{query}").parse().unwrap())
                .times(1_766_300_000_000)
                .ok()
        };
        assert_eq!(times("when=yesterday"), Some((1_766_188_800_000, 1_766_275_200_000)));
        assert_eq!(
            times("when=yesterday&since=2025-12-20T01:00"),
            Some((1_766_192_400_000, 1_766_275_200_000))
        );
        assert_eq!((times("since=soon"), times("when=today&until=2025-12-20")), (None, None));
    }
}
