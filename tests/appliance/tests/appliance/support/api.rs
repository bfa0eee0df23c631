//! Client for a machine's console and API.

use super::machine::{Machine, Observe, Service, TIMEOUT};
use serde_json::{Value, json};
use std::path::Path;
use std::process::Command;

/// The password that tests set in place of the initial one.
pub(crate) const NEW_PASSWORD: &str = "correct-horse-battery";

/// A console session, stored in curl's cookie jar.
pub(crate) struct Api<'a> {
    pub(super) machine: &'a dyn Machine,
    csrf: String,
}

impl Api<'_> {
    /// Signs in on `machine` with the initial password shown on the screen of `screen_machine`. Checks that the
    /// password must be changed first, and that the screen then stops showing it.
    pub(crate) fn first_sign_in<'a>(screen_machine: &dyn Machine, machine: &'a dyn Machine) -> Api<'a> {
        let password = screen_machine.wait_for_word("admin, password ", TIMEOUT);
        let api = Api::sign_in(machine, &password);
        let response = api.get("/api/v1/modules");
        assert!(
            response["error"].as_str().is_some_and(|text| text.contains("must be changed")),
            "{response}"
        );
        api.change_password(&password);
        screen_machine.wait_until("the initial password disappears from the screen", TIMEOUT, || {
            !screen_machine.screen().contains("admin, password ")
        });
        api.add_test_agent();
        api
    }

    /// Adds the agent that `send_report` reports as, because a new appliance holds the reports of unknown agents.
    fn add_test_agent(&self) {
        self.machine.wait_until("the test agent exists", self.machine.sign_in_timeout(), || {
            self.post_once("/api/v1/agents", &json!({ "name": "probe" }));
            self.get("/api/v1/agents")
                .as_array()
                .is_some_and(|agents| agents.iter().any(|one| one["name"] == "probe"))
        });
    }

    /// Changes the initial password to [`NEW_PASSWORD`].
    pub(crate) fn change_password(&self, current: &str) {
        let body = json!({ "current": current, "new": NEW_PASSWORD });
        self.machine.wait_until("the initial password is changed", self.machine.sign_in_timeout(), || {
            self.post_once("/api/v1/password", &body);
            self.get("/api/v1/session")["must_change_password"] == false
        });
    }

    pub(crate) fn sign_in<'a>(machine: &'a dyn Machine, password: &str) -> Api<'a> {
        let form = [
            "--show-error",
            "--include",
            "--data-urlencode",
            "name=admin",
            "--data-urlencode",
            &format!("password={password}"),
        ];
        let mut api = Api { machine, csrf: String::new() };
        // A console that has just started may ask the client to retry.
        machine.wait_until("the console grants a session", machine.sign_in_timeout(), || {
            if let Some(csrf) = api.get("/api/v1/session")["csrf"].as_str() {
                api.csrf = csrf.to_owned();
                return true;
            }
            println!("sign-in: {}", api.curl("/sign-in", &form).lines().next().unwrap_or("no response"));
            false
        });
        api
    }

    /// Returns the SHA-256 fingerprint of the certificate that clients receive, in OpenSSL's format.
    pub(crate) fn certificate_fingerprint(&self) -> String {
        let console = self.machine.endpoint(Service::Console);
        let script = format!(
            "openssl s_client -connect {console} </dev/null 2>/dev/null | openssl x509 -noout -fingerprint -sha256"
        );
        let result = Command::new("sh").args(["-c", &script]).output().unwrap();
        let output = String::from_utf8_lossy(&result.stdout).into_owned();
        output.trim().split('=').nth(1).unwrap_or_else(|| panic!("no fingerprint in {output:?}")).to_owned()
    }

    pub(crate) fn get(&self, path: &str) -> Value {
        serde_json::from_str(&self.curl(path, &[])).unwrap_or(Value::Null)
    }

    /// Returns whether a module's value starts with `value`.
    pub(crate) fn has_value(&self, name: &str, value: &str) -> bool {
        let modules = self.get("/api/v1/modules");
        let rows = modules.as_array().cloned().unwrap_or_default();
        rows.iter()
            .any(|row| row["name"] == name && row["value"].as_str().is_some_and(|v| v.starts_with(value)))
    }

    /// Returns a module's value, or 0 if it has none.
    pub(crate) fn integer_value(&self, name: &str) -> u32 {
        let modules = self.get("/api/v1/modules");
        let rows = modules.as_array().cloned().unwrap_or_default();
        let row = rows.iter().find(|row| row["name"] == name);
        let value = row.and_then(|row| row["value"].as_str()?.parse::<f64>().ok()).unwrap_or(0.0);
        // The tests send only integers.
        format!("{value:.0}").parse().unwrap_or(0)
    }

    /// Returns whether a module's samples of the last day contain every number from 1 to `last`.
    pub(crate) fn has_all_values_up_to(&self, name: &str, last: u32) -> bool {
        let modules = self.get("/api/v1/modules");
        let row = modules.as_array().and_then(|rows| rows.iter().find(|row| row["name"] == name));
        let data = row.map(|row| self.get(&format!("/api/v1/modules/{}/data?points=5000", row["id"])));
        let points = data.and_then(|data| data["points"].as_array().cloned()).unwrap_or_default();
        (1..=last).all(|number| points.iter().any(|point| point["min"] == f64::from(number)))
    }

    /// Returns the time of a module's last run in Unix seconds, or 0 if it has never run.
    pub(crate) fn last_run(&self, name: &str) -> i64 {
        let modules = self.get("/api/v1/modules");
        let rows = modules.as_array().cloned().unwrap_or_default();
        let row = rows.iter().find(|row| row["name"] == name);
        row.and_then(|row| row["timestamp"].as_i64()).unwrap_or(0)
    }

    /// Retries a POST request until it succeeds. Under emulation, a console's first requests may time out.
    pub(crate) fn post(&self, path: &str, body: &Value) -> Value {
        let mut response = Value::Null;
        self.machine.wait_until(&format!("POST {path} succeeds"), TIMEOUT, || {
            let output = serde_json::from_str::<Value>(&self.post_once(path, body));
            response = output.unwrap_or_else(|_| json!({ "error": "no response" }));
            if let Some(error) = response["error"].as_str() {
                println!("POST {path}: {error}");
            }
            response["error"].is_null()
        });
        response
    }

    /// Uploads a file.
    pub(crate) fn put(&self, path: &str, file: &Path) -> Value {
        let (token, file) = (format!("X-CSRF-Token: {}", self.csrf), file.display().to_string());
        let text = self.curl(path, &["-H", &token, "--max-time", "900", "--upload-file", &file]);
        serde_json::from_str(&text).unwrap_or_else(|_| panic!("{path} returned {text:?}"))
    }

    pub(crate) fn post_once(&self, path: &str, body: &Value) -> String {
        let (token, body) = (format!("X-CSRF-Token: {}", self.csrf), body.to_string());
        self.curl(path, &["-H", &token, "-H", "Content-Type: application/json", "-d", &body])
    }

    pub(crate) fn curl(&self, path: &str, extra_args: &[&str]) -> String {
        let jar = self.machine.folder().join("cookies");
        let url = format!("https://{}{path}", self.machine.endpoint(Service::Console));
        let result = Command::new("curl")
            .args(["--silent", "--insecure", "--noproxy", "*", "--max-time", "20", "--cookie-jar"])
            .arg(&jar)
            .arg("--cookie")
            .arg(&jar)
            .args(extra_args)
            .arg(&url)
            .output()
            .expect("curl is installed by make setup");
        String::from_utf8_lossy(&result.stdout).into_owned()
    }
}
