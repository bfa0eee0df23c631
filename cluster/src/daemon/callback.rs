//! Async callback that keeps file, SQL and process code out of this crate.

use futures_util::future::BoxFuture;
use std::fmt;
use std::sync::Arc;

type Work<Order, Answer> = dyn Fn(Order) -> BoxFuture<'static, Answer> + Send + Sync;

/// A cloneable async function from a request to a response. Dropping the returned future cancels the work
/// that it started.
pub struct Outside<Order, Answer>(Arc<Work<Order, Answer>>);

impl<Order, Answer> Clone for Outside<Order, Answer> {
    fn clone(&self) -> Self {
        Outside(self.0.clone())
    }
}

impl<Order, Answer> fmt::Debug for Outside<Order, Answer> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("AsyncCallback")
    }
}

impl<Order, Answer> Outside<Order, Answer> {
    /// Wraps an async function.
    pub fn new<F, Fut>(work: F) -> Self
    where
        F: Fn(Order) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Answer> + Send + 'static,
    {
        Outside(Arc::new(move |order| Box::pin(work(order))))
    }

    pub(super) fn run(&self, order: Order) -> BoxFuture<'static, Answer> {
        (self.0)(order)
    }
}
