//! Requests every `GET` route as a user of one group, and searches the responses for the other team's data.

use super::fixture::{self, GROUP, MARKER, MISSING_ID, OUTSIDE_ID, User, difference, normalize, summary};
use super::routes::{Place, Route};
use crate::support::web::Response;
use elpis_console::operations::ParamLocation;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hasher};
use std::process::Command;

/// A query parameter that selects objects, a value that matches only outside the group, and one that matches nothing.
type Selector = (&'static str, &'static str, &'static str);

const SELECTORS: &[Selector] = &[
    ("q", MARKER, "nix"),
    ("search", MARKER, "nix"),
    ("agent", "zqx-agent", "nil-agent"),
    ("agent", "zqx-alias", "nil-alias"),
    ("agent", "zqx-agenx", "nil-agenx"),
    ("agent", "id:700001", "id:799999"),
    ("agent", "zqx*", "nix*"),
    ("module", "zqx-module", "nil-module"),
    ("module", OUTSIDE_ID, MISSING_ID),
    ("group", "zqx-group", "nil-group"),
    ("group", "700002", MISSING_ID),
    ("id", OUTSIDE_ID, MISSING_ID),
    ("with", OUTSIDE_ID, MISSING_ID),
    ("modules", OUTSIDE_ID, MISSING_ID),
    ("root", OUTSIDE_ID, MISSING_ID),
    ("add", OUTSIDE_ID, MISSING_ID),
    ("add", "zqx-module", "nil-module"),
    ("channel", "zqx-channel", "nil-channel"),
    ("copy", "zqx-template", "nil-template"),
    ("name", "zqx*", "nix*"),
    ("name", "zqx-rule", "nil-rule"),
    ("name", "zqx-channel", "nil-channel"),
    ("name", "zqx-compound", "nil-compound"),
    ("name", "zqx-pending", "nil-pending"),
    ("name", "zqx-user", "nil-user"),
];

/// URLs that show data only with certain parameters.
const FURTHER_URLS: &[&str] = &[
    "/suggestions?picker=agent",
    "/suggestions?picker=module_name&q=tag:&quote=true",
    "/selection?agents=*&modules=tag:*",
    "/suggestions?picker=module",
    "/suggestions?picker=module_name",
    "/suggestions?picker=group",
    "/suggestions?picker=channel",
    "/suggestions?picker=user",
    "/search?q=e",
    "/agents/db-001",
    "/modules/20?events=on&alerts=on",
    "/modules/28",
    "/live/notice",
];

/// The number of times that two pages are compared. Background tasks can change a page, and the frozen clock advances
/// while the machine stalls.
const ATTEMPTS: usize = 4;

/// Returns the text of a PDF file, which is compressed, and a hash that also covers its charts.
fn pdf_content(pdf: &[u8]) -> String {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, pdf).unwrap();
    let output = Command::new("pdftotext")
        .arg(file.path())
        .arg("-")
        .output()
        .expect("run `make setup` to install pdftotext");
    assert!(output.status.success(), "{output:?}");
    let mut hasher = DefaultHasher::new();
    hasher.write(pdf);
    format!("{} {}", String::from_utf8_lossy(&output.stdout), hasher.finish())
}

struct Crawler {
    user: User,
    failures: Vec<String>,
    /// The local links of the pages seen so far, each without its query string, and with its first complete URL.
    links: BTreeMap<String, (String, String)>,
    /// The URLs with one selector that have been compared.
    compared: BTreeSet<String>,
}

impl Crawler {
    /// Requests a URL, and checks that the response has no marker other than in `keys`, which it may repeat.
    async fn get(&mut self, url: &str, keys: &[&str]) -> Response {
        let mut response = self.user.web.get(url).await;
        if response.bytes.starts_with(b"%PDF-") {
            response.text = pdf_content(&response.bytes);
        }
        let text = normalize(&response, keys).to_lowercase();
        if let Some(at) = text.find(MARKER) {
            let excerpt = &text[text.floor_char_boundary(at.saturating_sub(80))..];
            self.failures.push(format!("{url} reveals {excerpt:.160}"));
        }
        if response.status >= 500 {
            self.failures.push(format!("{url}: {}", summary(&response)));
        }
        response
    }

    /// Checks that the response for an object outside the group is the same as for a missing one.
    async fn compare(&mut self, (outside, key): (&str, &str), (missing, missing_key): (&str, &str)) {
        let keys = [key, missing_key].map(|key| key.trim_start_matches("id:").trim_end_matches('*'));
        let mut a = normalize(&self.get(outside, &keys).await, &keys);
        for attempt in 1..=ATTEMPTS {
            let b = normalize(&self.get(missing, &keys).await, &keys);
            if a == b {
                return;
            }
            let repeated = normalize(&self.get(outside, &keys).await, &keys);
            if repeated == b {
                return;
            }
            if attempt == ATTEMPTS {
                self.failures
                    .push(format!("{outside} differs from a missing object: {}", difference(&a, &b)));
            }
            a = repeated;
        }
    }

    fn collect_links(&mut self, url: &str, page: &str) {
        for rest in page.split("<a ").skip(1).filter_map(|tag| tag.split('>').next()?.split_once("href=\"/"))
        {
            let link = format!("/{}", rest.1.split(['"', '#']).next().unwrap().replace("&amp;", "&"));
            let path = link.split('?').next().unwrap().to_owned();
            self.links.entry(path).or_insert((link, url.to_owned()));
        }
    }

    async fn visit(&mut self, route: &Route) {
        let (url, _) = route.url(Place::Inside);
        let response = self.get(&url, &[]).await;
        if let ((outside, Some(key)), (missing, Some(missing_key))) =
            (route.url(Place::Outside), route.url(Place::Missing))
        {
            self.compare((&outside, key), (&missing, missing_key)).await;
        }
        if response.status == 403 {
            return;
        }
        if response.status == 200 {
            self.collect_links(&url, &response.text);
        }
        let fields = route.operation.fields();
        let accepts = |name: &str| {
            !route.is_api()
                || fields.iter().any(|field| field.name == name && field.location == ParamLocation::Query)
        };
        // This page shows a new secret each time, so two responses always differ.
        if url == "/account/factors/totp" {
            return;
        }
        if accepts("format") {
            self.get(&format!("{url}?format=csv"), &[]).await;
        }
        self.check_selectors(&url, &response, SELECTORS.iter().filter(|(name, ..)| accepts(name))).await;
    }

    /// Compares the responses for the two values of each selector. Most pages ignore most selectors, so they are sent in
    /// batches, and a batch is divided unless it leaves the `plain` response, which has been searched, as it is.
    async fn check_selectors(
        &mut self,
        url: &str,
        plain: &Response,
        selectors: impl Iterator<Item = &Selector>,
    ) {
        let plain = normalize(plain, &[]);
        let mut batches: Vec<Vec<Selector>> = Vec::new();
        for selector in selectors {
            match batches.iter_mut().find(|batch| batch.iter().all(|other| other.0 != selector.0)) {
                Some(batch) => batch.push(*selector),
                None => batches.push(vec![*selector]),
            }
        }
        while let Some(batch) = batches.pop() {
            if let [(name, key, missing_key)] = batch[..] {
                let [outside, missing] = [key, missing_key].map(|key| format!("{url}?{name}={key}"));
                self.compare((&outside, key), (&missing, missing_key)).await;
                self.compared.insert(outside);
            } else if self.page_with(url, &batch, |selector| selector.1).await != plain
                || self.page_with(url, &batch, |selector| selector.2).await != plain
            {
                batches.extend(batch.chunks(batch.len().div_ceil(4)).map(<[Selector]>::to_vec));
            }
        }
    }

    /// Requests a URL with one value of each selector. Returns the response without its copies of the query string.
    async fn page_with(&mut self, url: &str, batch: &[Selector], value: fn(&Selector) -> &str) -> String {
        let pairs =
            Vec::from_iter(batch.iter().map(|selector| format!("{}={}", selector.0, value(selector))));
        let response = self.user.web.get(&format!("{url}?{}", pairs.join("&"))).await;
        normalize(&response, &[]).replace(&format!("?{}", pairs.join("&amp;")), "")
    }
}

async fn assert_nothing_is_revealed(role: &str) {
    let world = fixture::start().await;
    let user = User::new(&world, "kim", &[(role, Some(GROUP))]).await;
    world.freeze_clock().await;
    let mut crawler = Crawler { user, failures: Vec::new(), links: [].into(), compared: [].into() };
    for route in Route::all().iter().filter(|route| route.method == "GET") {
        crawler.visit(route).await;
    }
    for url in FURTHER_URLS {
        let response = crawler.get(url, &[]).await;
        if response.status != 200 {
            crawler.failures.push(format!("{url}: {}", summary(&response)));
        }
    }
    for url in ["/search?q=zqx", "/api/v1/modules?agent=zqx-agent", "/modules/20?with=700001"] {
        assert!(crawler.compared.contains(url), "the effect of {url} went unnoticed");
    }
    let links = std::mem::take(&mut crawler.links);
    assert!(links.contains_key("/modules/20") && !links.contains_key("/cluster"), "{links:?}");
    for (link, page) in links.into_values() {
        let response = crawler.get(&link, &[]).await;
        if response.status >= 400 {
            crawler.failures.push(format!("{page} links to {link}: {}", summary(&response)));
        }
    }
    let failures: BTreeSet<String> = crawler.failures.into_iter().collect();
    assert!(failures.is_empty(), "{}", Vec::from_iter(failures).join("\n"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn viewer_sees_nothing_of_another_group() {
    assert_nothing_is_revealed("viewer").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn administrator_sees_nothing_of_another_group() {
    assert_nothing_is_revealed("administrator").await;
}

/// Without this, a marker that no page shows would make the other tests pass.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn administrator_of_all_groups_sees_every_marker() {
    let world = fixture::start().await;
    let mut user = User::new(&world, "kim", &[("administrator", None)]).await;
    let mut text = user.read("/api/v1/modules/700002/history").await;
    for route in Route::all().iter().filter(|route| route.method == "GET" && route.is_api()) {
        text += &user.web.get(&route.url(Place::Outside).0).await.text;
    }
    let names = "group ancestor agent alias child module unit section package log old pending channel rule compound credential \
                 user target graph dashboard report map remote session site";
    let texts = "comment description value event incident system note failure line downtime token trap stray terminal link";
    let markers = names.split(' ').map(|name| format!("zqx-{name}"));
    let markers = markers.chain(texts.split(' ').map(|text| format!("zqx {text}")));
    assert_eq!(markers.filter(|marker| !text.contains(marker)).collect::<Vec<_>>(), [""; 0]);
}
