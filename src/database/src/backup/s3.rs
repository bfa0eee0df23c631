//! Backup storage in an S3-compatible bucket. `rusty-s3` signs the requests and `reqwest` sends them.
//!
//! An object becomes visible only when it is complete. Large objects are sent as multipart uploads, whose
//! parts do not appear in listings.

use super::remote::{ANSWER, Access, No, PAUSES, SHORT, SILENCE, later, never, patiently};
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
const SIGNED: Duration = Duration::from_secs(3600);
/// Timeout for uploading one part, sufficient for a link of 0.5 Mbit/s.
const CARRIES: Duration = Duration::from_secs(180);
/// Timeout for the service to assemble the parts of a multipart upload.
const JOINS: Duration = Duration::from_secs(900);
/// Part size in bytes. It is increased if an object would otherwise need more than `MAX_PARTS` parts.
const PIECE: u64 = 8 << 20;
const PIECES: u64 = 10_000;
/// Maximum size in bytes of a response other than backup data.
const READ: usize = 4 << 20;
/// Maximum number of objects in a listing. One daily backup can have 150.
const MOST: usize = 100_000;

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
    pub(super) fn new(address: &str, access: &Access) -> Result<Bucket, Error> {
        let no = |text: String| Error::Other(text);
        let (name, folder) = address.split_once('/').unwrap_or((address, ""));
        if access.key.is_empty() || access.secret.is_empty() {
            return Err(no(format!(
                "no credentials for s3://{address}: specify --s3-access-key and --s3-secret-key-file, \
                 or set them with `elpis settings set` for scheduled backups"
            )));
        }
        let region = if access.region.is_empty() { "us-east-1" } else { &access.region };
        let endpoint = match access.endpoint.as_str() {
            "" => format!("https://s3.{region}.amazonaws.com"),
            endpoint => endpoint.to_owned(),
        };
        let url: Url = endpoint.parse().map_err(|e| no(format!("{endpoint} is not a valid URL: {e}")))?;
        // Only Amazon requires virtual-hosted-style URLs, and its certificate does not cover bucket names
        // with dots.
        let amazon = url.host_str().is_some_and(|host| host.ends_with(".amazonaws.com"));
        let style = if amazon && !name.contains('.') { UrlStyle::VirtualHost } else { UrlStyle::Path };
        let bucket = rusty_s3::Bucket::new(url, style, name.to_owned(), region.to_owned())
            .map_err(|e| no(format!("{endpoint} is not a valid S3 endpoint: {e}")))?;
        let folder = folder.trim_matches('/');
        let prefix = if folder.is_empty() { String::new() } else { format!("{folder}/") };
        let credentials = Credentials::new(access.key.clone(), access.secret.clone());
        Ok(Bucket { bucket, credentials, prefix, outbound: Outbound::new(&access.outbound).map_err(no)? })
    }

    fn key(&self, name: &str) -> String {
        format!("{}{name}", self.prefix)
    }

    /// Returns the URL for use in messages. It contains no credentials.
    pub(super) fn shown(&self) -> String {
        format!("s3://{}/{}", self.bucket.name(), self.prefix.trim_end_matches('/'))
    }

    fn failed(&self, doing: &str, no: &No) -> Error {
        Error::Other(format!("cannot {doing} {}: {}", self.shown(), no.text))
    }

    /// Sends one request without retrying. Any status other than success becomes an error.
    async fn once(
        &self,
        method: &Method,
        url: &Url,
        range: Option<u64>,
        (body, limit): (&Bytes, Duration),
    ) -> Result<Response, No> {
        let host = url.host_str().unwrap_or_default();
        let mut request = self.outbound.http().request(method.clone(), url.clone());
        if let Some(from) = range {
            request = request.header(RANGE, format!("bytes={from}-"));
        }
        // Google Cloud Storage requires the length even of an empty body.
        if [Method::POST, Method::PUT].contains(method) {
            request = request.header(CONTENT_LENGTH, body.len()).body(body.clone());
        }
        let silent = |_| later(format!("{host} did not respond within {} s", limit.as_secs()));
        let answer = timeout(limit, request.send()).await.map_err(silent)?;
        let answer =
            answer.map_err(|error| later(format!("{host}: {}", self.outbound.describe_error(&error))))?;
        if answer.status().is_success() {
            return Ok(answer);
        }
        let status = answer.status();
        let said = text(answer, ANSWER).await.unwrap_or_default();
        Err(self.judged(status, &said))
    }

    /// Converts an error response into an actionable message and decides whether to retry. Does no I/O.
    fn judged(&self, status: StatusCode, said: &str) -> No {
        let code = within(said, "Code").unwrap_or_default();
        let message: String = within(said, "Message").unwrap_or_default().chars().take(200).collect();
        let told = format!("{} {code}: {message}", status.as_u16());
        let told = told.trim_end_matches([':', ' ']);
        match (status, code) {
            (_, "NoSuchBucket") => {
                never(format!("bucket {} does not exist; create it first", self.bucket.name()))
            }
            (
                _,
                "AuthorizationHeaderMalformed" | "PermanentRedirect" | "AuthorizationQueryParametersError",
            ) => never(format!("the S3 service requires a different region or endpoint ({told})")),
            (_, "RequestTimeTooSkewed") => {
                never(format!("this machine's clock differs too much from the S3 service's clock ({told})"))
            }
            // The credentials could be fixed later, but not within the retry period.
            (StatusCode::FORBIDDEN | StatusCode::UNAUTHORIZED, _) => never(format!(
                "the S3 service rejected the credentials, or they lack the required permission ({told})"
            )),
            (StatusCode::INSUFFICIENT_STORAGE, _) => {
                never(format!("the S3 storage is full; free up space ({told})"))
            }
            _ if code.contains("Quota") || code.contains("StorageFull") => {
                never(format!("the S3 storage is full; free up space ({told})"))
            }
            (StatusCode::REQUEST_TIMEOUT | StatusCode::TOO_MANY_REQUESTS, _) => later(told.to_owned()),
            (_, "InternalError" | "ServiceUnavailable" | "SlowDown") => later(told.to_owned()),
            _ if status.is_server_error() => later(told.to_owned()),
            _ => never(told.to_owned()),
        }
    }

    /// Sends a request, retrying transient failures up to `retries` times. `address` returns a freshly signed
    /// URL for each attempt.
    async fn asked(
        &self,
        method: Method,
        address: impl Fn() -> Url,
        (body, limit): (Bytes, Duration),
        pauses: usize,
    ) -> Result<Answer, No> {
        patiently(&self.shown(), pauses, async || {
            let answer = self.once(&method, &address(), None, (&body, limit)).await?;
            let tag = answer.headers().get("etag").and_then(|tag| tag.to_str().ok());
            let tag = tag.unwrap_or_default().to_owned();
            text(answer, limit).await.map(|text| Answer { tag, text })
        })
        .await
    }

    /// Lists the names and sizes of the objects in the backup directory whose names start with `name_prefix`.
    pub(super) async fn list(&self, begin: &str) -> Result<Vec<(String, u64)>, Error> {
        let (mut objects, mut more) = (Vec::new(), None::<String>);
        loop {
            let address = || {
                let mut list = ListObjectsV2::new(&self.bucket, Some(&self.credentials));
                list.with_prefix(self.key(begin));
                if let Some(more) = &more {
                    list.with_continuation_token(more.clone());
                }
                list.sign(SIGNED)
            };
            let answer = self.asked(Method::GET, address, (Bytes::new(), ANSWER), SHORT).await;
            let answer = answer.map_err(|no| self.failed("read", &no))?;
            let list = ListObjectsV2::parse_response(&answer.text)
                .map_err(|e| self.failed("read", &never(format!("invalid object listing: {e}"))))?;
            let named = |key: &str| key.strip_prefix(&self.prefix).map(str::to_owned);
            let found =
                list.contents.iter().filter_map(|one| Some((named(&one.key)?, one.size.unwrap_or(0))));
            objects.extend(found);
            more = list.next_continuation_token;
            if more.is_none() {
                return Ok(objects);
            }
            if objects.len() > MOST {
                return Err(self.failed("read", &never(format!("the listing has more than {MOST} objects"))));
            }
        }
    }

    /// Reads a small object.
    pub(super) async fn get(&self, name: &str) -> Result<String, Error> {
        let key = self.key(name);
        let address = || self.bucket.get_object(Some(&self.credentials), &key).sign(SIGNED);
        let answer = self.asked(Method::GET, address, (Bytes::new(), ANSWER), SHORT).await;
        Ok(answer.map_err(|no| self.failed("read", &no))?.text)
    }

    pub(super) async fn put(&self, name: &str, body: Vec<u8>, pauses: usize) -> Result<(), Error> {
        let key = self.key(name);
        let address = || self.bucket.put_object(Some(&self.credentials), &key).sign(SIGNED);
        let put = self.asked(Method::PUT, address, (body.into(), ANSWER), pauses).await;
        put.map(drop).map_err(|no| self.failed("write to", &no))
    }

    /// Deletes an object. A missing object is not an error.
    pub(super) async fn delete(&self, name: &str) -> Result<(), Error> {
        let key = self.key(name);
        let address = || self.bucket.delete_object(Some(&self.credentials), &key).sign(SIGNED);
        let gone = self.asked(Method::DELETE, address, (Bytes::new(), ANSWER), SHORT).await;
        gone.map(drop).map_err(|no| self.failed("delete from", &no))
    }

    /// Uploads a file atomically. The upload is recorded in the local file `marker` for
    /// [`Bucket::clean_up_upload`].
    pub(super) async fn put_file(&self, name: &str, file: &Path, note: &Path) -> Result<(), Error> {
        let key = self.key(name);
        let failed = |no: No| self.failed("write to", &no);
        let address = || CreateMultipartUpload::new(&self.bucket, Some(&self.credentials), &key).sign(SIGNED);
        let begun = self.asked(Method::POST, address, (Bytes::new(), ANSWER), SHORT).await.map_err(failed)?;
        let begun = CreateMultipartUpload::parse_response(&begun.text)
            .map_err(|e| failed(never(format!("invalid response: {e}"))))?;
        let noted = std::fs::write(note, format!("{name}\n{}", begun.upload_id()));
        let done = match noted {
            Ok(()) => self.pieces((name, &key), begun.upload_id(), file).await,
            Err(error) => Err(never(format!("cannot record the upload on the local disk: {error}"))),
        };
        if done.is_err() {
            self.give_up(&key, begun.upload_id()).await;
        }
        done.map_err(failed)
    }

    async fn pieces(&self, (name, key): (&str, &str), upload: &str, file: &Path) -> Result<(), No> {
        let odd = |e: std::io::Error| never(format!("cannot read {}: {e}", file.display()));
        let mut from = std::fs::File::open(file).map_err(odd)?;
        let size = from.metadata().map_err(odd)?.len();
        let piece = PIECE.max(size.div_ceil(PIECES));
        let mut tags = Vec::new();
        for number in 0..size.div_ceil(piece).max(1) {
            let mut body = Vec::new();
            from.seek(SeekFrom::Start(number * piece)).map_err(odd)?;
            (&mut from).take(piece).read_to_end(&mut body).map_err(odd)?;
            let number = u16::try_from(number + 1).unwrap_or(u16::MAX);
            let address =
                || self.bucket.upload_part(Some(&self.credentials), key, number, upload).sign(SIGNED);
            tags.push(self.asked(Method::PUT, address, (body.into(), CARRIES), PAUSES.len()).await?.tag);
        }
        let complete = || {
            let tags = tags.iter().map(String::as_str);
            self.bucket.complete_multipart_upload(Some(&self.credentials), key, upload, tags)
        };
        let body = Bytes::from(complete().body());
        patiently(&self.shown(), PAUSES.len(), async || {
            let sign = || complete().sign(SIGNED);
            let no = match self.asked(Method::POST, sign, (body.clone(), JOINS), 0).await {
                // S3 can return status 200 and then report an error in the body.
                Ok(done) => match CompleteMultipartUploadResponse::parse(&done.text) {
                    Ok(_) => return Ok(()),
                    Err(_) => self.judged(StatusCode::OK, &done.text),
                },
                Err(no) => no,
            };
            // The upload may have completed even though the response was lost.
            let is_there = self.list(name).await.is_ok_and(|found| found.contains(&(name.to_owned(), size)));
            if is_there { Ok(()) } else { Err(no) }
        })
        .await
    }

    async fn give_up(&self, key: &str, upload: &str) {
        let address =
            || self.bucket.abort_multipart_upload(Some(&self.credentials), key, upload).sign(SIGNED);
        if let Err(no) = self.asked(Method::DELETE, address, (Bytes::new(), ANSWER), 0).await {
            tracing::warn!(store = %self.shown(), why = %no.text, "failed to remove the parts of an incomplete backup upload");
        }
    }

    /// Aborts a multipart upload that was interrupted by a crash or restart. Returns the ID of the affected
    /// backup, or an empty string if there was no such upload.
    pub(super) async fn sweep(&self, note: &Path) -> String {
        let note = std::fs::read_to_string(note).unwrap_or_default();
        let Some((name, upload)) = note.split_once('\n') else { return String::new() };
        self.give_up(&self.key(name), upload).await;
        name.split('/').next().unwrap_or_default().to_owned()
    }

    /// Streams an object to `to`, resuming after connection failures.
    pub(super) async fn read(&self, name: &str, size: u64, to: mpsc::Sender<std::io::Result<Bytes>>) {
        let key = self.key(name);
        let (mut at, mut pauses) = (0, PAUSES.iter());
        while at < size {
            let address = self.bucket.get_object(Some(&self.credentials), &key).sign(SIGNED);
            let begun = at;
            let no = match self.once(&Method::GET, &address, Some(at), (&Bytes::new(), ANSWER)).await {
                Ok(answer) if at > 0 && answer.status() != StatusCode::PARTIAL_CONTENT => never(
                    "cannot resume the download because the S3 service ignored the range request".to_owned(),
                ),
                Ok(mut answer) => loop {
                    match timeout(SILENCE, answer.chunk()).await {
                        Ok(Ok(Some(piece))) => {
                            at += piece.len() as u64;
                            if to.send(Ok(piece)).await.is_err() {
                                return;
                            }
                        }
                        Ok(Err(error)) => break later(describe(&error.without_url())),
                        Ok(Ok(None)) => break later("the download ended prematurely".to_owned()),
                        Err(_) => break later(format!("no data received for {} s", SILENCE.as_secs())),
                    }
                },
                Err(no) => no,
            };
            if at >= size {
                return;
            }
            if at > begun {
                pauses = PAUSES.iter();
            }
            match pauses.next().filter(|_| no.again) {
                Some(pause) => sleep(*pause).await,
                None => {
                    let error = std::io::Error::new(std::io::ErrorKind::NetworkDown, no.text);
                    let _ = to.send(Err(error)).await;
                    return;
                }
            }
        }
    }
}

struct Answer {
    tag: String,
    text: String,
}

async fn text(mut answer: Response, limit: Duration) -> Result<String, No> {
    let read = async {
        let mut body = Vec::new();
        let broke = |error: reqwest::Error| {
            later(format!("the response was interrupted: {}", describe(&error.without_url())))
        };
        while let Some(chunk) = answer.chunk().await.map_err(broke)? {
            body.extend_from_slice(&chunk);
            if body.len() > READ {
                return Err(later(format!("the response is larger than {READ} bytes")));
            }
        }
        Ok(String::from_utf8_lossy(&body).into_owned())
    };
    timeout(limit, read).await.map_err(|_| later("timed out reading the response".to_owned()))?
}

/// Returns the text of the first XML element with the given name.
fn within<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    let (_, rest) = text.split_once(&format!("<{name}>"))?;
    rest.split_once("</").map(|(value, _)| value)
}

#[cfg(test)]
mod tests {
    use super::super::destination::Place;
    use super::super::free_port::free_address;
    use super::super::minio::{BUCKET, Minio, PASSWORD, USER};
    use super::*;

    async fn whole(bucket: &Bucket, name: &str, size: u64) -> std::io::Result<Vec<u8>> {
        let ((to, mut from), mut held) = (mpsc::channel(4), Vec::new());
        let reads = async {
            while let Some(piece) = from.recv().await {
                let piece: Bytes = piece?;
                held.extend_from_slice(&piece);
            }
            Ok(())
        };
        tokio::join!(bucket.read(name, size, to), reads).1.map(|()| held)
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_file_arrives_whole_or_not_at_all_and_a_store_may_be_away_for_a_moment() {
        let folder = tempfile::tempdir().unwrap();
        let Some(mut store) = Minio::start(free_address(), &folder.path().join("store")) else { return };
        let url = store.url();
        let access = |secret: &str| Access {
            endpoint: url.clone(),
            key: USER.to_owned(),
            secret: secret.to_owned(),
            ..Access::default()
        };
        let bucket = Bucket::new(&format!("{BUCKET}/a"), &access(PASSWORD)).unwrap();
        // Three parts, the last of which is small.
        let data: Vec<u8> = (0..2 * PIECE + 77).map(|at| (at % 251) as u8).collect();
        let [file, note] = ["data.age", "note"].map(|name| folder.path().join(name));
        std::fs::write(&file, &data).unwrap();
        for (address, secret, why) in [
            (BUCKET, "wrong", "rejected the credentials"),
            ("nowhere", PASSWORD, "bucket nowhere does not exist"),
        ] {
            let error =
                Bucket::new(address, &access(secret)).unwrap().put_file("x", &file, &note).await.unwrap_err();
            assert!(error.to_string().contains(why), "{error}");
        }

        store.stop();
        let (put, ()) = tokio::join!(bucket.put_file("x/data.age", &file, &note), async {
            sleep(Duration::from_millis(300)).await;
            store.again();
        });
        put.unwrap();
        assert_eq!(bucket.list("").await.unwrap(), [("x/data.age".to_owned(), data.len() as u64)]);
        assert!(whole(&bucket, "x/data.age", data.len() as u64).await.unwrap() == data);

        // A killed upload leaves parts that listings do not show. The next run removes them.
        let key = bucket.key("y/data.age");
        let address =
            || CreateMultipartUpload::new(&bucket.bucket, Some(&bucket.credentials), &key).sign(SIGNED);
        let begun = bucket.asked(Method::POST, address, (Bytes::new(), ANSWER), 0).await.ok().unwrap().text;
        let begun = CreateMultipartUpload::parse_response(&begun).unwrap();
        std::fs::write(&note, format!("y/data.age\n{}", begun.upload_id())).unwrap();
        assert_eq!(bucket.list("").await.unwrap().len(), 1);
        let parts =
            || bucket.bucket.list_parts(Some(&bucket.credentials), &key, begun.upload_id()).sign(SIGNED);
        assert!(bucket.asked(Method::GET, parts, (Bytes::new(), ANSWER), 0).await.is_ok());
        assert_eq!(bucket.sweep(&note).await, "y");
        assert!(bucket.asked(Method::GET, parts, (Bytes::new(), ANSWER), 0).await.is_err());

        // Data without a manifest is not listed as a backup. Removing a backup leaves no objects behind.
        let place = Place::of(Path::new("s3://site/a"), &access(PASSWORD)).unwrap();
        bucket.put_file("20261223-234501/data.age", &file, &note).await.unwrap();
        let (backups, odd) = super::super::list(&place).await.unwrap();
        assert!(backups.is_empty() && odd.len() == 1 && odd[0].contains("manifest.json"), "{odd:?}");
        // Both small and large segments can be moved to the previous backup.
        let ids = ("20261223-234501", "20261222-234501");
        for (name, bytes) in [("log_small", 77), ("log_large", data.len())] {
            std::fs::write(&file, &data[..bytes]).unwrap();
            place.add(ids.0, name, &file, &note).await.unwrap();
            std::fs::create_dir_all(folder.path().join("n1/database")).unwrap();
            place.hand_over(name, bytes as u64, ids, &folder.path().join("n1")).await.unwrap();
            let moved = format!("{}/{name}", ids.1);
            assert!(whole(&bucket, &moved, bytes as u64).await.unwrap() == data[..bytes], "{name}");
        }
        place.remove(ids.0).await.unwrap();
        place.remove(ids.1).await.unwrap();
        assert_eq!(bucket.list("2").await.unwrap(), []);

        store.stop();
        let error = bucket.list("").await.unwrap_err().to_string();
        assert!(error.starts_with("cannot read s3://site/a: 127.0.0.1"), "{error}");
    }

    #[tokio::test]
    async fn requests_go_through_the_proxy() {
        use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
        let proxy = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut access = Access { key: "k".into(), secret: "s".into(), ..Access::default() };
        (access.endpoint, access.outbound.proxy) =
            ("http://127.0.0.1:1".into(), format!("http://{}", proxy.local_addr().unwrap()));
        let serve = async {
            let (mut stream, mut head) = (BufReader::new(proxy.accept().await.unwrap().0), String::new());
            while stream.read_line(&mut head).await.unwrap() > 2 {}
            stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n").await.unwrap();
            head
        };
        let bucket = Bucket::new("site/a", &access).unwrap();
        let (put, head) = tokio::join!(bucket.put("x", Vec::new(), 0), timeout(ANSWER, serve));
        put.unwrap();
        let head = head.unwrap();
        assert!(
            head.starts_with("PUT http://127.0.0.1:1/site/a/x?") && head.contains("content-length: 0"),
            "{head}"
        );
    }

    #[test]
    fn a_refusal_says_what_to_do_and_whether_to_try_again() {
        let key = Access { key: "k".into(), secret: "s3cret".into(), ..Access::default() };
        let bucket = Bucket::new("site/a/b/", &key).unwrap();
        assert_eq!((bucket.shown().as_str(), bucket.key("x").as_str()), ("s3://site/a/b", "a/b/x"));
        assert_eq!(bucket.bucket.base_url().as_str(), "https://site.s3.us-east-1.amazonaws.com/");
        for (status, code, again, said) in [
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
            let no = bucket.judged(StatusCode::from_u16(status).unwrap(), &text);
            assert!(no.again == again && no.text.contains(said), "{status} {code}: {}", no.text);
        }
        assert!(Bucket::new("site", &Access::default()).unwrap_err().to_string().contains("--s3-access-key"));
        assert!(!format!("{key:?} {bucket:?}").contains("s3cret"));
    }
}
