//! Replacements for axum's `get`, `post` and so on that compile faster.
//!
//! axum generates its extraction code and several services for each handler, of which the console has hundreds. Here,
//! handlers with the same arguments share the former, and all handlers share the latter.

use crate::app::App;
use axum::extract::{FromRequest, FromRequestParts, Request, State};
use axum::handler::Handler;
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodFilter, MethodRouter};
use futures_util::future::BoxFuture;
use std::sync::Arc;

type ResponseFuture = BoxFuture<'static, Response>;
type BoxHandler = Box<dyn Fn(Request, Arc<App>) -> ResponseFuture + Send + Sync>;

/// An async function whose arguments are the extractors `Args`.
pub trait IntoBoxHandler<Args> {
    fn into_box_handler(self) -> BoxHandler;
}

macro_rules! impl_into_box_handler {
    ($($part:ident: $Part:ident),*) => {
        impl<Function, Output, Via, $($Part,)* Last> IntoBoxHandler<(Via, $($Part,)* Last)> for Function
        where
            Function: Fn($($Part,)* Last) -> Output + Send + Sync + 'static,
            Output: Future<Output: IntoResponse> + Send + 'static,
            $($Part: FromRequestParts<Arc<App>> + Send + 'static,)*
            Last: FromRequest<Arc<App>, Via> + Send + 'static,
            Via: 'static,
        {
            fn into_box_handler(self) -> BoxHandler {
                fn with_extractors<Via, $($Part,)* Last>(
                    function: Box<dyn Fn($($Part,)* Last) -> ResponseFuture + Send + Sync>,
                ) -> BoxHandler
                where
                    $($Part: FromRequestParts<Arc<App>> + Send + 'static,)*
                    Last: FromRequest<Arc<App>, Via> + Send + 'static,
                    Via: 'static,
                {
                    let function = Arc::new(function);
                    let handler = move |$($part: $Part,)* last: Last| function($($part,)* last);
                    Box::new(move |request, app| Handler::<(Via, $($Part,)* Last), _>::call(handler.clone(), request, app))
                }
                with_extractors(Box::new(move |$($part: $Part,)* last: Last| respond(Box::pin(self($($part,)* last)))))
            }
        }
    };
}

impl_into_box_handler!();
impl_into_box_handler!(a: A);
impl_into_box_handler!(a: A, b: B);
impl_into_box_handler!(a: A, b: B, c: C);
impl_into_box_handler!(a: A, b: B, c: C, d: D);
impl_into_box_handler!(a: A, b: B, c: C, d: D, e: E);
impl_into_box_handler!(a: A, b: B, c: C, d: D, e: E, f: F);

impl<Function, Output> IntoBoxHandler<()> for Function
where
    Function: Fn() -> Output + Send + Sync + 'static,
    Output: Future<Output: IntoResponse> + Send + 'static,
{
    fn into_box_handler(self) -> BoxHandler {
        Box::new(move |_, _| respond(Box::pin(self())))
    }
}

fn respond<T: IntoResponse + 'static>(output: BoxFuture<'static, T>) -> ResponseFuture {
    Box::pin(async move { output.await.into_response() })
}

fn on(method: MethodFilter, handler: BoxHandler) -> MethodRouter<Arc<App>> {
    let handler = Arc::new(handler);
    axum::routing::on(method, move |State(app): State<Arc<App>>, request: Request| handler(request, app))
}

macro_rules! method_routers {
    ($($name:ident: $method:ident),+) => {$(
        pub fn $name<Args>(handler: impl IntoBoxHandler<Args>) -> MethodRouter<Arc<App>> {
            on(MethodFilter::$method, handler.into_box_handler())
        }
    )+};
}

method_routers!(get: GET, post: POST, put: PUT, patch: PATCH, delete: DELETE);
