//! Converts claims to an identity. `sources` are the claims of the ID token, followed by those from the userinfo
//! endpoint if it was requested.

use super::Config;
use crate::sso::quote;
use crate::{ExternalIdentity, IdentityError};
use serde_json::Value;

/// Returns the claim at a dotted path. Names may contain dots themselves, as in `https://example.com/groups`.
fn lookup<'a>(claims: &'a Value, path: &str) -> Option<&'a Value> {
    let nested =
        || path.match_indices('.').find_map(|(at, _)| lookup(claims.get(&path[..at])?, &path[at + 1..]));
    claims.get(path).filter(|value| !value.is_null()).or_else(nested)
}

/// Returns a claim, and the first source that has it.
fn find<'a>(sources: &'a [Value], path: &str) -> Option<(&'a Value, &'a Value)> {
    sources.iter().find_map(|source| Some((lookup(source, path)?, source)))
}

/// Returns the items of a list, the keys of an object, or a single value.
fn strings(value: &Value) -> Vec<String> {
    match value {
        Value::String(text) => vec![text.clone()],
        Value::Number(number) => vec![number.to_string()],
        Value::Array(items) => items.iter().filter(|item| !item.is_object()).flat_map(strings).collect(),
        Value::Object(fields) => fields.keys().cloned().collect(),
        Value::Null | Value::Bool(_) => Vec::new(),
    }
}

/// Returns whether the user name or the groups are missing.
pub(super) fn needs_userinfo(config: &Config, sources: &[Value]) -> bool {
    [&config.name_claim, &config.groups_claim].iter().any(|path| find(sources, path).is_none())
}

pub(super) fn identity(config: &Config, sources: &[Value]) -> Result<ExternalIdentity, IdentityError> {
    let id_token = sources.first().unwrap_or(&Value::Null);
    let subject = id_token["sub"].as_str().unwrap_or_default();
    if subject.is_empty() || sources.iter().any(|source| source["sub"] != subject) {
        return Err(IdentityError::unavailable(
            "the sub claim is empty, or differs between the ID token and the userinfo endpoint",
        ));
    }
    let full_name = find(sources, &config.full_name_claim).and_then(|(value, _)| value.as_str());
    let methods = [strings(&id_token["amr"]), strings(&id_token["acr"])].concat();
    Ok(ExternalIdentity {
        subject: subject.to_owned(),
        name: user_name(config, sources)?,
        full_name: full_name.unwrap_or_default().to_owned(),
        groups: groups(config, id_token, sources)?,
        has_second_factor: methods.iter().any(|method| config.second_factor_values.contains(method)),
    })
}

fn user_name(config: &Config, sources: &[Value]) -> Result<String, IdentityError> {
    let claim = config.name_claim.as_str();
    let found = find(sources, claim).and_then(|(value, source)| Some((value.as_str()?, source)));
    let Some((name, source)) = found.filter(|(name, _)| !name.is_empty()) else {
        let received = sources.iter().flat_map(strings).collect::<Vec<_>>().join(", ");
        return Err(IdentityError::refused(
            "The provider did not send your user name. Contact your administrator.",
            format!(
                "the claim {claim} is missing; change the user name claim or the scopes. Received: {}",
                quote(&received)
            ),
        ));
    };
    let verified = &source["email_verified"];
    if claim == "email" && *verified != true && *verified != "true" {
        return Err(IdentityError::refused(
            "Your email address is not verified. Verify it at the provider, then sign in again.",
            format!(
                "email_verified is not true for {}; verify it, or use another user name claim",
                quote(name)
            ),
        ));
    }
    Ok(name.to_owned())
}

fn groups(config: &Config, id_token: &Value, sources: &[Value]) -> Result<Vec<String>, IdentityError> {
    let claim = config.groups_claim.as_str();
    let is_overage =
        id_token["_claim_names"].get(claim).is_some() || (claim == "groups" && id_token["hasgroups"] == true);
    match find(sources, claim) {
        Some((value, _)) => Ok(strings(value)),
        None if is_overage => Err(crate::sso::group_overage()),
        None => Ok(Vec::new()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn config(setting: &str, value: &str) -> Config {
        let values = [
            ("external_url", "https://elpis.example"),
            ("issuer", "https://idp.example"),
            ("client_id", "elpis"),
            (setting, value),
        ];
        Config::from_settings(&values.map(|(name, value)| (name.to_owned(), value.to_owned())).into(), "")
            .unwrap()
    }

    #[test]
    fn reads_groups_in_every_common_form() {
        let claims = [json!({
            "sub": "1", "preferred_username": "ana", "one": "Domain Users, Madrid", "numbers": [7, null],
            "realm_access": {"roles": ["a", "b"]}, "resource_access": {"elpis.example": {"roles": ["c"]}},
            "https://example.com/groups": ["d"], "by_role": {"e": {"id": "org"}},
        })];
        for (path, expected) in [
            ("one", &["Domain Users, Madrid"][..]),
            ("numbers", &["7"]),
            ("realm_access.roles", &["a", "b"]),
            ("resource_access.elpis.example.roles", &["c"]),
            ("https://example.com/groups", &["d"]),
            ("by_role", &["e"]),
            ("missing.path", &[]),
        ] {
            assert_eq!(identity(&config("groups_claim", path), &claims).unwrap().groups, expected, "{path}");
        }
    }

    #[test]
    fn userinfo_fills_gaps_only_for_the_same_subject() {
        let config = config("scopes", "");
        let id_token = json!({"sub": "1", "preferred_username": "ana", "amr": ["pwd"]});
        assert!(needs_userinfo(&config, std::slice::from_ref(&id_token)));
        let userinfo =
            |sub| json!({"sub": sub, "preferred_username": "bo", "groups": ["ops"], "amr": ["mfa"]});
        let user = identity(&config, &[id_token.clone(), userinfo("1")]).unwrap();
        assert_eq!((user.name.as_str(), user.groups.len(), user.has_second_factor), ("ana", 1, false));
        assert!(identity(&config, &[id_token, userinfo("2")]).unwrap_err().detail.contains("sub claim"));
        assert!(identity(&config, &[userinfo("1")]).unwrap().has_second_factor);
    }

    #[test]
    fn email_is_a_name_only_if_verified() {
        let config = config("name_claim", "email");
        let claims =
            |verified: Value| json!({"sub": "1", "email": "ana@example.com", "email_verified": verified});
        assert_eq!(identity(&config, &[claims(json!(true))]).unwrap().name, "ana@example.com");
        for verified in [json!(false), json!("false"), Value::Null] {
            assert!(identity(&config, &[claims(verified)]).unwrap_err().message.contains("not verified"));
        }
    }

    #[test]
    fn explains_missing_claims() {
        let config = config("scopes", "");
        let error = identity(&config, &[json!({"sub": "1", "upn": "ana"})]).unwrap_err();
        assert!(error.detail.contains("preferred_username is missing") && error.detail.contains("upn"));
        let overage = json!({"sub": "1", "preferred_username": "ana", "_claim_names": {"groups": "src1"}});
        assert!(identity(&config, &[overage]).unwrap_err().detail.contains("Entra ID"));
    }
}
