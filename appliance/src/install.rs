//! Progress of an installation, update or rollback. Performs no I/O.

use serde::{Deserialize, Serialize};

/// Version of the file format.
const VERSION: u32 = 1;
/// An operation that writes to a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum DiskOperation {
    Install,
    Update,
    /// Rollback to the version in the other slot.
    #[serde(rename = "previous")]
    Rollback,
}

impl DiskOperation {
    #[must_use]
    pub fn label(self) -> &'static str {
        match self {
            DiskOperation::Install => "Install",
            DiskOperation::Update => "Update",
            DiskOperation::Rollback => "Rollback",
        }
    }

    /// Returns the number of steps in the operation.
    #[must_use]
    pub fn steps(self) -> u32 {
        match self {
            DiskOperation::Install => 5,
            DiskOperation::Update => 4,
            DiskOperation::Rollback => 3,
        }
    }
}

/// State of a running, finished or failed disk operation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    version: u32,
    #[serde(rename = "work")]
    pub operation: DiskOperation,
    /// Name of the disk.
    pub disk: String,
    /// Current step, or 0 before the first one.
    pub step: u32,
    what: String,
    percent: Option<u64>,
    done: bool,
    error: Option<String>,
    /// For an update, the version that runs after the next boot.
    #[serde(default)]
    #[serde(rename = "to")]
    pub target_version: Option<String>,
    /// ID of the node daemon's request that started the operation, if any.
    #[serde(default)]
    #[serde(rename = "order")]
    pub request_id: Option<i64>,
}

impl Progress {
    #[must_use]
    pub fn new(operation: DiskOperation, disk: &str) -> Progress {
        Progress {
            version: VERSION,
            operation,
            disk: disk.to_owned(),
            step: 0,
            what: String::new(),
            percent: None,
            done: false,
            error: None,
            target_version: None,
            request_id: None,
        }
    }

    pub fn step(&mut self, what: &str) {
        self.step += 1;
        what.clone_into(&mut self.what);
        self.percent = None;
    }

    /// Sets the percentage of the current step and returns whether it changed.
    pub fn set_percent(&mut self, percent: u64) -> bool {
        self.percent.replace(percent) != Some(percent)
    }

    pub fn finish(&mut self) {
        self.done = true;
    }

    pub fn fail(&mut self, reason: &str) {
        self.error = Some(reason.to_owned());
    }

    /// Returns whether the operation is still running.
    #[must_use]
    pub fn is_running(&self) -> bool {
        !self.done && self.error.is_none()
    }

    /// Returns the error if the operation failed.
    #[must_use]
    pub fn error(&self) -> Option<&str> {
        self.error.as_deref()
    }

    /// Returns whether the operation has finished and the disk is ready to boot.
    #[must_use]
    pub fn is_done(&self) -> bool {
        self.done
    }

    /// Formats the progress as one line for the user.
    #[must_use]
    pub fn summary(&self) -> String {
        let disk = &self.disk;
        if let Some(reason) = &self.error {
            return format!("on {disk} failed: {reason}");
        }
        if self.done {
            return match self.operation {
                DiskOperation::Install => {
                    format!("on {disk} done: remove the medium and restart; in-memory state is not kept")
                }
                DiskOperation::Update | DiskOperation::Rollback => {
                    format!("on {disk} done: restart; if the boot fails, this version starts again")
                }
            };
        }
        let percent = self.percent.map(|percent| format!(", {percent} %")).unwrap_or_default();
        format!("on {disk}, step {} of {}: {}{percent}", self.step, self.operation.steps(), self.what)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_progress() {
        let mut progress = Progress::new(DiskOperation::Install, "vda");
        progress.step("parts");
        progress.step("the root");
        assert!(progress.set_percent(45) && !progress.set_percent(45) && progress.is_running());
        assert_eq!(progress.summary(), "on vda, step 2 of 5: the root, 45 %");
        let mut failed = progress.clone();
        failed.fail("no space");
        assert!(!failed.is_running() && failed.summary() == "on vda failed: no space");
        progress.finish();
        assert!(!progress.is_running() && progress.summary().contains("done"));
    }
}
