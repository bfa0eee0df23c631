//! The tasks that the status screen's menu offers. Performs no I/O.

use super::dialog::{Dialog, Row};
use super::lock::{Access, Lock};
use crate::settings::{SETTINGS, Section};

/// The facts that decide which tasks apply.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Situation {
    pub stage: Stage,
    pub is_poller: bool,
    pub is_disk_locked: bool,
    pub has_recovery_key: bool,
    /// Whether a network change is being tested, and may still revert.
    pub has_network_trial: bool,
}

/// How far the machine's installation has come.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Stage {
    /// Running from the medium.
    Live,
    Installing,
    AwaitingRestart,
    /// Installed, but neither named nor used yet.
    New,
    #[default]
    InUse,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Task {
    /// Does the same as this key on the status screen.
    Shortcut(char),
    Guide,
    ConfirmNetwork,
    RevertNetwork,
    SettingsMenu,
    Settings(Section),
    SetPassword,
    RemovePassword,
    Lock,
}

#[derive(Debug)]
pub(super) struct Menu {
    pub(super) dialog: Dialog,
    tasks: Vec<(Task, String)>,
}

impl Menu {
    pub(super) fn main(situation: Situation, lock: &Lock) -> Menu {
        use Task::Shortcut;
        let (stage, is_node) = (situation.stage, !situation.is_poller);
        let is_installed = matches!(stage, Stage::New | Stage::InUse);
        let entries = [
            (situation.is_disk_locked, Shortcut('o'), "Unlock the disk"),
            (stage == Stage::Live, Task::Guide, "Guided installation"),
            (stage == Stage::New, Task::Guide, "Guided setup"),
            (stage == Stage::AwaitingRestart, Shortcut('r'), "Restart"),
            (true, Task::SettingsMenu, "Settings"),
            (situation.has_network_trial, Task::ConfirmNetwork, "Keep the new network settings"),
            (situation.has_network_trial, Task::RevertNetwork, "Revert the network change"),
            (lock.hash().is_some(), Task::Lock, "Lock the screen"),
            (situation.has_recovery_key, Shortcut('k'), "Show the disk's recovery key"),
            (is_node, Shortcut('a'), "Add a node"),
            (is_node, Shortcut('t'), "Add a witness"),
            (is_node, Shortcut('j'), "Join a cluster"),
            (true, Shortcut('l'), "Show errors and warnings"),
            (is_node, Shortcut('d'), "Drain or undrain this node"),
            (stage != Stage::AwaitingRestart, Shortcut('r'), "Restart"),
            (true, Shortcut('p'), "Power off"),
            (is_installed, Shortcut('u'), "Update from the inserted medium"),
            (is_installed, Shortcut('v'), "Roll back the last update"),
            (is_node, Shortcut('w'), "Reset the password of admin"),
            (is_node, Shortcut('g'), "Continue without lost nodes"),
            (true, Shortcut('b'), "Emergency shell"),
            (true, Shortcut('f'), "Factory reset"),
        ];
        let is_allowed = |task: Task| match task {
            Shortcut(key) => lock.access().allows(key),
            _ => lock.access() == Access::Full,
        };
        let offered = entries.into_iter().filter(|(applies, task, _)| *applies && is_allowed(*task));
        Menu::new("Menu", offered.map(|(_, task, label)| (task, label.to_owned())).collect())
    }

    pub(super) fn settings(lock: &Lock) -> Menu {
        let mut tasks: Vec<(Task, String)> = SETTINGS
            .iter()
            .map(|setting| (Task::Settings(setting.section), setting.section.title()))
            .collect();
        tasks.dedup();
        // An SSH key would give lasting root access to anybody at an unlocked screen, without an audit record.
        tasks.retain(|(task, _)| *task != Task::Settings(Section::Ssh));
        tasks.push((Task::SetPassword, "Screen password".to_owned()));
        tasks.extend(lock.hash().map(|_| (Task::RemovePassword, "Remove the screen password".to_owned())));
        Menu::new("Settings", tasks)
    }

    fn new(title: &str, tasks: Vec<(Task, String)>) -> Menu {
        let rows = tasks.iter().map(|(task, label)| match task {
            Task::Shortcut(key) => Row::choice(&format!("{label:<36}{key}"), ""),
            _ => Row::choice(label, ""),
        });
        Menu { dialog: Dialog::new(title, Vec::new(), rows.collect()), tasks }
    }

    /// Returns the selected task and its label.
    pub(super) fn selected(&self) -> Option<(Task, String)> {
        self.tasks.get(self.dialog.selected()).cloned()
    }
}
