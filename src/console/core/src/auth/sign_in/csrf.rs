//! Protection against cross-site request forgery: the origin check and the token in forms.

use crate::app::App;
use crate::auth::SessionUser;
use crate::http::error::ApiError;
use crate::ui::ErrorPage;
use axum::body::Body;
use axum::extract::{Form, FromRequest, Request};
use axum::http::header::{HOST, ORIGIN};
use axum::http::{HeaderMap, StatusCode};
use bytes::Bytes;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use std::sync::Arc;

/// Returns whether a request is same-origin. Browsers send origin headers; requests without them come from
/// API clients and are accepted.
pub(super) fn is_same_origin(headers: &HeaderMap) -> bool {
    let text = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
    if let Some(site) = text("sec-fetch-site") {
        return matches!(site, "same-origin" | "none");
    }
    match (text(ORIGIN.as_str()), text(HOST.as_str())) {
        (None, _) => true,
        (Some(origin), Some(host)) => origin.split_once("://").is_some_and(|(_, from)| from == host),
        (Some(_), None) => false,
    }
}

/// Checks that a form's CSRF token belongs to the user's session.
pub fn check_csrf(user: &SessionUser, token: &str) -> Result<(), ApiError> {
    match user.token.is_valid_csrf(token) {
        true => Ok(()),
        false => {
            Err(ApiError::new(StatusCode::FORBIDDEN, "this form has expired; reload the page and try again"))
        }
    }
}

/// Form extractor that rejects submissions without the session's CSRF token.
#[derive(Debug)]
pub struct CsrfForm<T>(pub T);

impl<T: DeserializeOwned> FromRequest<Arc<App>> for CsrfForm<T> {
    type Rejection = ErrorPage;

    async fn from_request(request: Request, app: &Arc<App>) -> Result<CsrfForm<T>, ErrorPage> {
        #[derive(Deserialize)]
        struct CsrfField {
            #[serde(default)]
            csrf: String,
        }
        let user = request.extensions().get::<SessionUser>().cloned();
        let user = user.ok_or_else(|| {
            ApiError::new(StatusCode::UNAUTHORIZED, "authentication required; sign in first")
        })?;
        let invalid =
            |error: String| ApiError::bad_request(format!("invalid form data: {error}; reload the page"));
        let (parts, body) = request.into_parts();
        let bytes = Bytes::from_request(Request::from_parts(parts.clone(), body), app).await;
        let bytes = bytes.map_err(|error| ApiError::new(error.status(), error.body_text()))?;
        let rebuild_request = |bytes: &Bytes| Request::from_parts(parts.clone(), Body::from(bytes.clone()));
        let Form(field) = Form::<CsrfField>::from_request(rebuild_request(&bytes), app)
            .await
            .map_err(|e| invalid(e.body_text()))?;
        check_csrf(&user, &field.csrf)?;
        let Form(form) = Form::<T>::from_request(rebuild_request(&bytes), app)
            .await
            .map_err(|e| invalid(e.body_text()))?;
        Ok(CsrfForm(form))
    }
}

/// A form with no fields other than the CSRF token.
#[derive(Debug, Deserialize)]
pub struct EmptyForm {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detects_cross_site_requests() {
        let headers = |list: &[(&'static str, &'static str)]| {
            list.iter().map(|(n, v)| (n.parse().unwrap(), v.parse().unwrap())).collect::<HeaderMap>()
        };
        assert!(is_same_origin(&headers(&[])));
        assert!(is_same_origin(&headers(&[("origin", "https://a:1"), ("host", "a:1")])));
        assert!(!is_same_origin(&headers(&[("origin", "https://b:1"), ("host", "a:1")])));
        assert!(!is_same_origin(&headers(&[("origin", "null"), ("host", "a:1")])));
        assert!(!is_same_origin(&headers(&[("sec-fetch-site", "cross-site")])));
    }
}
