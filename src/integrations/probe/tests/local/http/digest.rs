//! Tests Digest authentication against a server that curl can sign in to as well.

use super::servers::Server;
use super::{OK, assert_starts, curl, run};
use aws_lc_rs::digest::{SHA256, SHA512_256, digest};
use md5::{Digest, Md5};

const LOGIN: &[(&str, &str)] = &[("user", "ada"), ("password", "hunter22")];
const REFUSED: &str =
    "HTTP/1.1 401 Unauthorized\r\nContent-Length: 0\r\nConnection: close\r\nWWW-Authenticate:";

/// Verifies the answer to a challenge with the realm `Tür, "A"` and the nonce `n/1=`.
fn is_signed_in(request: &str, challenge: &str) -> bool {
    let field = |name: &str| {
        let value =
            request.split_once(&format!(" {name}=")).and_then(|(_, rest)| rest.split([',', '\r']).next());
        value.unwrap_or_default()
    };
    let hash = |text: &str| match challenge {
        _ if challenge.contains("SHA-256") => hex::encode(digest(&SHA256, text.as_bytes())),
        _ if challenge.contains("SHA-512-256") => hex::encode(digest(&SHA512_256, text.as_bytes())),
        _ => hex::encode(Md5::digest(text)),
    };
    let client_nonce = field("cnonce").trim_matches('"');
    let mut key = hash("ada:Tür, \"A\":hunter22");
    if challenge.contains("-sess") {
        key = hash(&format!("{key}:n/1=:{client_nonce}"));
    }
    let mut subject = request.split(' ').take(2).collect::<Vec<_>>().join(":");
    if field("qop") == "auth-int" {
        subject = format!("{subject}:{}", hash(request.split_once("\r\n\r\n").unwrap().1));
    }
    let protection = if challenge.contains("qop") {
        format!("{}:{client_nonce}:{}:", field("nc"), field("qop"))
    } else {
        String::new()
    };
    let user = if challenge.contains("userhash") { hash("ada:Tür, \"A\"") } else { "ada".to_owned() };
    field("response") == format!("\"{}\"", hash(&format!("{key}:n/1=:{protection}{}", hash(&subject))))
        && field("username") == format!("\"{user}\"")
        && challenge.contains("opaque=\"\"") == (field("opaque") == "\"\"")
}

async fn start(challenge: &str) -> Server {
    let challenge = challenge.replace('@', r#"realm="Tür, \"A\"", nonce="n/1=""#);
    Server::responding(move |request| match is_signed_in(request, &challenge) {
        true if request.contains(" /moved ") => "HTTP/1.1 302 Found\r\nLocation: /\r\n\r\n".to_owned(),
        true => format!("{OK}Welcome"),
        false => format!("{REFUSED} {challenge}\r\n\r\n"),
    })
    .await
}

#[tokio::test]
async fn answers_the_challenges_of_real_devices() {
    for (challenge, is_known_to_curl) in [
        ("Digest @", true),
        ("Digest qop=auth,@,opaque=\"\"", true),
        ("digest @, qop=\"auth-int,auth\", algorithm=\"md5\"", true),
        ("Digest @, qop=\"auth-int\"", true),
        ("Digest @, qop=\"auth\", algorithm=MD5-sess", true),
        ("Digest @, qop=\"auth\", algorithm=SHA-256, userhash=true", true),
        ("Negotiate, Basic realm=\"x\", Digest @, qop=\"auth\", algorithm=SHA-256-sess", true),
        ("Digest @, qop=\"auth\", algorithm=SHA-512-256", false),
        ("Digest @, algorithm=future\r\nWWW-Authenticate: Digest @ qop=\"auth\"", false),
    ] {
        let url = format!("{}/a?b=1", start(challenge).await.url);
        assert_eq!(
            run(&format!("http-text {url} method POST body x"), LOGIN).await,
            "Welcome",
            "{challenge}"
        );
        if is_known_to_curl {
            assert_eq!(
                curl(&url, &["--digest", "--user", "ada:hunter22"]).await.as_deref(),
                Some("Welcome"),
                "{challenge}"
            );
        }
    }
}

#[tokio::test]
async fn the_digest_scheme_never_reveals_the_password() {
    for (challenge, expected, count) in [("Digest @", "1", 4), ("Basic @", "down: status: 401", 1)] {
        let server = start(challenge).await;
        assert_starts(&run(&format!("http {}/moved auth_scheme digest", server.url), LOGIN).await, expected);
        let requests = server.take_requests();
        assert!(requests.len() == count && !requests.concat().contains("Basic"), "{requests:?}");
    }
}

#[tokio::test]
async fn repeats_a_refused_answer_only_for_a_stale_nonce() {
    for (challenge, count) in [("Digest @", 2), ("Digest @, stale=TRUE", 3)] {
        let server = start(challenge).await;
        assert_starts(
            &run(&format!("http {} user ada password wrong", server.url), &[]).await,
            "down: status: 401",
        );
        assert_eq!(server.take_requests().len(), count);
    }
}

#[tokio::test]
async fn does_not_answer_another_origin() {
    let other = start("Digest @").await;
    let redirect = format!("HTTP/1.1 302 Found\r\nLocation: {}\r\n\r\n", other.url);
    let server = Server::responding(move |_| redirect.clone()).await;
    assert_starts(&run(&format!("http {}", server.url), LOGIN).await, "down: status: 401");
    assert!(!other.take_requests().concat().contains("Authorization"));
}
