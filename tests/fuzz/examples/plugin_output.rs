//! Fuzzes the interpretation of a plugin's output. The first byte selects the exit code.
#![no_main]

use elpis_monitor::ModuleType;
use elpis_monitor::plugin::output::{MAX_METRICS, interpret};
use elpis_monitor::plugin::protocol::PluginExit;
use elpis_monitor::plugin::{OutputFormat, wmi};
use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    let Some((code, output)) = bytes.split_first() else { return };
    let stdout = String::from_utf8_lossy(output).into_owned();
    let mut exit = PluginExit { code: (code % 8).into(), stdout, ..PluginExit::default() };
    let _ = wmi::interpret(&exit, "SELECT Name, Size FROM Disk", 1, "");
    for format in [OutputFormat::Nagios, OutputFormat::Value] {
        exit.format = format;
        for module_type in (0..=255).filter_map(ModuleType::from_id) {
            let Ok(value) = interpret(&exit, module_type) else { continue };
            let metrics = value.details.metrics;
            assert!(metrics.len() <= MAX_METRICS);
            assert!(metrics.iter().all(|metric| metric.value.parse().is_ok_and(f64::is_finite)));
        }
    }
});
