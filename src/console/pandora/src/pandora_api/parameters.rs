//! The parameters of a call, from its query and its form.

use axum::body::Bytes;
use axum::extract::{FromRequest, Multipart, Request};
use axum::http::header::CONTENT_TYPE;
use elpis_console_core::http::error::ApiError;
use percent_encoding::percent_decode_str;
use std::collections::HashMap;
use std::str::FromStr;
use url::form_urlencoded;

/// A separator is repeated for every cell of a reply.
const MAX_SEPARATOR_BYTES: usize = 16;

/// It has no `Debug`, because it holds passwords.
pub(crate) struct Parameters {
    values: HashMap<String, String>,
    /// The parts of `other`.
    pub(super) parts: Vec<String>,
}

/// Omits the cause, which could quote the form.
fn unreadable<E>(_: E) -> ApiError {
    ApiError::bad_request("The form is malformed, or larger than 64 KiB.")
}

/// Returns the start of a text as far as it is a name. With a mistyped delimiter, the rest may contain a password.
pub(super) fn leading_name(text: &str, max_chars: usize) -> String {
    text.chars().take_while(|c| c.is_ascii_alphanumeric() || *c == '_').take(max_chars).collect()
}

impl Parameters {
    pub(super) async fn read(request: Request) -> Result<Parameters, ApiError> {
        let mut values: HashMap<String, String> =
            form_urlencoded::parse(request.uri().query().unwrap_or_default().as_bytes())
                .into_owned()
                .collect();
        let is_multipart = request
            .headers()
            .get(CONTENT_TYPE)
            .is_some_and(|value| value.as_bytes().starts_with(b"multipart/"));
        if is_multipart {
            let mut form = Multipart::from_request(request, &()).await.map_err(unreadable)?;
            while let Some(field) = form.next_field().await.map_err(unreadable)? {
                let name = field.name().unwrap_or_default().to_owned();
                values.insert(name, field.text().await.map_err(unreadable)?);
            }
        } else {
            let body = Bytes::from_request(request, &()).await.map_err(unreadable)?;
            values.extend(form_urlencoded::parse(&body).into_owned());
        }
        let unsplit = Parameters { values, parts: Vec::new() };
        Ok(Parameters { parts: split(unsplit.get("other"), unsplit.get("other_mode")), ..unsplit })
    }

    /// Returns a parameter, which is empty if it is missing.
    pub(super) fn get(&self, name: &str) -> &str {
        self.values.get(name).map_or("", String::as_str)
    }

    pub(super) fn call_name(&self) -> String {
        let name = format!("{} {}", leading_name(self.get("op"), 9), leading_name(self.get("op2"), 60));
        if name == " " { "(no call)".to_owned() } else { name.trim().to_owned() }
    }

    /// Returns a part of `other`, which is empty if the list is shorter.
    pub(super) fn part(&self, index: usize) -> &str {
        self.parts.get(index).map_or("", String::as_str)
    }

    pub(super) fn flag(&self, index: usize) -> bool {
        !matches!(self.part(index).trim(), "" | "0")
    }

    /// Returns a part unless it is empty or 0, which both mean none.
    pub(super) fn given(&self, index: usize) -> Option<&str> {
        self.flag(index).then(|| self.part(index))
    }

    /// Returns a part as a number, or `None` if it is empty.
    pub(super) fn number<T: FromStr>(&self, index: usize) -> Result<Option<T>, ApiError> {
        let parsed =
            Some(self.part(index).trim()).filter(|text| !text.is_empty()).map(str::parse::<T>).transpose();
        parsed
            .map_err(|_| ApiError::bad_request(format!("Part {} of other is not a valid number.", index + 1)))
    }

    /// Returns a part that separates cells or lines.
    pub(super) fn separator(&self, index: usize, default: &str) -> Result<String, ApiError> {
        match self.part(index) {
            "" => Ok(default.to_owned()),
            text if text.len() <= MAX_SEPARATOR_BYTES => Ok(text.to_owned()),
            _ => Err(ApiError::bad_request(format!("A separator has at most {MAX_SEPARATOR_BYTES} bytes."))),
        }
    }
}

/// Splits `other`. Its parts are encoded once more, so that they can contain the separator.
fn split(other: &str, mode: &str) -> Vec<String> {
    match mode.strip_prefix("url_encode_separator_").filter(|separator| !separator.is_empty()) {
        Some(separator) => other
            .split(separator)
            .map(|part| percent_decode_str(part).decode_utf8_lossy().into_owned())
            .collect(),
        None => vec![other.to_owned()],
    }
}
