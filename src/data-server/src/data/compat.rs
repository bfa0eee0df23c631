//! The version 0.1.0 API for programs that parse reports themselves.

use super::convert::{self, Facts};
use elpis_agentxml::{AgentReport, PackedReport, ReportModule, XmlError};
use elpis_monitor::{Module, Reading};
use jiff::tz::TimeZone;

/// Parses a report's header. `received` is the receive time in Unix seconds, which is used if the report has
/// no timestamp.
pub fn facts(report: &AgentReport, received: i64, zone: &TimeZone) -> Result<Facts, XmlError> {
    convert::facts(&report.into(), received, zone)
}

/// Returns the module that a report describes, or `None` if it is invalid. `module_interval` is a multiple of
/// `agent_interval_s`.
pub fn module_of(report: &ReportModule, agent_interval_s: u32) -> Option<Module> {
    let (module, _) = convert::module_of(alone(report).modules().next()?, agent_interval_s).ok()?;
    Some(module)
}

/// Returns a module's values in document order.
pub fn readings(module: &ReportModule, facts: &Facts, zone: &TimeZone) -> Vec<Reading> {
    let report = alone(module);
    let values = report.modules().flat_map(|module| convert::readings(module, facts, zone, facts.time).0);
    values.map(|value| value.reading).collect()
}

fn alone(module: &ReportModule) -> PackedReport {
    PackedReport::from(&AgentReport { modules: vec![module.clone()], ..AgentReport::default() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn they_take_and_give_what_they_did() {
        let xml = "<agent_data agent_name='a' timestamp='1700000000'><module><name>m</name><data>7</data>\
            <module_interval>2</module_interval></module><module><name>x</name><type>odd</type></module></agent_data>";
        let report = elpis_agentxml::parse(xml, &elpis_agentxml::Limits::default()).unwrap();
        let facts = facts(&report, 77, &TimeZone::UTC).unwrap();
        assert_eq!(module_of(&report.modules[0], 60).map(|module| module.interval_s), Some(120));
        assert_eq!(module_of(&report.modules[1], 60), None);
        let expected = Reading { time: 1_700_000_000, raw: "7".to_owned(), given_status: None };
        assert_eq!(readings(&report.modules[0], &facts, &TimeZone::UTC), [expected]);
    }
}
