//! A limit on the total work of all expressions that one report or request uses.

use crate::Error;
use std::cell::Cell;
use std::pin::pin;

/// About a tenth of a second.
const DEFAULT_STEPS: u64 = 20_000_000;

thread_local! {
    static CURRENT: Cell<Option<Budget>> = const { Cell::new(None) };
}

/// Steps that expressions may take beyond what each search gets for free. Outside [`Budget::run`], every call has a
/// default budget of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Budget(u64);

impl Default for Budget {
    fn default() -> Budget {
        Budget(DEFAULT_STEPS)
    }
}

/// Restores the enclosing budget, also after a panic.
struct Restore(Option<Budget>);

impl Drop for Restore {
    fn drop(&mut self) {
        CURRENT.set(self.0);
    }
}

impl Budget {
    /// Allows only searches that are linear in the text.
    pub const EMPTY: Budget = Budget(0);

    /// Charges everything that `work` compiles and searches on this thread to this budget.
    pub fn run<T>(&mut self, work: impl FnOnce() -> T) -> T {
        let _restore = Restore(CURRENT.replace(Some(*self)));
        let result = work();
        *self = CURRENT.get().unwrap_or(*self);
        result
    }

    /// Gives each poll of the future a default budget, so that expressions cannot block its thread for long.
    pub async fn per_poll<F: Future>(future: F) -> F::Output {
        let mut future = pin!(future);
        std::future::poll_fn(|context| Budget::default().run(|| future.as_mut().poll(context))).await
    }

    pub(crate) fn remaining(self) -> u64 {
        self.0
    }

    /// Records work that is done.
    pub(crate) fn consume(&mut self, steps: u64) {
        self.0 = self.0.saturating_sub(steps);
    }

    /// Pays for work in advance.
    pub(crate) fn reserve(&mut self, steps: u64) -> Result<(), Error> {
        self.0 = self.0.checked_sub(steps).ok_or(Error::BudgetExhausted)?;
        Ok(())
    }
}

pub(crate) fn with_current<T>(work: impl FnOnce(&mut Budget) -> T) -> T {
    let current = CURRENT.get();
    let mut budget = current.unwrap_or_default();
    let result = work(&mut budget);
    CURRENT.set(current.map(|_| budget));
    result
}
