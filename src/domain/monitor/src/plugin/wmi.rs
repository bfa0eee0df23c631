//! The interface of a WMI client: the command line and output of `wmic`, which Pandora FMS also uses.

use super::output::describe_failure;
use super::protocol::PluginExit;
use crate::Pattern;

const DENIED_ADVICE: &str = "; check the account. Current Windows also refuses a client that does not sign its \
                             requests; use module_wmiquery in the software agent instead";

/// Returns the client's arguments. The credentials are in its standard input: see [`authentication_file`].
pub fn arguments(host: &str, namespace: &str, query: &str) -> Vec<String> {
    let namespace = (!namespace.is_empty()).then(|| format!("--namespace={namespace}"));
    let options = ["--authentication-file=/dev/stdin".to_owned()].into_iter().chain(namespace);
    options.chain([format!("//{host}"), query.to_owned()]).collect()
}

/// Returns the credentials in Samba's format. `user` may be `DOMAIN\NAME` or `DOMAIN/NAME`.
pub fn authentication_file(user: &str, password: &str) -> String {
    let (domain, name) = user.split_once(['\\', '/']).unwrap_or(("", user));
    let domain = if domain.is_empty() { String::new() } else { format!("domain={domain}\n") };
    format!("username={name}\npassword={password}\n{domain}")
}

/// Returns whether the client could not run the query.
pub fn has_failed(exit: &PluginExit) -> bool {
    exit.code != 0 || exit.stdout.trim_start().lines().next().is_some_and(|class| class.contains("ERROR"))
}

/// Returns a column of the first row. `column` counts from 0 in the query's `SELECT` list. With a `filter`, the value
/// is 1 if the column matches it, and otherwise 0.
///
/// # Errors
/// If the client failed, or its output lacks the value.
pub fn interpret(exit: &PluginExit, query: &str, column: usize, filter: &str) -> Result<String, String> {
    if has_failed(exit) {
        let is_denied = [&exit.stdout, &exit.stderr].iter().any(|text| text.contains("ACCESS_DENIED"));
        return Err(
            describe_failure("the WMI query failed", exit) + if is_denied { DENIED_ADVICE } else { "" }
        );
    }
    let mut lines = exit.stdout.trim_start().lines().skip(1);
    let (Some(header), Some(row)) = (lines.next(), lines.next()) else {
        return Err("the WMI query returned no rows; check its class and WHERE clause".to_owned());
    };
    // The client sorts the columns, so the position in the query only selects a name.
    let (selected, names) = (selected_columns(query), header.split('|').map(str::trim).collect::<Vec<_>>());
    let index = match selected.get(column).or(selected.first()) {
        Some(&"*") | None => column,
        Some(name) => names
            .iter()
            .position(|one| one.eq_ignore_ascii_case(name))
            .ok_or_else(|| format!("the WMI client's output has no column {name}; check the query"))?,
    };
    // The client does not escape the delimiter, so this column could be a part of an earlier one.
    if index + 1 < names.len() && row.split('|').count() > names.len() {
        return Err("a value in the WMI query's result contains |, so the columns are ambiguous; select only one column"
            .to_owned());
    }
    let value = row.splitn(names.len(), '|').nth(index).map(str::trim);
    let value =
        value.ok_or_else(|| format!("the WMI client's output has no column {index}; check wmi_column"))?;
    Ok(match Pattern::from(filter.to_owned()).find(value)? {
        Some(is_match) => u8::from(is_match).to_string(),
        None => value.to_owned(),
    })
}

/// Returns the names between `SELECT` and `FROM`; none if the text is not such a query.
pub fn selected_columns(query: &str) -> Vec<&str> {
    let mut words = query.split(|c: char| c.is_whitespace() || c == ',').filter(|word| !word.is_empty());
    let is_select = words.next().is_some_and(|word| word.eq_ignore_ascii_case("select"));
    let mut words: Vec<&str> = words.collect();
    let from = words.iter().position(|word| word.eq_ignore_ascii_case("from"));
    words.truncate(from.filter(|_| is_select).unwrap_or(0));
    words
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn denied_access_points_to_the_agent() {
        let error = |stderr: &str| {
            let exit = PluginExit { code: 1, stderr: stderr.into(), ..PluginExit::default() };
            interpret(&exit, "SELECT A FROM c", 0, "").unwrap_err()
        };
        assert!(error("NTSTATUS: NT_STATUS_ACCESS_DENIED - Access denied").contains("module_wmiquery"));
        assert!(!error("NTSTATUS: NT_STATUS_IO_TIMEOUT").contains("module_wmiquery"));
    }

    #[test]
    fn reports_missing_rows_and_columns() {
        let run = |stdout: &str, query, column| {
            interpret(&PluginExit { stdout: stdout.into(), ..PluginExit::default() }, query, column, "")
        };
        assert_eq!(run("CLASS: c\r\nA|B\r\n1|x|y\r\n", "select * from c", 1).unwrap(), "x|y");
        assert!(run("CLASS: c\nA|B|C\nx|7|1|2", "SELECT B FROM c", 0).unwrap_err().contains("ambiguous"));
        assert!(run("CLASS: c\nA\n", "SELECT A FROM c", 0).unwrap_err().contains("no rows"));
        assert!(run("CLASS: c\nA\n1", "SELECT B FROM c", 0).unwrap_err().contains("no column B"));
    }
}
