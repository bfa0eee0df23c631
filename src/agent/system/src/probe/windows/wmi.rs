//! `module_wmiquery`.

use std::time::{Duration, Instant};

use windows::Win32::Foundation::E_ACCESSDENIED;
use windows::Win32::System::Wmi::{
    WBEM_E_ACCESS_DENIED, WBEM_E_INVALID_CLASS, WBEM_E_INVALID_QUERY, WBEM_E_NOT_FOUND, WBEM_E_TIMED_OUT,
    WBEMSTATUS,
};

use crate::probe::ProbeError;
use crate::win32::wmi::Query;

const MAX_ROWS: usize = 1_000;

/// Returns a column of each row in which it is not empty.
pub fn wmi_values(
    query: &str,
    column: &str,
    timeout: Duration,
    max_bytes: usize,
) -> Result<Vec<String>, ProbeError> {
    let deadline = Instant::now() + timeout;
    let failure = |error: windows::core::Error| explain(WBEMSTATUS(error.code().0));
    let query = Query::start(query).map_err(failure)?;
    let (mut values, mut bytes) = (Vec::new(), 0);
    while let Some(value) =
        query.next_value(column, deadline.saturating_duration_since(Instant::now())).map_err(failure)?
    {
        bytes += value.len();
        if values.len() == MAX_ROWS || bytes > max_bytes {
            return Err(ProbeError::Failed(format!(
                "the WMI query returned more than {MAX_ROWS} rows or {} KiB; narrow it with WHERE",
                max_bytes >> 10
            )));
        }
        values.push(value.trim().to_owned());
    }
    values.retain(|value| !value.is_empty());
    Ok(values)
}

fn explain(status: WBEMSTATUS) -> ProbeError {
    if status == WBEM_E_ACCESS_DENIED || status.0 == E_ACCESSDENIED.0 {
        return ProbeError::system("run the WMI query", &std::io::ErrorKind::PermissionDenied.into());
    }
    let advice = match status {
        WBEM_E_INVALID_CLASS => r"root\cimv2 has no such class; check its name",
        WBEM_E_INVALID_QUERY => "it is invalid; check its syntax and column names",
        WBEM_E_NOT_FOUND => "its result has no such column; check module_wmicolumn",
        WBEM_E_TIMED_OUT => "it took too long; narrow it, or raise module_timeout",
        _ => "run it with `Get-CimInstance -Query` in PowerShell to see why",
    };
    ProbeError::Failed(format!("the WMI query failed (error {:#X}): {advice}", status.0))
}
