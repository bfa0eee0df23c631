//! Redirects within the console.

use axum::http::StatusCode;
use axum::http::header::LOCATION;
use axum::response::{IntoResponse, Response};

pub fn redirect(to: &str) -> Response {
    (StatusCode::SEE_OTHER, [(LOCATION, to.to_owned())]).into_response()
}

/// Returns `next` if it is a local path and `/` otherwise, to prevent open redirects.
pub fn safe_redirect_path(next: Option<&str>) -> &str {
    let is_local = |next: &&str| {
        next.starts_with('/')
            && !next.starts_with("//")
            && next.bytes().all(|b| b.is_ascii_graphic() && b != b'\\')
    };
    next.filter(is_local).unwrap_or("/")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn redirect_after_sign_in_is_local() {
        for (next, expected) in [
            (Some("/agents?q=a%20b"), "/agents?q=a%20b"),
            (Some("//evil"), "/"),
            (Some("https://evil"), "/"),
            (Some("/\\evil"), "/"),
            (Some("/a\r\nb"), "/"),
            (None, "/"),
        ] {
            assert_eq!(safe_redirect_path(next), expected);
        }
    }
}
