//! SMS through an HTTP gateway.

use crate::support::http::Recorder;
use crate::support::{channel, disk_full, failed, retry, send, sent, transport};
use elpis_notify::{Channel, Outcome, Settings};
use std::sync::Mutex;

fn gateway(recorder: &Recorder, numbers: &str) -> Channel {
    channel(&format!("sms: {numbers} via {}", recorder.url("/send?to=_number_&text=_text_")), "", "key-1")
}

#[tokio::test]
async fn only_numbers_that_lack_the_message_are_retried() {
    let statuses = Mutex::new(["200 OK", "408 Request Timeout", "500 Internal Server Error"].into_iter());
    let recorder =
        Recorder::start(None, move |_| (statuses.lock().unwrap().next().unwrap(), String::new())).await;
    let transport = transport(&Settings::default(), &gateway(&recorder, "+49111, +49222"));
    let pending = retry(transport.send(&disk_full(), &[]).await).pending;
    assert_eq!(pending, ["+49222"]);
    let unknown = transport.send(&disk_full(), &pending).await;
    assert!(matches!(&unknown, Outcome::Unknown { pending, .. } if *pending == ["+49222"]), "{unknown:?}");
    let requests = recorder.requests();
    assert!(
        requests[0].target.starts_with("/send?to=%2B49111&text=critical%3A%20disk%20%2F%20on%20db-2"),
        "{requests:?}"
    );
    assert_eq!(requests[0].header("authorization"), "Bearer key-1");
    assert!(requests[1..].iter().all(|request| request.target.contains("to=%2B49222&")));
}

#[tokio::test]
async fn a_refused_number_is_reported_but_not_tried_again() {
    let statuses =
        Mutex::new(["200 OK", "400 Bad Request", "408 Request Timeout", "400 Bad Request"].into_iter());
    let recorder =
        Recorder::start(None, move |_| (statuses.lock().unwrap().next().unwrap(), String::new())).await;
    let transport = transport(&Settings::default(), &gateway(&recorder, "+49111, +49222, +49333"));
    let pending = retry(transport.send(&disk_full(), &[]).await).pending;
    let last = transport.send(&disk_full(), &pending).await;
    assert!(matches!(&last, Outcome::Partial { missed, .. } if *missed == ["+49333", "+49222"]), "{last:?}");
    assert_eq!(recorder.requests().len(), 4);
}

#[tokio::test]
async fn errors_inside_a_200_response_are_detected() {
    let attempt = async |body: &'static str, expect: &str| {
        let recorder = Recorder::responding("200 OK", body).await;
        send(&Channel { expect: expect.into(), ..gateway(&recorder, "+49111") }, &disk_full()).await
    };
    for error in [
        "ERR: 301, No Credit Left",
        "ERROR:14",
        r#"{"messages":[{"status":"4","error-text":"Bad Credentials"}]}"#,
        r#"{"error":101,"message":"Authorization failed"}"#,
        r#"{"success":false}"#,
    ] {
        assert!(failed(attempt(error, "").await).contains(error));
    }
    for success in ["ID: 8c3f", "", r#"{"messages":[{"status":"0"}]}"#, r#"{"error":null,"errors":[]}"#] {
        sent(attempt(success, "").await);
    }
    failed(attempt("900", "100").await);
    sent(attempt("ERROR 0: accepted", "accepted").await);
}

#[tokio::test]
async fn a_gateway_in_maintenance_is_retried() {
    let recorder = Recorder::responding("503 Service Unavailable\r\nRetry-After: 10", "").await;
    assert!(retry(send(&gateway(&recorder, "+49111"), &disk_full()).await).after.is_some());
}

#[tokio::test]
async fn parts_of_the_url_are_removed_from_responses() {
    let body = "no account hush-path with password hush&query";
    let recorder = Recorder::responding("403 Forbidden", body).await;
    let url = recorder.url("/v1/hush-path/send?password=hush%26query&to=_number_&text=_text_");
    for to in [format!("sms: +49111 via {url}"), url] {
        let reason = failed(send(&channel(&to, "", ""), &disk_full()).await);
        assert!(reason.ends_with("403 Forbidden, no account … with password …"), "{reason}");
    }
}
