//! The panic policy of all programs: a panic aborts the process, unless it happens inside [`isolate`].
//!
//! Without the abort, a panic would end only its task or thread, and a service would keep sending heartbeats while
//! part of it is dead.
//!
//! Isolated code must leave shared data valid wherever it can panic, because our locks are not
//! poisoned. A crate that relies on isolation must refuse to compile with `panic = "abort"`.
#![forbid(unsafe_code)]

use std::cell::Cell;
use std::future::poll_fn;
use std::panic::{self, AssertUnwindSafe};
use std::task::Poll;

thread_local! {
    static IS_ISOLATED: Cell<bool> = const { Cell::new(false) };
}

/// Isolated work panicked. The message and its location are on standard error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Panicked;

/// Makes every panic outside [`isolate`] abort the process. Call it first in `main`.
///
/// A hook that is installed later must do its own work before it calls this one, which may not return.
pub fn install_hook() {
    let print = panic::take_hook();
    panic::set_hook(Box::new(move |info| {
        print(info);
        if !IS_ISOLATED.get() {
            std::process::abort();
        }
    }));
}

/// Runs `work`, and turns a panic in it into an error. This covers the tasks and threads that it starts only if they
/// use [`inherit`] or [`inherit_blocking`].
pub fn isolate<F: Future>(work: F) -> impl Future<Output = Result<F::Output, Panicked>> {
    let mut work = Box::pin(work);
    poll_fn(move |context| {
        let _scope = Scope::enter(true);
        match panic::catch_unwind(AssertUnwindSafe(|| work.as_mut().poll(context))) {
            Ok(polled) => polled.map(Ok),
            Err(_) => Poll::Ready(Err(Panicked)),
        }
    })
}

/// Wraps a future that is about to be spawned. If the caller is isolated, a panic ends only the new task, so the
/// caller must notice its end.
pub fn inherit<F: Future>(work: F) -> impl Future<Output = F::Output> {
    let (is_isolated, mut work) = (IS_ISOLATED.get(), Box::pin(work));
    poll_fn(move |context| {
        let _scope = Scope::enter(is_isolated);
        work.as_mut().poll(context)
    })
}

/// Like [`inherit`], for a function that runs on another thread.
pub fn inherit_blocking<T>(work: impl FnOnce() -> T) -> impl FnOnce() -> T {
    let is_isolated = IS_ISOLATED.get();
    move || {
        let _scope = Scope::enter(is_isolated);
        work()
    }
}

/// Sets the thread's isolation until it is dropped. It spans one poll, because other tasks share the thread.
struct Scope {
    was_isolated: bool,
}

impl Scope {
    fn enter(is_isolated: bool) -> Scope {
        Scope { was_isolated: IS_ISOLATED.replace(is_isolated) }
    }
}

impl Drop for Scope {
    fn drop(&mut self) {
        IS_ISOLATED.set(self.was_isolated);
    }
}
