//! The labels of states that the API names in English. Each kind has its own, because they agree with its noun.

use elpis_i18n::tr_in;

pub(crate) fn pending_agent(state: &str) -> &str {
    match state {
        "pending" => tr_in("pending agent", "pending"),
        "approved" => tr_in("pending agent", "approved"),
        "rejected" => tr_in("pending agent", "rejected"),
        _ => state,
    }
}

pub(crate) fn file(state: &str) -> &str {
    match state {
        "active" => tr_in("file", "active"),
        "pending" => tr_in("file", "pending"),
        "complete" => tr_in("file", "complete"),
        "incomplete" => tr_in("file", "incomplete"),
        _ => state,
    }
}

pub(crate) fn scan(state: &str) -> &str {
    match state {
        "queued" => tr_in("scan", "queued"),
        "completed" => tr_in("scan", "completed"),
        "failed" => tr_in("scan", "failed"),
        "stalled" => tr_in("scan", "stalled"),
        "cancelled" => tr_in("scan", "cancelled"),
        "paused" => tr_in("scan", "paused"),
        _ => state,
    }
}

pub(crate) fn host(state: &str) -> &str {
    match state {
        "new" => tr_in("discovered host", "new"),
        "accepted" => tr_in("discovered host", "accepted"),
        "monitored" => tr_in("discovered host", "monitored"),
        "ignored" => tr_in("discovered host", "ignored"),
        "gone" => tr_in("discovered host", "gone"),
        _ => state,
    }
}

pub(crate) fn token(state: &str) -> &str {
    match state {
        "active" => tr_in("enrollment token", "active"),
        "revoked" => tr_in("enrollment token", "revoked"),
        "used_up" => tr_in("enrollment token", "used up"),
        "expired" => tr_in("enrollment token", "expired"),
        "group_deleted" => tr_in("enrollment token", "group deleted"),
        _ => state,
    }
}

pub(crate) fn export_target(state: &str) -> &str {
    match state {
        "active" => tr_in("export target", "active"),
        "restored" => tr_in("export target", "restored"),
        "behind" => tr_in("export target", "behind"),
        "failing" => tr_in("export target", "failing"),
        "paused" => tr_in("export target", "paused"),
        "waiting" => tr_in("export target", "waiting"),
        "unknown" => tr_in("export target", "unknown"),
        _ => state,
    }
}

pub(crate) fn sync_remote(state: &str) -> &str {
    match state {
        "reachable" => tr_in("sync remote", "reachable"),
        "degraded" => tr_in("sync remote", "degraded"),
        "retrying" => tr_in("sync remote", "retrying"),
        "failed" => tr_in("sync remote", "failed"),
        "disabled" => tr_in("sync remote", "disabled"),
        "unknown" => tr_in("sync remote", "unknown"),
        _ => state,
    }
}

pub(crate) fn policy(state: &str) -> &str {
    match state {
        "applied" => tr_in("policy or its item", "applied"),
        "pending" => tr_in("policy or its item", "pending"),
        "incomplete" => tr_in("policy or its item", "incomplete"),
        "failed" => tr_in("policy or its item", "failed"),
        "paused" => tr_in("policy or its item", "paused"),
        "conflict" => tr_in("policy or its item", "conflict"),
        "overridden" => tr_in("policy or its item", "overridden"),
        "retired" => tr_in("policy or its item", "retired"),
        "deleted" => tr_in("policy or its item", "deleted"),
        _ => state,
    }
}
