//! Builds the request of a step. Performs no I/O.

use super::digest::{Challenge, Subject};
use super::error::Error;
use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use elpis_monitor::check::http::{Auth, Proxy, Step, Transaction};
use http::Method;
use http::header::{self, HeaderMap, HeaderName, HeaderValue};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use std::collections::HashMap;
use url::{Host, Position, Url, form_urlencoded};

const DEFAULT_USER_AGENT: &str = concat!("elpis/", env!("CARGO_PKG_VERSION"));
/// Everything except the unreserved characters of RFC 3986.
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
/// Limit on a URL, header or body after its variables are replaced.
const MAX_EXPANDED_BYTES: usize = 1024 * 1024;

/// The values that earlier steps extracted, by name.
pub(super) type Variables = HashMap<String, String>;

/// A request as the settings describe it, without default headers and cookies.
pub(super) struct Request {
    pub(super) method: Method,
    pub(super) url: Url,
    pub(super) headers: HeaderMap,
    pub(super) body: Bytes,
    /// The user and password.
    pub(super) login: Option<(String, String)>,
}

/// A request as it is sent.
pub(super) struct Message {
    pub(super) method: Method,
    /// The path and query, or the whole URL for a proxy.
    pub(super) target: String,
    pub(super) headers: HeaderMap,
    pub(super) body: Bytes,
}

impl Request {
    pub(super) fn of(step: &Step, variables: &Variables) -> Result<Request, Error> {
        let method = Method::from_bytes(step.method.as_bytes())
            .map_err(|_| Error::local("the HTTP method is not valid; fix it in the module's settings"))?;
        let url = expand(&step.url, variables, |value| utf8_percent_encode(value, RESERVED).to_string())?;
        let mut url = Url::parse(&url).map_err(|why| {
            Error::local(format!("the URL is not valid: {why}; fix it in the module's settings"))
        })?;
        if !is_http(&url) {
            return Err(Error::local(
                "the URL must start with http:// or https://; fix it in the module's settings",
            ));
        }
        let expand = |template: &str| expand(template, variables, str::to_owned);
        let mut headers = HeaderMap::new();
        for (name, value) in &step.headers {
            let name = HeaderName::from_bytes(name.as_bytes())
                .map_err(|_| Error::local("a header name is not valid; fix it in the module's settings"))?;
            let value = header_value(&name, expand(value)?)?;
            headers.try_append(name, value).map_err(|_| Error::local("the request has too many headers"))?;
        }
        let mut login = None;
        match step.auth.as_ref().filter(|_| !headers.contains_key(header::AUTHORIZATION)) {
            Some(Auth::Password { user, password }) => login = Some((expand(user)?, expand(password)?)),
            Some(Auth::Bearer(token)) => {
                set_default(&mut headers, header::AUTHORIZATION, &format!("Bearer {}", expand(token)?))?;
            }
            None => {}
        }
        let form: Vec<(String, String)> = step
            .form
            .iter()
            .map(|(name, value)| Ok((expand(name)?, expand(value)?)))
            .collect::<Result<_, Error>>()?;
        let mut body = expand(&step.body)?;
        if body.trim_start().starts_with(['{', '[']) {
            set_default(&mut headers, header::CONTENT_TYPE, "application/json")?;
        }
        if !form.is_empty() {
            if matches!(method, Method::GET | Method::HEAD) {
                url.query_pairs_mut().extend_pairs(form);
            } else {
                body = form_urlencoded::Serializer::new(String::new()).extend_pairs(form).finish();
                set_default(&mut headers, header::CONTENT_TYPE, "application/x-www-form-urlencoded")?;
            }
        }
        Ok(Request { method, url, headers, body: body.into(), login })
    }

    /// Returns the message to send to `destination`, the host that serves the URL.
    pub(super) fn to_message(
        &self,
        transaction: &Transaction,
        destination: &str,
        mut cookies: Vec<Vec<u8>>,
        challenge: Option<&Challenge>,
    ) -> Result<Message, Error> {
        let mut headers = HeaderMap::new();
        // Some embedded servers expect `Host` to be the first header.
        set_default(&mut headers, header::HOST, &self.url[Position::BeforeHost..Position::AfterPort])?;
        headers.extend(self.headers.clone());
        if let Some(authorization) = self.authorization(transaction, challenge)? {
            headers.insert(header::AUTHORIZATION, header_value(&header::AUTHORIZATION, authorization)?);
        }
        let user_agent = Some(transaction.user_agent.as_str()).filter(|agent| !agent.is_empty());
        set_default(&mut headers, header::USER_AGENT, user_agent.unwrap_or(DEFAULT_USER_AGENT))?;
        set_default(&mut headers, header::ACCEPT, "*/*")?;
        set_default(&mut headers, header::ACCEPT_ENCODING, "gzip")?;
        set_default(&mut headers, header::CONNECTION, "close")?;
        if !cookies.is_empty() {
            let configured = headers.get_all(header::COOKIE);
            cookies.extend(configured.iter().map(|value| value.as_bytes().to_vec()));
            headers.insert(header::COOKIE, header_value(&header::COOKIE, cookies.join(b"; ".as_slice()))?);
        }
        // The framing always describes the body that is actually sent.
        headers.remove(header::TRANSFER_ENCODING);
        headers.remove(header::CONTENT_LENGTH);
        if !self.body.is_empty() || matches!(self.method, Method::POST | Method::PUT | Method::PATCH) {
            headers.insert(header::CONTENT_LENGTH, self.body.len().into());
        }
        let mut target = self.path_and_query().to_owned();
        if let Some(proxy) = transaction.proxy.as_ref().filter(|_| !is_https(&self.url)) {
            let port = &self.url[Position::AfterHost..Position::AfterPort];
            target = format!("http://{}{port}{target}", bracketed(destination));
            if let Some(authorization) = proxy_authorization(proxy) {
                set_default(&mut headers, header::PROXY_AUTHORIZATION, &authorization)?;
            }
        }
        Ok(Message { method: self.method.clone(), target, headers, body: self.body.clone() })
    }

    fn path_and_query(&self) -> &str {
        &self.url[Position::BeforePath..Position::AfterQuery]
    }

    /// Basic authentication does not wait for a challenge, because many APIs never send one.
    fn authorization(
        &self,
        transaction: &Transaction,
        challenge: Option<&Challenge>,
    ) -> Result<Option<Vec<u8>>, Error> {
        let Some((user, password)) = &self.login else { return Ok(None) };
        let Some(challenge) = challenge else {
            return Ok(transaction.allows_basic.then(|| basic(user, password).into_bytes()));
        };
        let mut nonce = [0; 16];
        aws_lc_rs::rand::fill(&mut nonce)
            .map_err(|_| Error::local("this node cannot generate random numbers"))?;
        let (method, uri) = (self.method.as_str(), self.path_and_query());
        let subject = Subject { user, password, method, uri, body: &self.body };
        Ok(Some(challenge.answer(&subject, hex::encode(nonce).as_bytes())))
    }

    /// Returns the URL that cookies belong to. The server knows itself by a configured `Host` header.
    pub(super) fn cookie_url(&self) -> Url {
        let host = self.headers.get(header::HOST).and_then(|host| host.to_str().ok());
        let url = host.and_then(|host| self.url.join(&format!("//{host}{}", self.url.path())).ok());
        url.unwrap_or_else(|| self.url.clone())
    }

    /// Returns whether a configured header has a meaning only in HTTP/1.
    pub(super) fn has_http1_header(&self) -> bool {
        self.headers.contains_key(header::CONNECTION) || self.headers.contains_key(header::UPGRADE)
    }

    /// Returns the texts of the request that must not appear in a failure reason.
    pub(super) fn private_text(&self) -> Vec<u8> {
        let login =
            self.login.as_ref().map(|(user, password)| encode_login(user, password)).unwrap_or_default();
        let mut parts = vec![self.url.query().unwrap_or_default().as_bytes(), &self.body, login.as_bytes()];
        parts.extend(self.headers.values().map(HeaderValue::as_bytes));
        parts.join(&b' ')
    }
}

pub(super) fn is_http(url: &Url) -> bool {
    matches!(url.scheme(), "http" | "https")
}

pub(super) fn is_https(url: &Url) -> bool {
    url.scheme() == "https"
}

/// Returns the host of a URL in the form that the resolver accepts.
pub(super) fn host_name(url: &Url) -> String {
    url.host_str().unwrap_or_default().trim_matches(['[', ']']).to_owned()
}

/// Returns a host name or address in the same form as [`host_name`].
pub(super) fn normalize_host(host: &str) -> String {
    let host = Host::parse(host.trim()).map_or_else(|_| host.trim().to_owned(), |host| host.to_string());
    host.trim_matches(['[', ']']).to_owned()
}

/// Encloses an IPv6 address in brackets, so that a port can follow.
pub(super) fn bracketed(host: &str) -> String {
    if host.contains(':') { format!("[{host}]") } else { host.to_owned() }
}

pub(super) fn proxy_authorization(proxy: &Proxy) -> Option<String> {
    (!proxy.user.is_empty()).then(|| basic(&proxy.user, &proxy.password))
}

/// Returns the passwords and tokens of a transaction, also in the encoding in which they are sent.
pub(super) fn authentication_secrets(transaction: &Transaction) -> Vec<String> {
    let login = |user: &str, password: &str| vec![password.to_owned(), encode_login(user, password)];
    let steps = transaction.steps.iter().filter_map(|step| step.auth.as_ref()).flat_map(|auth| match auth {
        Auth::Password { user, password } => login(user, password),
        Auth::Bearer(token) => vec![token.clone()],
    });
    let proxy = transaction.proxy.iter().filter(|proxy| !proxy.user.is_empty());
    steps.chain(proxy.flat_map(|proxy| login(&proxy.user, &proxy.password))).collect()
}

fn basic(user: &str, password: &str) -> String {
    format!("Basic {}", encode_login(user, password))
}

fn encode_login(user: &str, password: &str) -> String {
    STANDARD.encode(format!("{user}:{password}"))
}

fn set_default(headers: &mut HeaderMap, name: HeaderName, value: &str) -> Result<(), Error> {
    if !headers.contains_key(&name) {
        let value = header_value(&name, value)?;
        headers.insert(name, value);
    }
    Ok(())
}

fn header_value(name: &HeaderName, value: impl AsRef<[u8]>) -> Result<HeaderValue, Error> {
    HeaderValue::from_bytes(value.as_ref()).map_err(|_| {
        Error::local(format!(
            "the {name} header would contain a line break or another control character; check its value and \
             the variables that it uses"
        ))
    })
}

/// Replaces each `${NAME}` of a known variable. Inserted values are not searched for further variables.
fn expand(template: &str, variables: &Variables, encode: impl Fn(&str) -> String) -> Result<String, Error> {
    let mut pieces = template.split("${");
    let mut expanded = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        match piece.split_once('}').and_then(|(name, rest)| Some((variables.get(name)?, rest))) {
            Some((value, rest)) => expanded.extend([&encode(value), rest]),
            None => expanded.extend(["${", piece]),
        }
        if expanded.len() > MAX_EXPANDED_BYTES {
            return Err(Error::local(
                "the variables make the request larger than 1 MiB; extract shorter values",
            ));
        }
    }
    Ok(expanded)
}
