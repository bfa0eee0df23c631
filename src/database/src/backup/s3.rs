//! Backup storage in an S3-compatible bucket. `rusty-s3` signs the requests and `reqwest` sends them.
//!
//! An object becomes visible only when it is complete. Large objects are sent as multipart uploads, whose
//! parts do not appear in listings.

use super::remote::{
    IDLE_TIMEOUT, INTERACTIVE_RETRIES, REQUEST_TIMEOUT, RETRY_DELAYS, RemoteConfig, RemoteError, permanent,
    transient, with_retries,
};
use crate::Error;
use bytes::Bytes;
use elpis_tls::outbound::{Outbound, describe};
use reqwest::header::{CONTENT_LENGTH, RANGE};
use reqwest::{Method, Response, StatusCode};
use rusty_s3::actions::{CompleteMultipartUploadResponse, CreateMultipartUpload, ListObjectsV2};
use rusty_s3::{Credentials, S3Action, UrlStyle};
use std::io::{Read, Seek, SeekFrom};
use std::path::Path;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use url::Url;

/// Validity of a request signature. Must exceed the duration of any request.
const SIGNATURE_VALIDITY: Duration = Duration::from_secs(3600);
/// Timeout for uploading one part, sufficient for a link of 0.5 Mbit/s.
const PART_UPLOAD_TIMEOUT: Duration = Duration::from_secs(180);
/// Timeout for the service to assemble the parts of a multipart upload.
const COMPLETE_UPLOAD_TIMEOUT: Duration = Duration::from_secs(900);
/// Part size in bytes. It is increased if an object would otherwise need more than `MAX_PARTS` parts.
const PART_SIZE: u64 = 8 << 20;
const MAX_PARTS: u64 = 10_000;
/// Maximum size in bytes of a response other than backup data.
const MAX_RESPONSE_BYTES: usize = 4 << 20;
/// Maximum number of objects in a listing. One daily backup can have 150.
const MAX_LISTED_OBJECTS: usize = 100_000;

/// An S3 bucket and the backup directory in it.
#[derive(Debug)]
pub struct Bucket {
    bucket: rusty_s3::Bucket,
    credentials: Credentials,
    /// Key prefix, which is either empty or ends with a slash.
    prefix: String,
    outbound: Outbound,
}

impl Bucket {
    /// Creates a client for `address`, which has the form `BUCKET/FOLDER`.
    pub(super) fn new(address: &str, access: &RemoteConfig) -> Result<Bucket, Error> {
        let invalid = |text: String| Error::Other(text);
        let (name, folder) = address.split_once('/').unwrap_or((address, ""));
        if access.access_key.is_empty() || access.secret_key.is_empty() {
            return Err(invalid(format!(
                "no credentials for s3://{address}: specify --s3-access-key and --s3-secret-key-file, \
                 or set them with `elpis settings set` for scheduled backups"
            )));
        }
        let region = if access.region.is_empty() { "us-east-1" } else { &access.region };
        let endpoint = match access.endpoint.as_str() {
            "" => format!("https://s3.{region}.amazonaws.com"),
            endpoint => endpoint.to_owned(),
        };
        let url: Url =
            endpoint.parse().map_err(|e| invalid(format!("{endpoint} is not a valid URL: {e}")))?;
        // Only Amazon requires virtual-hosted-style URLs, and its certificate does not cover bucket names
        // with dots.
        let amazon = url.host_str().is_some_and(|host| host.ends_with(".amazonaws.com"));
        let style = if amazon && !name.contains('.') { UrlStyle::VirtualHost } else { UrlStyle::Path };
        let bucket = rusty_s3::Bucket::new(url, style, name.to_owned(), region.to_owned())
            .map_err(|e| invalid(format!("{endpoint} is not a valid S3 endpoint: {e}")))?;
        let folder = folder.trim_matches('/');
        let prefix = if folder.is_empty() { String::new() } else { format!("{folder}/") };
        let credentials = Credentials::new(access.access_key.clone(), access.secret_key.clone());
        Ok(Bucket {
            bucket,
            credentials,
            prefix,
            outbound: Outbound::new(&access.outbound).map_err(invalid)?,
        })
    }

    fn key(&self, name: &str) -> String {
        format!("{}{name}", self.prefix)
    }

    /// Returns the URL for use in messages. It contains no credentials.
    pub(super) fn display_name(&self) -> String {
        format!("s3://{}/{}", self.bucket.name(), self.prefix.trim_end_matches('/'))
    }

    fn request_error(&self, operation: &str, failure: &RemoteError) -> Error {
        Error::Other(format!("cannot {operation} {}: {}", self.display_name(), failure.message))
    }

    /// Sends one request without retrying. Any status other than success becomes an error.
    async fn send_once(
        &self,
        method: &Method,
        url: &Url,
        range: Option<u64>,
        (body, limit): (&Bytes, Duration),
    ) -> Result<Response, RemoteError> {
        let host = url.host_str().unwrap_or_default();
        let mut request = self.outbound.http().request(method.clone(), url.clone());
        if let Some(from) = range {
            request = request.header(RANGE, format!("bytes={from}-"));
        }
        // Google Cloud Storage requires the length even of an empty body.
        if [Method::POST, Method::PUT].contains(method) {
            request = request.header(CONTENT_LENGTH, body.len()).body(body.clone());
        }
        let timed_out = |_| transient(format!("{host} did not respond within {} s", limit.as_secs()));
        let response = timeout(limit, request.send()).await.map_err(timed_out)?;
        let response = response
            .map_err(|error| transient(format!("{host}: {}", self.outbound.describe_error(&error))))?;
        if response.status().is_success() {
            return Ok(response);
        }
        let status = response.status();
        let response_body = text(response, REQUEST_TIMEOUT).await.unwrap_or_default();
        Err(self.classify_error(status, &response_body))
    }

    /// Converts an error response into an actionable message and decides whether to retry. Does no I/O.
    fn classify_error(&self, status: StatusCode, body: &str) -> RemoteError {
        let code = xml_element_text(body, "Code").unwrap_or_default();
        let message: String =
            xml_element_text(body, "Message").unwrap_or_default().chars().take(200).collect();
        let detail = format!("{} {code}: {message}", status.as_u16());
        let detail = detail.trim_end_matches([':', ' ']);
        match (status, code) {
            (_, "NoSuchBucket") => {
                permanent(format!("bucket {} does not exist; create it first", self.bucket.name()))
            }
            (
                _,
                "AuthorizationHeaderMalformed" | "PermanentRedirect" | "AuthorizationQueryParametersError",
            ) => permanent(format!("the S3 service requires a different region or endpoint ({detail})")),
            (_, "RequestTimeTooSkewed") => permanent(format!(
                "this machine's clock differs too much from the S3 service's clock ({detail})"
            )),
            // The credentials could be fixed later, but not within the retry period.
            (StatusCode::FORBIDDEN | StatusCode::UNAUTHORIZED, _) => permanent(format!(
                "the S3 service rejected the credentials, or they lack the required permission ({detail})"
            )),
            (StatusCode::INSUFFICIENT_STORAGE, _) => {
                permanent(format!("the S3 storage is full; free up space ({detail})"))
            }
            _ if code.contains("Quota") || code.contains("StorageFull") => {
                permanent(format!("the S3 storage is full; free up space ({detail})"))
            }
            (StatusCode::REQUEST_TIMEOUT | StatusCode::TOO_MANY_REQUESTS, _) => transient(detail.to_owned()),
            (_, "InternalError" | "ServiceUnavailable" | "SlowDown") => transient(detail.to_owned()),
            _ if status.is_server_error() => transient(detail.to_owned()),
            _ => permanent(detail.to_owned()),
        }
    }

    /// Sends a request, retrying transient failures up to `retries` times. `address` returns a freshly signed
    /// URL for each attempt.
    async fn send_with_retries(
        &self,
        method: Method,
        address: impl Fn() -> Url,
        (body, limit): (Bytes, Duration),
        retries: usize,
    ) -> Result<TextResponse, RemoteError> {
        with_retries(&self.display_name(), retries, async || {
            let response = self.send_once(&method, &address(), None, (&body, limit)).await?;
            let etag = response.headers().get("etag").and_then(|etag| etag.to_str().ok());
            let etag = etag.unwrap_or_default().to_owned();
            text(response, limit).await.map(|text| TextResponse { etag, text })
        })
        .await
    }

    /// Lists the names and sizes of the objects in the backup directory whose names start with `name_prefix`.
    pub(super) async fn list(&self, name_prefix: &str) -> Result<Vec<(String, u64)>, Error> {
        let (mut objects, mut continuation_token) = (Vec::new(), None::<String>);
        loop {
            let address = || {
                let mut list = ListObjectsV2::new(&self.bucket, Some(&self.credentials));
                list.with_prefix(self.key(name_prefix));
                if let Some(continuation_token) = &continuation_token {
                    list.with_continuation_token(continuation_token.clone());
                }
                list.sign(SIGNATURE_VALIDITY)
            };
            let response = self
                .send_with_retries(Method::GET, address, (Bytes::new(), REQUEST_TIMEOUT), INTERACTIVE_RETRIES)
                .await;
            let response = response.map_err(|failure| self.request_error("read", &failure))?;
            let list = ListObjectsV2::parse_response(&response.text).map_err(|e| {
                self.request_error("read", &permanent(format!("invalid object listing: {e}")))
            })?;
            let relative_name = |key: &str| key.strip_prefix(&self.prefix).map(str::to_owned);
            let found = list
                .contents
                .iter()
                .filter_map(|one| Some((relative_name(&one.key)?, one.size.unwrap_or(0))));
            objects.extend(found);
            continuation_token = list.next_continuation_token;
            if continuation_token.is_none() {
                return Ok(objects);
            }
            if objects.len() > MAX_LISTED_OBJECTS {
                return Err(self.request_error(
                    "read",
                    &permanent(format!("the listing has more than {MAX_LISTED_OBJECTS} objects")),
                ));
            }
        }
    }

    /// Reads a small object.
    pub(super) async fn get(&self, name: &str) -> Result<String, Error> {
        let key = self.key(name);
        let address = || self.bucket.get_object(Some(&self.credentials), &key).sign(SIGNATURE_VALIDITY);
        let response = self
            .send_with_retries(Method::GET, address, (Bytes::new(), REQUEST_TIMEOUT), INTERACTIVE_RETRIES)
            .await;
        Ok(response.map_err(|failure| self.request_error("read", &failure))?.text)
    }

    pub(super) async fn put(&self, name: &str, body: Vec<u8>, retries: usize) -> Result<(), Error> {
        let key = self.key(name);
        let address = || self.bucket.put_object(Some(&self.credentials), &key).sign(SIGNATURE_VALIDITY);
        let put = self.send_with_retries(Method::PUT, address, (body.into(), REQUEST_TIMEOUT), retries).await;
        put.map(drop).map_err(|failure| self.request_error("write to", &failure))
    }

    /// Deletes an object. A missing object is not an error.
    pub(super) async fn delete(&self, name: &str) -> Result<(), Error> {
        let key = self.key(name);
        let address = || self.bucket.delete_object(Some(&self.credentials), &key).sign(SIGNATURE_VALIDITY);
        let result = self
            .send_with_retries(Method::DELETE, address, (Bytes::new(), REQUEST_TIMEOUT), INTERACTIVE_RETRIES)
            .await;
        result.map(drop).map_err(|failure| self.request_error("delete from", &failure))
    }

    /// Uploads a file atomically. The upload is recorded in the local file `marker` for
    /// [`Bucket::clean_up_upload`].
    pub(super) async fn upload(&self, name: &str, file: &Path, marker: &Path) -> Result<(), Error> {
        let key = self.key(name);
        let failed = |failure: RemoteError| self.request_error("write to", &failure);
        let address = || {
            CreateMultipartUpload::new(&self.bucket, Some(&self.credentials), &key).sign(SIGNATURE_VALIDITY)
        };
        let created = self
            .send_with_retries(Method::POST, address, (Bytes::new(), REQUEST_TIMEOUT), INTERACTIVE_RETRIES)
            .await
            .map_err(failed)?;
        let created = CreateMultipartUpload::parse_response(&created.text)
            .map_err(|e| failed(permanent(format!("invalid response: {e}"))))?;
        let recorded = std::fs::write(marker, format!("{name}\n{}", created.upload_id()));
        let done = match recorded {
            Ok(()) => self.upload_parts((name, &key), created.upload_id(), file).await,
            Err(error) => Err(permanent(format!("cannot record the upload on the local disk: {error}"))),
        };
        if done.is_err() {
            self.abort_upload(&key, created.upload_id()).await;
        }
        done.map_err(failed)
    }

    async fn upload_parts(
        &self,
        (name, key): (&str, &str),
        upload_id: &str,
        file: &Path,
    ) -> Result<(), RemoteError> {
        let read_error = |e: std::io::Error| permanent(format!("cannot read {}: {e}", file.display()));
        let mut from = std::fs::File::open(file).map_err(read_error)?;
        let size = from.metadata().map_err(read_error)?.len();
        let part_size = PART_SIZE.max(size.div_ceil(MAX_PARTS));
        let mut etags = Vec::new();
        for number in 0..size.div_ceil(part_size).max(1) {
            let mut body = Vec::new();
            from.seek(SeekFrom::Start(number * part_size)).map_err(read_error)?;
            (&mut from).take(part_size).read_to_end(&mut body).map_err(read_error)?;
            let number = u16::try_from(number + 1).unwrap_or(u16::MAX);
            let address = || {
                self.bucket
                    .upload_part(Some(&self.credentials), key, number, upload_id)
                    .sign(SIGNATURE_VALIDITY)
            };
            etags.push(
                self.send_with_retries(
                    Method::PUT,
                    address,
                    (body.into(), PART_UPLOAD_TIMEOUT),
                    RETRY_DELAYS.len(),
                )
                .await?
                .etag,
            );
        }
        let complete = || {
            let etags = etags.iter().map(String::as_str);
            self.bucket.complete_multipart_upload(Some(&self.credentials), key, upload_id, etags)
        };
        let body = Bytes::from(complete().body());
        with_retries(&self.display_name(), RETRY_DELAYS.len(), async || {
            let sign = || complete().sign(SIGNATURE_VALIDITY);
            let failure = match self
                .send_with_retries(Method::POST, sign, (body.clone(), COMPLETE_UPLOAD_TIMEOUT), 0)
                .await
            {
                // S3 can return status 200 and then report an error in the body.
                Ok(done) => match CompleteMultipartUploadResponse::parse(&done.text) {
                    Ok(_) => return Ok(()),
                    Err(_) => self.classify_error(StatusCode::OK, &done.text),
                },
                Err(failure) => failure,
            };
            // The upload may have completed even though the response was lost.
            let exists = self.list(name).await.is_ok_and(|found| found.contains(&(name.to_owned(), size)));
            if exists { Ok(()) } else { Err(failure) }
        })
        .await
    }

    async fn abort_upload(&self, key: &str, upload_id: &str) {
        let address = || {
            self.bucket
                .abort_multipart_upload(Some(&self.credentials), key, upload_id)
                .sign(SIGNATURE_VALIDITY)
        };
        if let Err(failure) =
            self.send_with_retries(Method::DELETE, address, (Bytes::new(), REQUEST_TIMEOUT), 0).await
        {
            tracing::warn!(store = %self.display_name(), why = %failure.message, "failed to remove the parts of an incomplete backup upload");
        }
    }

    /// Aborts a multipart upload that was interrupted by a crash or restart. Returns the ID of the affected
    /// backup, or an empty string if there was no such upload.
    pub(super) async fn clean_up_upload(&self, marker: &Path) -> String {
        let marker = std::fs::read_to_string(marker).unwrap_or_default();
        let Some((name, upload_id)) = marker.split_once('\n') else { return String::new() };
        self.abort_upload(&self.key(name), upload_id).await;
        name.split('/').next().unwrap_or_default().to_owned()
    }

    /// Streams an object to `to`, resuming after connection failures.
    pub(super) async fn download(&self, name: &str, size: u64, to: mpsc::Sender<std::io::Result<Bytes>>) {
        let key = self.key(name);
        let (mut offset, mut delays) = (0, RETRY_DELAYS.iter());
        while offset < size {
            let address = self.bucket.get_object(Some(&self.credentials), &key).sign(SIGNATURE_VALIDITY);
            let start_offset = offset;
            let failure = match self
                .send_once(&Method::GET, &address, Some(offset), (&Bytes::new(), REQUEST_TIMEOUT))
                .await
            {
                Ok(response) if offset > 0 && response.status() != StatusCode::PARTIAL_CONTENT => permanent(
                    "cannot resume the download because the S3 service ignored the range request".to_owned(),
                ),
                Ok(mut response) => loop {
                    match timeout(IDLE_TIMEOUT, response.chunk()).await {
                        Ok(Ok(Some(chunk))) => {
                            offset += chunk.len() as u64;
                            if to.send(Ok(chunk)).await.is_err() {
                                return;
                            }
                        }
                        Ok(Err(error)) => break transient(describe(&error.without_url())),
                        Ok(Ok(None)) => break transient("the download ended prematurely".to_owned()),
                        Err(_) => {
                            break transient(format!("no data received for {} s", IDLE_TIMEOUT.as_secs()));
                        }
                    }
                },
                Err(failure) => failure,
            };
            if offset >= size {
                return;
            }
            if offset > start_offset {
                delays = RETRY_DELAYS.iter();
            }
            match delays.next().filter(|_| failure.retryable) {
                Some(delay) => sleep(*delay).await,
                None => {
                    let error = std::io::Error::new(std::io::ErrorKind::NetworkDown, failure.message);
                    let _ = to.send(Err(error)).await;
                    return;
                }
            }
        }
    }
}

struct TextResponse {
    etag: String,
    text: String,
}

async fn text(mut response: Response, limit: Duration) -> Result<String, RemoteError> {
    let read = async {
        let mut body = Vec::new();
        let interrupted = |error: reqwest::Error| {
            transient(format!("the response was interrupted: {}", describe(&error.without_url())))
        };
        while let Some(chunk) = response.chunk().await.map_err(interrupted)? {
            body.extend_from_slice(&chunk);
            if body.len() > MAX_RESPONSE_BYTES {
                return Err(transient(format!("the response is larger than {MAX_RESPONSE_BYTES} bytes")));
            }
        }
        Ok(String::from_utf8_lossy(&body).into_owned())
    };
    timeout(limit, read).await.map_err(|_| transient("timed out reading the response".to_owned()))?
}

/// Returns the text of the first XML element with the given name.
fn xml_element_text<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    let (_, rest) = text.split_once(&format!("<{name}>"))?;
    rest.split_once("</").map(|(value, _)| value)
}

#[cfg(test)]
mod tests {
    use super::super::destination::Destination;
    use super::super::free_port::free_address;
    use super::super::minio::{BUCKET, Minio, PASSWORD, USER};
    use super::*;

    async fn download_all(bucket: &Bucket, name: &str, size: u64) -> std::io::Result<Vec<u8>> {
        let ((to, mut from), mut bytes_read) = (mpsc::channel(4), Vec::new());
        let reads = async {
            while let Some(chunk) = from.recv().await {
                let chunk: Bytes = chunk?;
                bytes_read.extend_from_slice(&chunk);
            }
            Ok(())
        };
        tokio::join!(bucket.download(name, size, to), reads).1.map(|()| bytes_read)
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn upload_is_atomic_and_survives_brief_outage() {
        let folder = tempfile::tempdir().unwrap();
        let Some(mut store) = Minio::start(free_address(), &folder.path().join("store")) else { return };
        let url = store.url();
        let access = |secret: &str| RemoteConfig {
            endpoint: url.clone(),
            access_key: USER.to_owned(),
            secret_key: secret.to_owned(),
            ..RemoteConfig::default()
        };
        let bucket = Bucket::new(&format!("{BUCKET}/a"), &access(PASSWORD)).unwrap();
        // Three parts, the last of which is small.
        let data: Vec<u8> = (0..2 * PART_SIZE + 77).map(|at| (at % 251) as u8).collect();
        let [file, marker] = ["data.age", "note"].map(|name| folder.path().join(name));
        std::fs::write(&file, &data).unwrap();
        for (address, secret, why) in [
            (BUCKET, "wrong", "rejected the credentials"),
            ("nowhere", PASSWORD, "bucket nowhere does not exist"),
        ] {
            let error =
                Bucket::new(address, &access(secret)).unwrap().upload("x", &file, &marker).await.unwrap_err();
            assert!(error.to_string().contains(why), "{error}");
        }

        store.stop();
        let (put, ()) = tokio::join!(bucket.upload("x/data.age", &file, &marker), async {
            sleep(Duration::from_millis(300)).await;
            store.restart();
        });
        put.unwrap();
        assert_eq!(bucket.list("").await.unwrap(), [("x/data.age".to_owned(), data.len() as u64)]);
        assert!(download_all(&bucket, "x/data.age", data.len() as u64).await.unwrap() == data);

        // A killed upload leaves parts that listings do not show. The next run removes them.
        let key = bucket.key("y/data.age");
        let address = || {
            CreateMultipartUpload::new(&bucket.bucket, Some(&bucket.credentials), &key)
                .sign(SIGNATURE_VALIDITY)
        };
        let begun = bucket
            .send_with_retries(Method::POST, address, (Bytes::new(), REQUEST_TIMEOUT), 0)
            .await
            .ok()
            .unwrap()
            .text;
        let begun = CreateMultipartUpload::parse_response(&begun).unwrap();
        std::fs::write(&marker, format!("y/data.age\n{}", begun.upload_id())).unwrap();
        assert_eq!(bucket.list("").await.unwrap().len(), 1);
        let parts = || {
            bucket
                .bucket
                .list_parts(Some(&bucket.credentials), &key, begun.upload_id())
                .sign(SIGNATURE_VALIDITY)
        };
        assert!(
            bucket.send_with_retries(Method::GET, parts, (Bytes::new(), REQUEST_TIMEOUT), 0).await.is_ok()
        );
        assert_eq!(bucket.clean_up_upload(&marker).await, "y");
        assert!(
            bucket.send_with_retries(Method::GET, parts, (Bytes::new(), REQUEST_TIMEOUT), 0).await.is_err()
        );

        // Data without a manifest is not listed as a backup. Removing a backup leaves no objects behind.
        let destination = Destination::parse(Path::new("s3://site/a"), &access(PASSWORD)).unwrap();
        bucket.upload("20261223-234501/data.age", &file, &marker).await.unwrap();
        let (backups, damaged) = super::super::list(&destination).await.unwrap();
        assert!(
            backups.is_empty() && damaged.len() == 1 && damaged[0].contains("manifest.json"),
            "{damaged:?}"
        );
        // Both small and large segments can be moved to the previous backup.
        let ids = ("20261223-234501", "20261222-234501");
        for (name, bytes) in [("log_small", 77), ("log_large", data.len())] {
            std::fs::write(&file, &data[..bytes]).unwrap();
            destination.add_file(ids.0, name, &file, &marker).await.unwrap();
            std::fs::create_dir_all(folder.path().join("n1/database")).unwrap();
            destination.move_file(name, bytes as u64, ids, &folder.path().join("n1")).await.unwrap();
            let moved = format!("{}/{name}", ids.1);
            assert!(download_all(&bucket, &moved, bytes as u64).await.unwrap() == data[..bytes], "{name}");
        }
        destination.remove(ids.0).await.unwrap();
        destination.remove(ids.1).await.unwrap();
        assert_eq!(bucket.list("2").await.unwrap(), []);

        store.stop();
        let error = bucket.list("").await.unwrap_err().to_string();
        assert!(error.starts_with("cannot read s3://site/a: 127.0.0.1"), "{error}");
    }

    #[tokio::test]
    async fn requests_go_through_the_proxy() {
        use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
        let proxy = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut access =
            RemoteConfig { access_key: "k".into(), secret_key: "s".into(), ..RemoteConfig::default() };
        (access.endpoint, access.outbound.proxy) =
            ("http://127.0.0.1:1".into(), format!("http://{}", proxy.local_addr().unwrap()));
        let serve = async {
            let (mut stream, mut head) = (BufReader::new(proxy.accept().await.unwrap().0), String::new());
            while stream.read_line(&mut head).await.unwrap() > 2 {}
            stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n").await.unwrap();
            head
        };
        let bucket = Bucket::new("site/a", &access).unwrap();
        let (put, head) = tokio::join!(bucket.put("x", Vec::new(), 0), timeout(REQUEST_TIMEOUT, serve));
        put.unwrap();
        let head = head.unwrap();
        assert!(
            head.starts_with("PUT http://127.0.0.1:1/site/a/x?") && head.contains("content-length: 0"),
            "{head}"
        );
    }

    #[test]
    fn classifies_error_responses() {
        let key =
            RemoteConfig { access_key: "k".into(), secret_key: "s3cret".into(), ..RemoteConfig::default() };
        let bucket = Bucket::new("site/a/b/", &key).unwrap();
        assert_eq!((bucket.display_name().as_str(), bucket.key("x").as_str()), ("s3://site/a/b", "a/b/x"));
        assert_eq!(bucket.bucket.base_url().as_str(), "https://site.s3.us-east-1.amazonaws.com/");
        for (status, code, retryable, expected) in [
            (403, "SignatureDoesNotMatch", false, "rejected the credentials"),
            (404, "NoSuchBucket", false, "bucket site does not exist"),
            (301, "PermanentRedirect", false, "different region"),
            (507, "XMinioStorageFull", false, "free up space"),
            (400, "QuotaExceeded", false, "free up space"),
            (503, "SlowDown", true, "503 SlowDown: why"),
            (500, "", true, "500"),
            (400, "", false, "400"),
        ] {
            let text = format!("<Error><Code>{code}</Code><Message>why</Message></Error>");
            let failure = bucket.classify_error(StatusCode::from_u16(status).unwrap(), &text);
            assert!(
                failure.retryable == retryable && failure.message.contains(expected),
                "{status} {code}: {}",
                failure.message
            );
        }
        assert!(
            Bucket::new("site", &RemoteConfig::default())
                .unwrap_err()
                .to_string()
                .contains("--s3-access-key")
        );
        assert!(!format!("{key:?} {bucket:?}").contains("s3cret"));
    }
}
