//! Alerting: conditions, active hours, firing limits and notification targets (docs/reference/alerts.md).

mod aggregate;
mod calendar;
mod cascade;
mod command;
mod compound;
mod condition;
mod counters;
mod downtime;
mod evaluation;
mod fields;
mod macros;
mod module_matcher;
pub mod name_list;
mod parse;
mod payload;
mod rename;
pub mod resolution;
mod rotation;
mod rule;
mod schedule;
mod scope;
mod sms;
mod smtp_relay;
mod syslog_snmp;
mod window;

pub use aggregate::{Aggregate, AggregateBuilder, AggregateValue, PeriodStart};
pub use calendar::{day_at, format_calendar, parse_calendar};
pub use cascade::{CascadeNode, find_suppressing_ancestor};
pub use command::CommandTarget;
pub use compound::{
    CompoundElement, CompoundOperator, NamedModule, format_elements, is_fired, parse_elements,
};
pub use condition::{Comparison, Condition, Sample};
pub use counters::{Counters, FiringLimits};
pub use downtime::{Downtime, is_in_maintenance, is_maintenance_remark, maintenance_remark};
pub use evaluation::*;
pub use fields::{AlertFields, resolve_fields};
pub use macros::expand;
pub use module_matcher::ModuleMatcher;
pub use name_list::matches_wildcard;
pub use parse::{format_rule_channels, parse_rule_channels};
pub use payload::AlertPayload;
pub use rename::{Rename, RewriteLimits, follow_renames};
pub use rotation::Rotation;
pub use rule::{PRIORITIES, Rule, RuleChannel, Template};
pub use scope::Scope;
pub use sms::{SmsGateway, SmsTarget};
pub use smtp_relay::{Encryption, SmtpRelay};
pub use syslog_snmp::{SnmpAuthProtocol, SnmpPrivProtocol, SyslogSnmpProtocol, SyslogSnmpTarget, TrapUser};
pub use window::{DayKind, SpecialDay, TimeRange, WeekTime, Window, classify_date, seconds_until_open};
