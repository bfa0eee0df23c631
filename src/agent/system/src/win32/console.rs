//! Console events.

use std::io;
use std::sync::OnceLock;

use windows_sys::Win32::System::Console::SetConsoleCtrlHandler;
use windows_sys::core::BOOL;

use super::check;

static ACTION: OnceLock<Box<dyn Fn() + Send + Sync>> = OnceLock::new();

/// Calls `action` on a new thread after Ctrl+C or Ctrl+Break, and when the console window is closed.
pub fn on_interrupt(action: impl Fn() + Send + Sync + 'static) -> io::Result<()> {
    extern "system" fn handler(_event: u32) -> BOOL {
        ACTION.get().map(|action| action()).is_some().into()
    }
    ACTION.set(Box::new(action)).map_err(|_| io::Error::other("a console handler is already set"))?;
    // SAFETY: the handler has the required signature and lives as long as the process.
    check(unsafe { SetConsoleCtrlHandler(Some(handler), 1) })
}
