//! Async callback that keeps file, SQL and process code out of this crate.

use futures_util::future::BoxFuture;
use std::fmt;
use std::sync::Arc;

type CallbackFn<Request, Response> = dyn Fn(Request) -> BoxFuture<'static, Response> + Send + Sync;

/// A cloneable async function from a request to a response. Dropping the returned future cancels the work
/// that it started.
pub struct AsyncCallback<Request, Response>(Arc<CallbackFn<Request, Response>>);

impl<Request, Response> Clone for AsyncCallback<Request, Response> {
    fn clone(&self) -> Self {
        AsyncCallback(self.0.clone())
    }
}

impl<Request, Response> fmt::Debug for AsyncCallback<Request, Response> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("AsyncCallback")
    }
}

impl<Request, Response> AsyncCallback<Request, Response> {
    /// Wraps an async function.
    pub fn new<F, Fut>(callback: F) -> Self
    where
        F: Fn(Request) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Response> + Send + 'static,
    {
        AsyncCallback(Arc::new(move |request| Box::pin(callback(request))))
    }

    pub(super) fn call(&self, request: Request) -> BoxFuture<'static, Response> {
        (self.0)(request)
    }
}
