//! The `users` section of configuration files. A file never changes an existing user's password.

use super::service::Role;
use super::service::parse_role;
use crate::auth::password::given_or_generated;
use crate::auth::sign_in::hash_password;
use crate::config::{Exporter, FollowUp, Object, Plan, Section, schema};
use crate::http::error::ApiError;
use elpis_monitor::SettingValues;
use elpis_monitor::setting::{FieldType, parse_line};
use elpis_store::{AddUser, ConfigFullName, Secret, SetUser, SetUserTimeZone, User, UserRow};
use serde_json::{Value, json};

const PASSWORD: &str = "initial_password";
const KEYS: [schema::Key; 4] = [
    ("full_name", FieldType::Text, "Display name"),
    ("role", FieldType::Choice(&["admin", "viewer"]), "Role; a new user is a viewer by default"),
    ("timezone", FieldType::Text, "Time zone in which the console shows times; empty = the browser's"),
    (PASSWORD, FieldType::Secret, "Password of a user who does not exist yet"),
];

pub(super) static SECTIONS: &[Section] = &[Section {
    key: "users",
    help: "Console users",
    position: 70,
    schema: || schema::named_list(KEYS),
    export: |exporter| Box::pin(export(exporter)),
    plan: |plan, value| Box::pin(plan_users(plan, value)),
}];

async fn export(exporter: &mut Exporter) -> Result<Value, ApiError> {
    let (users, zones) = tokio::try_join!(exporter.store.users(), exporter.store.all_user_time_zones())?;
    let item = |user: &UserRow| {
        let mut item = json!({ "name": user.name, "role": if user.is_admin { "admin" } else { "viewer" } });
        item[PASSWORD] = Exporter::reference(&["user", &user.name, "password"]);
        if !user.full_name.is_empty() {
            item["full_name"] = user.full_name.clone().into();
        }
        // No page shows viewers the zones of other users.
        let is_visible = exporter.caller.can_change() || exporter.caller.name() == user.name;
        if let Some(zone) = zones.get(&user.name).filter(|_| is_visible) {
            item["timezone"] = zone.clone().into();
        }
        item
    };
    Ok(users.iter().map(item).collect())
}

/// The keys of one user in the file.
struct Requested {
    full_name: Option<String>,
    is_admin: Option<bool>,
    timezone: Option<String>,
    password: Option<String>,
}

fn parse(object: Object, stored: Option<&UserRow>) -> Result<Requested, ApiError> {
    let mut values: SettingValues = Plan::texts(object, &KEYS.map(|key| key.0))?;
    let full_name =
        values.remove("full_name").filter(|name| stored.is_none_or(|user| user.full_name != *name));
    let full_name = full_name.map(|name| parse_line(&name, 255)).transpose();
    Ok(Requested {
        full_name: full_name.map_err(|why| ApiError::bad_request(format!("full_name: {why}")))?,
        is_admin: values
            .get("role")
            .map(|role| parse_role(role))
            .transpose()?
            .map(|role| role == Role::Admin),
        timezone: values.remove("timezone"),
        password: values.remove(PASSWORD),
    })
}

async fn plan_users(plan: &mut Plan, value: Value) -> Result<(), ApiError> {
    let (users, zones) = tokio::try_join!(plan.store.users(), plan.store.all_user_time_zones())?;
    let (mut demoted, mut changed) = (Vec::new(), Vec::new());
    for (name, mut object) in Plan::named_items(value)? {
        let (subject, stored) = (format!("user {name}"), users.iter().find(|user| user.name == name));
        let error_count = plan.errors.len();
        plan.resolve(&subject, &mut object, PASSWORD, stored.is_some());
        let Some(requested) = plan.check(&subject, parse(object, stored)) else { continue };
        let step_count = plan.steps.len();
        match stored {
            None if plan.errors.len() > error_count => continue,
            None => plan_new_user(plan, &name, &requested).await?,
            Some(user) => {
                match requested.is_admin.filter(|is_admin| *is_admin != user.is_admin) {
                    Some(true) => plan.step(&subject, SetUser { name: name.clone(), is_admin: true }),
                    Some(false) => demoted.push(name.clone()),
                    None => {}
                }
                if let Some(full_name) = requested.full_name {
                    plan.step(&subject, ConfigFullName { user: name.clone(), full_name });
                }
            }
        }
        if let Some(timezone) =
            requested.timezone.filter(|zone| zones.get(&name).map_or("", String::as_str) != zone)
        {
            plan.step(&subject, SetUserTimeZone { user: name.clone(), timezone });
        }
        if plan.steps.len() > step_count {
            changed.push(name);
        }
    }
    // Demotions come last, so that a file can hand over the only administrator role.
    for name in demoted {
        plan.step(&format!("user {name}"), SetUser { name: name.clone(), is_admin: false });
        changed.push(name);
    }
    let app = plan.app.clone();
    let evict_cached_sessions = async move {
        changed.iter().for_each(|name| app.sessions.evict_user_except(name, None));
        Ok(Vec::new())
    };
    plan.follow_ups.push(FollowUp { preview: Vec::new(), run: Box::pin(evict_cached_sessions) });
    Ok(())
}

async fn plan_new_user(plan: &mut Plan, name: &str, requested: &Requested) -> Result<(), ApiError> {
    let subject = format!("user {name}");
    let Some((password, origin)) = plan.check(&subject, given_or_generated(requested.password.clone(), name))
    else {
        return Ok(());
    };
    if requested.password.is_none() {
        plan.notices
            .push(format!("{subject} cannot sign in until you run `elpis user reset-password {name}`"));
    }
    // Hashing is slow on purpose, and a dry run stores nothing.
    let password =
        if plan.dry_run { Secret::default() } else { hash_password(&plan.app, password, origin).await? };
    let (full_name, is_admin) =
        (requested.full_name.clone().unwrap_or_default(), requested.is_admin == Some(true));
    plan.step(&subject, AddUser(User { name: name.to_owned(), full_name, password, is_admin }));
    Ok(())
}
