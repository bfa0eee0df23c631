//! The Windows Event Log API.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::ptr::null;
use std::time::Duration;

use windows_sys::Win32::Foundation::{
    ERROR_EVT_MAX_INSERTS_REACHED, ERROR_EVT_UNRESOLVED_PARAMETER_INSERT, ERROR_EVT_UNRESOLVED_VALUE_INSERT,
    ERROR_NO_MORE_ITEMS,
};
use windows_sys::Win32::System::EventLog::{
    EVT_HANDLE, EvtClose, EvtCreateBookmark, EvtFormatMessage, EvtFormatMessageEvent, EvtNext,
    EvtOpenPublisherMetadata, EvtQuery, EvtQueryChannelPath, EvtQueryForwardDirection,
    EvtQueryReverseDirection, EvtRender, EvtRenderBookmark, EvtRenderEventXml, EvtSeek,
    EvtSeekRelativeToBookmark, EvtUpdateBookmark,
};
use windows_sys::w;

use super::{check, from_wide, is_error, wide};
use crate::event_log::{EventLog, Start};

/// An event has up to 64 KiB, and a call fails if its events exceed 2 MiB.
const BATCH_EVENTS: usize = 16;
/// Enough for the largest event, even if XML escapes all of its characters.
const BUFFER_UNITS: u32 = 256 << 10;
/// With these errors, the message is complete except for some placeholders.
const PARTIAL_MESSAGE: [u32; 3] =
    [ERROR_EVT_UNRESOLVED_VALUE_INSERT, ERROR_EVT_UNRESOLVED_PARAMETER_INSERT, ERROR_EVT_MAX_INSERTS_REACHED];

/// An open handle, or 0.
#[derive(Default)]
struct Handle(EVT_HANDLE);

impl Handle {
    /// Takes the result of the thread's last call.
    fn new(handle: EVT_HANDLE) -> io::Result<Self> {
        check((handle != 0).into()).map(|()| Self(handle))
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        if self.0 != 0 {
            // SAFETY: the handle is open, and is not used again.
            unsafe { EvtClose(self.0) };
        }
    }
}

/// The events come first, because they must be closed before their query.
#[derive(Default)]
struct Results {
    current: Handle,
    fetched: VecDeque<Handle>,
    query: Handle,
}

pub(crate) struct Cursor {
    name: Vec<u16>,
    timeout_ms: u32,
    results: Results,
    providers: BTreeMap<Vec<u16>, Handle>,
    buffer: Vec<u16>,
}

impl Cursor {
    pub(crate) fn new(name: &str, timeout: Duration) -> io::Result<Self> {
        Ok(Self {
            name: wide(name)?,
            timeout_ms: timeout.as_millis().try_into().unwrap_or(u32::MAX),
            results: Results::default(),
            providers: BTreeMap::new(),
            buffer: vec![0; BUFFER_UNITS as usize],
        })
    }

    fn render(&mut self, handle: EVT_HANDLE, flags: u32) -> io::Result<String> {
        let (buffer, mut used, mut properties) = (self.buffer.as_mut_ptr().cast(), 0, 0);
        // SAFETY: the buffer has this many bytes, and XML needs no context.
        check(unsafe { EvtRender(0, handle, flags, 2 * BUFFER_UNITS, buffer, &mut used, &mut properties) })?;
        Ok(from_wide(&self.buffer))
    }
}

impl EventLog for Cursor {
    fn seek(&mut self, start: Start<'_>) -> io::Result<()> {
        self.results = Results::default();
        let direction =
            if matches!(start, Start::Newest) { EvtQueryReverseDirection } else { EvtQueryForwardDirection };
        // SAFETY: both strings end with NUL, and session 0 is the local machine.
        let query = Handle::new(unsafe {
            EvtQuery(0, self.name.as_ptr(), w!("*"), EvtQueryChannelPath | direction)
        })?;
        if let Start::Bookmark(xml) = start {
            let xml = wide(xml)?;
            // SAFETY: the string ends with NUL.
            let bookmark = Handle(unsafe { EvtCreateBookmark(xml.as_ptr()) });
            if bookmark.0 == 0
                // SAFETY: both handles are open.
                || unsafe { EvtSeek(query.0, 0, bookmark.0, 0, EvtSeekRelativeToBookmark) } == 0
            {
                // The errors for an outdated bookmark are not documented. The caller notices that its event is missing.
                return Ok(());
            }
        }
        self.results.query = query;
        Ok(())
    }

    fn advance(&mut self) -> io::Result<bool> {
        let Results { current, fetched, query } = &mut self.results;
        if fetched.is_empty() && query.0 != 0 {
            let (mut events, mut count) = ([0; BATCH_EVENTS], 0);
            // SAFETY: the query is open, and the array has room for this many handles.
            let result = check(unsafe {
                EvtNext(query.0, BATCH_EVENTS as u32, events.as_mut_ptr(), self.timeout_ms, 0, &mut count)
            });
            match result {
                Ok(()) => fetched.extend(events.into_iter().take(count as usize).map(Handle)),
                Err(error) if is_error(&error, &[ERROR_NO_MORE_ITEMS]) => {}
                Err(error) => return Err(error),
            }
        }
        *current = fetched.pop_front().unwrap_or_default();
        Ok(current.0 != 0)
    }

    fn xml(&mut self) -> io::Result<String> {
        self.render(self.results.current.0, EvtRenderEventXml)
    }

    fn message(&mut self, provider: &str) -> Option<String> {
        // A forwarded event can contain its message, so it is formatted even if the provider is not installed.
        let provider = self.providers.entry(wide(provider).ok()?).or_insert_with_key(|name| {
            // SAFETY: the name ends with NUL, and the other arguments select this machine and its language.
            Handle(unsafe { EvtOpenPublisherMetadata(0, name.as_ptr(), null(), 0, 0) })
        });
        self.buffer[0] = 0;
        let (event, buffer, mut used) = (self.results.current.0, self.buffer.as_mut_ptr(), 0);
        // SAFETY: the handles are open or 0, and the buffer has this many units.
        let result = check(unsafe {
            EvtFormatMessage(
                provider.0,
                event,
                0,
                0,
                null(),
                EvtFormatMessageEvent,
                BUFFER_UNITS,
                buffer,
                &mut used,
            )
        });
        result.err().is_none_or(|error| is_error(&error, &PARTIAL_MESSAGE)).then(|| from_wide(&self.buffer))
    }

    fn bookmark(&mut self) -> io::Result<String> {
        // SAFETY: null creates an empty bookmark.
        let bookmark = Handle::new(unsafe { EvtCreateBookmark(null()) })?;
        // SAFETY: the bookmark is open, and the event is open or 0.
        check(unsafe { EvtUpdateBookmark(bookmark.0, self.results.current.0) })?;
        self.render(bookmark.0, EvtRenderBookmark)
    }
}
