//! Interprets the error responses of S3-compatible services. Does no I/O.

use super::super::remote::{RemoteError, permanent, transient};
use reqwest::StatusCode;

/// Returns whether the service accepts only URLs with the bucket in the host name.
pub(super) fn requires_virtual_host(body: &str) -> bool {
    let code = xml_element_text(body, "Code").unwrap_or_default();
    let message = xml_element_text(body, "Message").unwrap_or_default().to_lowercase().replace('-', " ");
    matches!(code, "VirtualHostDomainRequired" | "SecondLevelDomainForbidden" | "PathStyleDomainForbidden")
        || message.contains("use virtual hosted")
}

/// Converts an error response into an actionable message and decides whether to retry.
pub(super) fn classify_error(bucket: &str, status: StatusCode, body: &str) -> RemoteError {
    let code = xml_element_text(body, "Code").unwrap_or_default();
    let message: String = xml_element_text(body, "Message").unwrap_or_default().chars().take(200).collect();
    let detail = format!("{} {code}: {message}", status.as_u16());
    let detail = detail.trim_end_matches([':', ' ']);
    // The code takes precedence, because services use 400 and 403 for many different causes.
    let why = match code {
        "RequestTimeout" | "IncompleteBody" | "BadDigest" | "OperationAborted" | "InternalError"
        | "ServiceUnavailable" | "SlowDown" => return transient(detail.to_owned()),
        "NoSuchBucket" => return permanent(format!("bucket {bucket} does not exist; create it first")),
        _ if requires_virtual_host(body) => {
            "the S3 service requires the bucket in the host name; use --s3-addressing virtual"
        }
        "AuthorizationHeaderMalformed"
        | "AuthorizationQueryParametersError"
        | "PermanentRedirect"
        | "TemporaryRedirect" => "the S3 service requires a different region or endpoint",
        // A presigned URL that is outside its validity has no error code of its own.
        _ if code == "RequestTimeTooSkewed"
            || ["Request has expired", "not valid yet", "not yet valid"]
                .iter()
                .any(|text| message.contains(text)) =>
        {
            "this machine's clock differs too much from the S3 service's clock"
        }
        "InvalidObjectState" => {
            "the object is in an archive storage class; restore it there first, and remove the lifecycle rule that \
             moves backups"
        }
        "RetentionPolicyNotMet" | "ObjectLockedByBucketPolicy" | "FileImmutable" => {
            "the bucket forbids replacing and deleting objects; protect backups with versioning and Object Lock instead"
        }
        _ if status == StatusCode::INSUFFICIENT_STORAGE
            || code.contains("Quota")
            || code.contains("StorageFull") =>
        {
            "the S3 storage is full; free up space"
        }
        // The credentials could be fixed later, but not within the retry period.
        _ if matches!(status, StatusCode::FORBIDDEN | StatusCode::UNAUTHORIZED) => {
            "the S3 service rejected the credentials, or they lack the required permission"
        }
        _ if status.is_server_error()
            || matches!(status, StatusCode::REQUEST_TIMEOUT | StatusCode::TOO_MANY_REQUESTS) =>
        {
            return transient(detail.to_owned());
        }
        _ => return permanent(detail.to_owned()),
    };
    permanent(format!("{why} ({detail})"))
}

/// Returns the text of the first XML element with the given name.
fn xml_element_text<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    let (_, rest) = text.split_once(&format!("<{name}>"))?;
    rest.split_once("</").map(|(value, _)| value)
}
