//! An event of a Windows event log, and whether a filter selects it.

use elpis_agent_config::{EventFilter, EventType};
use jiff::Timestamp;
use quick_xml::events::{BytesStart, Event as Xml};
use quick_xml::{Reader, XmlVersion, escape};

const AUDIT_FAILURE: u64 = 1 << 52;
const AUDIT_SUCCESS: u64 = 1 << 53;

/// Identifies an event, and orders events by time. Record numbers alone repeat after a log is cleared.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key {
    pub(super) time: Timestamp,
    pub(super) record: u64,
}

#[derive(Debug, Default)]
pub(super) struct Event<'a> {
    pub(super) key: Key,
    pub(super) provider: String,
    /// The name that the provider had before Windows Vista.
    legacy_source: String,
    code: u16,
    level: u8,
    keywords: u64,
    /// The XML after the `System` element. Providers can make it malformed.
    data: &'a str,
}

fn attribute(tag: &BytesStart<'_>, name: &str) -> Option<String> {
    let attribute = tag.attributes().flatten().find(|attribute| attribute.key.0 == name)?;
    Some(attribute.normalized_value(XmlVersion::Implicit1_0).ok()?.into_owned())
}

impl<'a> Event<'a> {
    pub(super) fn parse(xml: &'a str) -> Option<Self> {
        let (system, data) = xml.split_once("</System>")?;
        let mut event = Event { data, ..Event::default() };
        let mut reader = Reader::from_str(system);
        loop {
            let tag = match reader.read_event().ok()? {
                Xml::Start(tag) | Xml::Empty(tag) => tag,
                Xml::Eof => return Some(event),
                _ => continue,
            };
            let text =
                system.get(usize::try_from(reader.buffer_position()).ok()?..)?.split('<').next()?.trim();
            match tag.name().0 {
                "Provider" => {
                    event.provider = attribute(&tag, "Name").unwrap_or_default();
                    event.legacy_source = attribute(&tag, "EventSourceName").unwrap_or_default();
                }
                "TimeCreated" => event.key.time = attribute(&tag, "SystemTime")?.parse().ok()?,
                "EventRecordID" => event.key.record = text.parse().ok()?,
                "EventID" => event.code = text.parse().ok()?,
                "Level" => event.level = text.parse().ok()?,
                "Keywords" => event.keywords = u64::from_str_radix(text.strip_prefix("0x")?, 16).ok()?,
                _ => {}
            }
        }
    }

    /// Applies all filters but the pattern, which needs the message.
    pub(super) fn passes(&self, filter: &EventFilter) -> bool {
        // Event Viewer shows providers without this prefix.
        let names =
            [&self.provider, self.provider.trim_start_matches("Microsoft-Windows-"), &self.legacy_source];
        let is_named = |wanted: &str| names.iter().any(|name| name.eq_ignore_ascii_case(wanted));
        (filter.codes.is_empty() || filter.codes.contains(&self.code))
            && (filter.types.is_empty() || filter.types.iter().any(|wanted| self.has_type(*wanted)))
            && filter.application.as_deref().is_none_or(is_named)
    }

    fn has_type(&self, wanted: EventType) -> bool {
        match wanted {
            EventType::Critical => self.level == 1,
            EventType::Error => matches!(self.level, 1 | 2),
            EventType::Warning => self.level == 3,
            EventType::Information => matches!(self.level, 0 | 4),
            EventType::Verbose => self.level == 5,
            EventType::AuditSuccess => self.keywords & AUDIT_SUCCESS != 0,
            EventType::AuditFailure => self.keywords & AUDIT_FAILURE != 0,
        }
    }

    /// The text for an event without a message: its provider, its ID and its data.
    pub(super) fn summary(&self) -> String {
        let texts = self.data.split('<').filter_map(|part| Some(part.split_once('>')?.1.trim()));
        let values =
            texts.filter(|text| !text.is_empty()).map(|text| escape::unescape(text).unwrap_or(text.into()));
        values.fold(format!("{} event {}", self.provider, self.code), |text, value| text + "; " + &value)
    }
}
