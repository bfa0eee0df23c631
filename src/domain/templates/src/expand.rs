//! Turns the items of a template into concrete checks and settings.

use crate::filter::Filter;
use crate::merge::explicit_values;
use crate::variables::{Bindings, CREDENTIAL_PREFIX, SNMP_VARIABLES, placeholders};
use crate::{CheckItem, Host, Table, TableRow, Template, Values};
use elpis_monitor::Module;
use elpis_monitor::check::definition;
use elpis_monitor::setting::{FieldType, apply_changes, may_contain_secret, module_settings};

/// A check of a template, for one agent.
#[derive(Clone, Debug, PartialEq)]
pub struct ExpandedCheck {
    /// The item's name as it is written in the template.
    pub item: String,
    /// The check.
    pub module: Module,
    /// Those of its settings that differ from the defaults.
    pub settings: Values,
    /// Why the thresholds were chosen.
    pub reason: String,
}

/// The checks of a table row that passes the table's filter.
#[derive(Debug)]
pub(crate) struct ExpandedRow {
    /// Whether the row meets the conditions for being added.
    pub(crate) may_be_added: bool,
    pub(crate) checks: Vec<ExpandedCheck>,
}

/// Returns the settings for SNMP access that differ from the defaults.
fn snmp_settings(bindings: &Bindings) -> Values {
    let value = |name: &str| bindings.values.get(name).map_or("", String::as_str);
    let is_version_3 = value("snmp_version") == "3";
    let mut settings = Values::new();
    for (variable, _, default, setting, _) in SNMP_VARIABLES {
        let input = match (variable, value(variable)) {
            ("snmp_user", "") => value("snmp_auth_password.user"),
            (_, input) => input,
        };
        let applies = matches!(setting, "snmp_version" | "port") || (setting != "community") == is_version_3;
        if applies && !input.is_empty() && input != default {
            settings.insert(setting.to_owned(), input.to_owned());
        }
    }
    settings
}

/// Makes an SNMP check of a column read one row of it.
fn select_row(module: &mut Module, row: &TableRow) {
    let Some(check) = module.check.as_mut() else { return };
    if row.name_column.is_empty() {
        check.oid = format!("{}.{}", check.oid, row.index);
        if let Some(total) = check.parameters.get_mut("percent_of") {
            *total = format!("{total}.{}", row.index);
        }
    } else {
        check.set_parameter("row", row.raw_name.trim().to_owned());
        check.set_parameter("row_column", row.name_column.clone());
    }
}

/// Fails if a check has a literal secret, or refers to a credential that no variable names. Permissions are checked for
/// the variables, so a reference that is assembled from texts would bypass them.
fn verify_secrets(module: &Module, bindings: &Bindings) -> Result<(), String> {
    let secrets = module_settings().iter().filter(|setting| setting.field_type == FieldType::Secret);
    for setting in secrets.filter(|setting| (setting.applies_to)(module)) {
        let value = (setting.get)(module);
        if may_contain_secret(&value) && (setting.name, value.as_str()) != ("community", "public") {
            return Err(format!(
                "{}: a template cannot contain a secret; use a credential variable",
                setting.name
            ));
        }
    }
    let texts = module.check.iter().flat_map(|check| check.credential_texts());
    let mut references = texts.flat_map(|text| text.split(CREDENTIAL_PREFIX).skip(1));
    match references
        .all(|rest| rest.split([':', '}']).next().is_some_and(|name| bindings.credentials.contains(name)))
    {
        true => Ok(()),
        false => Err("only a variable of the type credential can refer to a credential".to_owned()),
    }
}

pub(crate) fn expand_check(
    item: &CheckItem,
    bindings: &Bindings,
    row: Option<&TableRow>,
) -> Result<ExpandedCheck, String> {
    let name = bindings.substitute(&item.name)?;
    let mut module = definition::parse(&bindings.substitute_words(&item.check)?, Some(&name), 0)?;
    let is_snmp = module.check_type().is_some_and(|check_type| check_type.name == "snmp");
    let mut settings = if is_snmp { snmp_settings(bindings) } else { Values::new() };
    settings.extend(bindings.substitute_all(&item.settings)?);
    apply_changes(module_settings(), &mut module, &settings)?;
    let selects_row =
        || placeholders(&item.check).any(|name| name == "index") || item.settings.contains_key("row");
    if let Some(row) = row.filter(|_| is_snmp && !selects_row()) {
        select_row(&mut module, row);
    }
    module.validate_check()?;
    verify_secrets(&module, bindings)?;
    let settings = explicit_values(&module);
    Ok(ExpandedCheck { item: item.name.clone(), module, settings, reason: item.reason.clone() })
}

pub(crate) fn snmp_access(bindings: &Bindings) -> Result<Module, String> {
    let (name, check) = ("SNMP".to_owned(), "snmp {{address}} 1.3.6.1.2.1.1.3.0".to_owned());
    let item =
        CheckItem { name, check, reason: String::new(), filter: Values::new(), settings: Values::new() };
    Ok(expand_check(&item, bindings, None)?.module)
}

/// Adds a row's placeholders to those of its agent.
pub(crate) fn bind_row(table: &Table, row: &TableRow, bindings: &Bindings) -> Bindings {
    let mut bindings = bindings.clone();
    let columns =
        table.columns.keys().map(|name| (name.clone(), row.values.get(name).cloned().unwrap_or_default()));
    bindings
        .values
        .extend(columns.chain([("row".into(), row.name.clone()), ("index".into(), row.index.clone())]));
    bindings
}

/// Expands the rows that pass the table's filter. An error in one row does not affect the others.
pub(crate) fn expand_rows<'a>(
    table: &'a Table,
    rows: &'a [TableRow],
    bindings: &'a Bindings,
) -> Result<impl Iterator<Item = Result<ExpandedRow, String>> + 'a, String> {
    let (filter, add_when) =
        (Filter::parse(&table.filter, bindings)?, Filter::parse(&table.add_when, bindings)?);
    let filters = table.checks.iter().map(|item| Filter::parse(&item.filter, bindings));
    let filters = filters.collect::<Result<Vec<_>, _>>()?;
    let expand = move |row: &TableRow| {
        let bindings = bind_row(table, row, bindings);
        if !filter.accepts(&bindings)? {
            return Ok(None);
        }
        let mut checks: Vec<ExpandedCheck> = Vec::new();
        for (item, filter) in table.checks.iter().zip(&filters) {
            if checks.iter().all(|earlier| earlier.item != item.name) && filter.accepts(&bindings)? {
                if !item.is_named_by_row() && row.index != "0" {
                    return Err(format!(
                        "the name {:?} must contain {{{{row}}}} or {{{{index}}}}",
                        item.name
                    ));
                }
                checks.push(expand_check(item, &bindings, Some(row))?);
            }
        }
        Ok(Some(ExpandedRow { may_be_added: add_when.accepts(&bindings)?, checks }))
    };
    Ok(rows.iter().filter_map(move |row| {
        expand(row).map_err(|why: String| format!("row {}: {why}", row.name)).transpose()
    }))
}

impl Template {
    /// Returns the checks outside tables. Values of variables that the template does not have are ignored.
    ///
    /// # Errors
    /// If a value is missing, or makes a check invalid.
    pub fn expand(&self, host: Host<'_>, values: &Values) -> Result<Vec<ExpandedCheck>, String> {
        let bindings = self.bind(Some(host), values)?;
        let expand = |item: &CheckItem| {
            expand_check(item, &bindings, None).map_err(|why| format!("check {}: {why}", item.name))
        };
        self.checks.iter().map(expand).collect()
    }

    /// Returns an SNMP check with the address and credentials with which the host's tables are walked.
    ///
    /// # Errors
    /// If the address or the values are invalid.
    pub fn snmp_access(&self, host: Host<'_>, values: &Values) -> Result<Module, String> {
        snmp_access(&self.bind(Some(host), values)?)
    }

    /// Returns the checks for those rows of a table that would be added.
    ///
    /// # Errors
    /// If a value is missing, or makes a check invalid.
    pub fn expand_table(
        &self,
        table: &Table,
        rows: &[TableRow],
        host: Host<'_>,
        values: &Values,
    ) -> Result<Vec<ExpandedCheck>, String> {
        let bindings = self.bind(Some(host), values)?;
        let rows = expand_rows(table, rows, &bindings)?.collect::<Result<Vec<_>, _>>()?;
        Ok(rows.into_iter().filter(|row| row.may_be_added).flat_map(|row| row.checks).collect())
    }

    /// Returns the name and settings of each alert rule that has a channel to notify.
    ///
    /// # Errors
    /// If a value is missing or invalid.
    pub fn expand_rules(&self, values: &Values) -> Result<Vec<(String, Values)>, String> {
        let (bindings, mut rules) = (self.bind(None, values)?, Vec::new());
        for rule in &self.rules {
            let mut settings = rule.settings.clone();
            settings.insert("modules".to_owned(), rule.modules.clone());
            let settings =
                bindings.substitute_all(&settings).map_err(|why| format!("rule {}: {why}", rule.name))?;
            if settings.get("tell").is_some_and(|channels| !channels.is_empty()) {
                rules.push((rule.name.clone(), settings));
            }
        }
        Ok(rules)
    }
}
