//! The version 0.1.0 API for programs that parse reports themselves.

use super::convert::{self, ReportHeader};
use elpis_agentxml::{AgentReport, PackedReport, ReportModule, XmlError};
use elpis_monitor::{Module, Reading};
use jiff::tz::TimeZone;

/// Parses a report's header. `received` is the receive time in Unix seconds, which is used if the report has
/// no timestamp.
pub fn facts(report: &AgentReport, received: i64, zone: &TimeZone) -> Result<ReportHeader, XmlError> {
    convert::parse_header(&report.into(), received, zone)
}

/// Returns the module that a report describes, or `None` if it is invalid. `module_interval` is a multiple of
/// `agent_interval_s`.
pub fn module_of(report: &ReportModule, agent_interval_s: u32) -> Option<Module> {
    let (module, _) =
        convert::parse_module(single_module_report(report).modules().next()?, agent_interval_s).ok()?;
    Some(module)
}

/// Returns a module's values in document order.
pub fn readings(module: &ReportModule, header: &ReportHeader, zone: &TimeZone) -> Vec<Reading> {
    let report = single_module_report(module);
    let values =
        report.modules().flat_map(|module| convert::parse_values(module, header, zone, header.time).0);
    values.map(|value| value.reading).collect()
}

fn single_module_report(module: &ReportModule) -> PackedReport {
    PackedReport::from(&AgentReport { modules: vec![module.clone()], ..AgentReport::default() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn behaves_like_version_0_1_0() {
        let xml = "<agent_data agent_name='a' timestamp='1700000000'><module><name>m</name><data>7</data>\
            <module_interval>2</module_interval></module><module><name>x</name><type>odd</type></module></agent_data>";
        let report = elpis_agentxml::parse(xml, &elpis_agentxml::Limits::default()).unwrap();
        let header = facts(&report, 77, &TimeZone::UTC).unwrap();
        assert_eq!(module_of(&report.modules[0], 60).map(|module| module.interval_s), Some(120));
        assert_eq!(module_of(&report.modules[1], 60), None);
        let expected = Reading { time: 1_700_000_000, raw: "7".to_owned(), given_status: None };
        assert_eq!(readings(&report.modules[0], &header, &TimeZone::UTC), [expected]);
    }
}
