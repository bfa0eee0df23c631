//! Performance counters. Errors are the status codes of the Performance Data Helper (PDH).

use std::ptr::{null, null_mut};

use windows_sys::Win32::System::Performance::{
    PDH_CSTATUS_BAD_COUNTERNAME, PDH_CSTATUS_NEW_DATA, PDH_CSTATUS_VALID_DATA, PDH_FMT_COUNTERVALUE,
    PDH_FMT_DOUBLE, PDH_HCOUNTER, PDH_HQUERY, PDH_RAW_COUNTER, PdhAddCounterW, PdhAddEnglishCounterW,
    PdhCloseQuery, PdhCollectQueryData, PdhGetFormattedCounterValue, PdhGetRawCounterValue, PdhOpenQueryW,
};

use super::wide;

/// Allows percentages above 100, as of a process on several processors. `windows-sys` lacks it.
const PDH_FMT_NOCAP100: u32 = 0x8000;

fn check(status: u32) -> Result<(), u32> {
    if matches!(status, PDH_CSTATUS_VALID_DATA | PDH_CSTATUS_NEW_DATA) { Ok(()) } else { Err(status) }
}

/// A query for one counter.
pub(crate) struct Counter {
    query: PDH_HQUERY,
    handle: PDH_HCOUNTER,
}

impl Counter {
    /// Opens a path in English, or else in the system's language.
    pub(crate) fn open(path: &str) -> Result<Self, u32> {
        let path = wide(path).map_err(|_| PDH_CSTATUS_BAD_COUNTERNAME)?;
        let mut query = null_mut();
        // SAFETY: null selects live data.
        check(unsafe { PdhOpenQueryW(null(), 0, &mut query) })?;
        let mut counter = Self { query, handle: null_mut() };
        // SAFETY: the query is open, and the path ends with NUL.
        unsafe {
            check(PdhAddEnglishCounterW(query, path.as_ptr(), 0, &mut counter.handle))
                .or_else(|_| check(PdhAddCounterW(query, path.as_ptr(), 0, &mut counter.handle)))?;
        }
        Ok(counter)
    }

    pub(crate) fn sample(&self) -> Result<(), u32> {
        // SAFETY: the query is open.
        check(unsafe { PdhCollectQueryData(self.query) })
    }

    /// The last sample.
    pub(crate) fn raw(&self) -> Result<i64, u32> {
        let mut value = PDH_RAW_COUNTER::default();
        // SAFETY: the counter is open, and its type is optional.
        check(unsafe { PdhGetRawCounterValue(self.handle, null_mut(), &mut value) })?;
        check(value.CStatus).map(|()| value.FirstValue)
    }

    /// The value that Windows computes from the last two samples.
    pub(crate) fn cooked(&self) -> Result<f64, u32> {
        let (format, mut value) = (PDH_FMT_DOUBLE | PDH_FMT_NOCAP100, PDH_FMT_COUNTERVALUE::default());
        // SAFETY: the counter is open, and its type is optional.
        let status = unsafe { PdhGetFormattedCounterValue(self.handle, format, null_mut(), &mut value) };
        // The value's status is the more specific one.
        check(value.CStatus).and(check(status))?;
        // SAFETY: the format selects this field.
        Ok(unsafe { value.Anonymous.doubleValue })
    }
}

impl Drop for Counter {
    fn drop(&mut self) {
        // SAFETY: the query is open, and neither it nor its counter is used again.
        unsafe { PdhCloseQuery(self.query) };
    }
}
