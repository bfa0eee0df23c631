use super::super::destination::Destination;
use super::super::minio::{BUCKET, Minio, PASSWORD, USER};
use super::*;
use elpis_test_devices::free_address;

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
    let store_address = free_address();
    let mut store = Minio::start(store_address, &folder.path().join("store"));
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

    // The server returns only after the first attempt has failed.
    store.stop();
    let outage = tokio::net::TcpListener::bind(store_address).await.unwrap();
    let (put, ()) = tokio::join!(bucket.upload("x/data.age", &file, &marker), async {
        drop(timeout(REQUEST_TIMEOUT, outage.accept()).await.unwrap().unwrap());
        drop(outage);
        store.restart();
    });
    put.unwrap();
    assert_eq!(bucket.list("").await.unwrap(), [("x/data.age".to_owned(), data.len() as u64)]);
    assert!(download_all(&bucket, "x/data.age", data.len() as u64).await.unwrap() == data);

    // A killed upload leaves parts that listings do not show. The next run removes them.
    let key = bucket.key("y/data.age");
    let address = || {
        CreateMultipartUpload::new(bucket.bucket(), Some(&bucket.credentials), &key).sign(SIGNATURE_VALIDITY)
    };
    let begun = bucket.send_with_retries(Method::POST, address, &Payload::EMPTY, 0).await.ok().unwrap().text;
    let begun = CreateMultipartUpload::parse_response(&begun).unwrap();
    std::fs::write(&marker, format!("y/data.age\n{}", begun.upload_id())).unwrap();
    assert_eq!(bucket.list("").await.unwrap().len(), 1);
    let parts = || {
        bucket
            .bucket()
            .list_parts(Some(&bucket.credentials), &key, begun.upload_id())
            .sign(SIGNATURE_VALIDITY)
    };
    assert!(bucket.send_with_retries(Method::GET, parts, &Payload::EMPTY, 0).await.is_ok());
    assert_eq!(bucket.clean_up_upload(&marker).await, "y");
    assert!(bucket.send_with_retries(Method::GET, parts, &Payload::EMPTY, 0).await.is_err());

    // Data without a manifest is not listed as a backup. Removing a backup leaves no objects behind.
    let destination = Destination::parse(Path::new("s3://site/a"), &access(PASSWORD)).unwrap();
    bucket.upload("20261223-234501/data.age", &file, &marker).await.unwrap();
    let (backups, damaged) = super::super::list(&destination).await.unwrap();
    assert!(backups.is_empty() && damaged.len() == 1 && damaged[0].contains("manifest.json"), "{damaged:?}");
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

    check_object_lock(&Bucket::new("locked", &access(PASSWORD)).unwrap(), &file, &marker).await;

    store.stop();
    let error = bucket.list("").await.unwrap_err().to_string();
    assert!(error.starts_with("cannot read s3://site/a: 127.0.0.1"), "{error}");
}

/// Runs `work` against an HTTP proxy that plays the S3 service with one response per request, and returns the
/// requests' heads.
async fn with_service(
    addressing: &str,
    responses: &[(u16, &str)],
    work: impl AsyncFnOnce(Bucket),
) -> Vec<String> {
    use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
    let proxy = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut access =
        RemoteConfig { access_key: "k".into(), secret_key: "s".into(), ..RemoteConfig::default() };
    (access.endpoint, access.addressing) = ("http://s3.invalid".into(), addressing.into());
    access.outbound.proxy = format!("http://{}", proxy.local_addr().unwrap());
    let serve = async {
        let mut heads = Vec::new();
        for (status, body) in responses {
            let (mut stream, mut head) = (BufReader::new(proxy.accept().await.unwrap().0), String::new());
            while stream.read_line(&mut head).await.unwrap() > 2 {}
            let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
            stream.read_exact(&mut vec![0; length.map_or(0, |text| text.parse().unwrap())]).await.unwrap();
            let length = body.len();
            let response = format!(
                "HTTP/1.1 {status} X\r\nconnection: close\r\netag: e\r\ncontent-length: {length}\r\n\r\n{body}"
            );
            stream.write_all(response.as_bytes()).await.unwrap();
            heads.push(head);
        }
        heads
    };
    tokio::join!(work(Bucket::new("site/a", &access).unwrap()), timeout(REQUEST_TIMEOUT, serve)).1.unwrap()
}

#[tokio::test]
async fn adapts_to_strict_services_and_uses_the_proxy() {
    let folder = tempfile::tempdir().unwrap();
    let [file, marker] = ["data", "note"].map(|name| folder.path().join(name));
    std::fs::write(&file, "abc").unwrap();
    let xml = |name: &str, content: &str| {
        format!("<{name} xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\">{content}</{name}>")
    };
    let wrong_style = (403, "<Error><Code>SecondLevelDomainForbidden</Code></Error>");
    let created =
        xml("InitiateMultipartUploadResult", "<Bucket>site</Bucket><Key>a/x</Key><UploadId>u</UploadId>");
    let completed = xml(
        "CompleteMultipartUploadResult",
        "<Location>l</Location><Bucket>site</Bucket><Key>a/x</Key><ETag>e</ETag>",
    );
    let stalled = (400, "<Error><Code>RequestTimeout</Code></Error>");
    let responses = [wrong_style, (200, ""), (200, &created), stalled, (200, ""), (200, &completed)];
    let heads = with_service("auto", &responses, async |bucket| {
        bucket.put("x", b"abc".to_vec(), 0).await.unwrap();
        bucket.upload("x", &file, &marker).await.unwrap();
    })
    .await;
    assert!(heads[0].starts_with("PUT http://s3.invalid/site/a/x?"), "{heads:?}");
    assert!(heads[1..].iter().all(|head| head.contains(" http://site.s3.invalid/a/x?")), "{heads:?}");
    assert!(heads[2].starts_with("POST") && heads[2].contains("content-length: 0\r\n"), "{heads:?}");
    for head in [&heads[1], &heads[3], &heads[4]] {
        assert!(head.contains("content-md5: kAFQmDzST7DWlj99KOF/cg==\r\n"), "{head}");
    }

    for (addressing, url) in [("path", "http://s3.invalid/site/"), ("virtual", "http://site.s3.invalid/")] {
        let heads = with_service(addressing, &[wrong_style], async |bucket| {
            assert!(bucket.get("x").await.unwrap_err().to_string().contains("SecondLevelDomainForbidden"));
        })
        .await;
        assert!(heads[0].starts_with(&format!("GET {url}a/x?")), "{heads:?}");
    }

    let page = xml(
        "ListBucketResult",
        "<IsTruncated>true</IsTruncated><NextContinuationToken>t</NextContinuationToken>",
    );
    with_service("auto", &[(200, &page), (200, &page)], async |bucket| {
        let error = bucket.list("").await.unwrap_err().to_string();
        assert!(error.contains("never ends"), "{error}");
    })
    .await;
}

/// Creates a bucket in which every version is locked for a day.
async fn create_locked_bucket(bucket: &Bucket) {
    let lock = "<ObjectLockConfiguration xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\"><ObjectLockEnabled>Enabled\
            </ObjectLockEnabled><Rule><DefaultRetention><Mode>COMPLIANCE</Mode><Days>1</Days></DefaultRetention></Rule>\
            </ObjectLockConfiguration>";
    let (http, header) = (bucket.outbound.http(), "x-amz-bucket-object-lock-enabled");
    let mut create = bucket.bucket().create_bucket(&bucket.credentials);
    create.headers_mut().insert(header, "true");
    let created =
        http.put(create.sign(SIGNATURE_VALIDITY)).header(header, "true").body("").send().await.unwrap();
    assert!(created.status().is_success(), "{:?}", created.text().await);
    let payload = Payload::object_data(lock.into(), REQUEST_TIMEOUT);
    let address = || {
        let mut configure = bucket.bucket().create_bucket(&bucket.credentials);
        configure.query_mut().insert("object-lock", "");
        payload.sign(configure)
    };
    bucket.send_with_retries(Method::PUT, address, &payload, 0).await.map_err(|error| error.message).unwrap();
}

/// Checks that backups can be written to and deleted from a bucket with Object Lock, and that the data survives.
async fn check_object_lock(bucket: &Bucket, file: &Path, marker: &Path) {
    create_locked_bucket(bucket).await;
    bucket.upload("large", file, marker).await.unwrap();
    for text in ["replaced", "locked"] {
        bucket.put("small", text.into(), 0).await.unwrap();
    }
    let get = || bucket.bucket().get_object(Some(&bucket.credentials), "small");
    let response = bucket.outbound.http().get(get().sign(SIGNATURE_VALIDITY)).send().await.unwrap();
    assert_eq!(response.headers()["x-amz-object-lock-mode"], "COMPLIANCE");
    let version = response.headers()["x-amz-version-id"].to_str().unwrap().to_owned();
    for name in ["large", "small"] {
        bucket.delete(name).await.unwrap();
    }
    assert_eq!(bucket.list("").await.unwrap(), []);
    let mut get = get();
    get.query_mut().insert("versionId", version);
    let response = bucket.outbound.http().get(get.sign(SIGNATURE_VALIDITY)).send().await.unwrap();
    assert_eq!(response.text().await.unwrap(), "locked");
}

#[test]
fn classifies_error_responses() {
    let key = RemoteConfig { access_key: "k".into(), secret_key: "s3cret".into(), ..RemoteConfig::default() };
    let bucket = Bucket::new("site/a/b/", &key).unwrap();
    assert_eq!((bucket.display_name().as_str(), bucket.key("x").as_str()), ("s3://site/a/b", "a/b/x"));
    assert_eq!(bucket.bucket().base_url().as_str(), "https://site.s3.us-east-1.amazonaws.com/");
    for (status, code, retryable, expected) in [
        (403, "SignatureDoesNotMatch", false, "rejected the credentials"),
        (404, "NoSuchBucket", false, "bucket site does not exist"),
        (301, "PermanentRedirect", false, "different region"),
        (507, "XMinioStorageFull", false, "free up space"),
        (400, "QuotaExceeded", false, "free up space"),
        (403, "QuotaExceeded", false, "free up space"),
        (403, "InvalidObjectState", false, "archive storage class"),
        (403, "RetentionPolicyNotMet", false, "Object Lock"),
        (403, "VirtualHostDomainRequired", false, "--s3-addressing virtual"),
        (400, "RequestTimeout", true, "400 RequestTimeout"),
        (400, "BadDigest", true, "400 BadDigest"),
        (503, "SlowDown", true, "503 SlowDown: why"),
        (500, "", true, "500"),
        (400, "", false, "400"),
    ] {
        let text = format!("<Error><Code>{code}</Code><Message>why</Message></Error>");
        let failure = classify_error("site", StatusCode::from_u16(status).unwrap(), &text);
        assert!(
            failure.retryable == retryable && failure.message.contains(expected),
            "{status} {code}: {}",
            failure.message
        );
    }
    assert!(
        Bucket::new("site", &RemoteConfig::default()).unwrap_err().to_string().contains("--s3-access-key")
    );
    assert!(!format!("{key:?} {bucket:?}").contains("s3cret"));
}
