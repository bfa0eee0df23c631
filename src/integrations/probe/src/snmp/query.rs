//! Determines the OIDs that a check needs, and combines their values into its result. Performs no I/O.

use super::GetResult;
use crate::Failure;
use async_snmp::Oid;
use elpis_monitor::check::snmp::name_column;
use elpis_monitor::{Check, parse_number};
use std::str::FromStr;

/// What a check reads.
pub(super) struct Query<'a> {
    oid: Oid,
    /// The total of which the value is a percentage.
    total: Option<Oid>,
    /// The name column and the name of the row to follow.
    pub(super) row: Option<(Oid, &'a str)>,
}

/// Returns the number of OIDs in the request of a check.
pub(crate) fn oid_count(check: &Check) -> usize {
    1 + ["row", "percent_of"].iter().filter(|name| !check.parameter(name).is_empty()).count()
}

/// Returns the name column of a check that follows a row.
pub(crate) fn followed_column(check: &Check) -> Option<&str> {
    if check.parameter("row").is_empty() { None } else { name_column(check) }
}

pub(super) fn parse_oid(text: &str) -> Result<Oid, Failure> {
    Oid::from_str(text.trim().trim_start_matches('.')).map_err(|error| {
        Failure::failed(format!("{text:?} is not a numeric SNMP OID: {error}; use the format 1.3.6.1…"))
    })
}

impl<'a> Query<'a> {
    pub(super) fn of(check: &'a Check) -> Result<Query<'a>, Failure> {
        let oid = parse_oid(&check.oid)?;
        let total =
            Some(check.parameter("percent_of")).filter(|text| !text.is_empty()).map(parse_oid).transpose()?;
        let row = match (check.parameter("row"), followed_column(check)) {
            ("", _) => None,
            (name, Some(column)) => Some((parse_oid(column)?, name)),
            (_, None) => return Err(Failure::failed("the row's name column is unknown; set row_column")),
        };
        Ok(Query { oid, total, row })
    }

    /// Returns the OIDs of the value, the total and the name, for the row with this index.
    pub(super) fn oids(&self, index: &[u32]) -> impl Iterator<Item = Oid> {
        let columns = [Some(&self.oid), self.total.as_ref(), self.row.as_ref().map(|(column, _)| column)];
        columns.into_iter().flatten().map(move |column| Oid::new(column.arcs().iter().chain(index).copied()))
    }

    /// Combines the results for [`Query::oids`]. Returns `None` if the index now belongs to another row, or to none.
    pub(super) fn combine(&self, results: Vec<GetResult>) -> Option<Result<GetResult, Failure>> {
        let mut results = results.into_iter();
        let value = results.next()?;
        let total = if self.total.is_some() { results.next() } else { None };
        if let Some((_, name)) = &self.row {
            match results.next()? {
                GetResult::Value(actual) if actual.trim() == *name => {}
                no_response @ GetResult::NoResponse(_) => return Some(Ok(no_response)),
                _ => return None,
            }
        }
        Some(match (value, total) {
            (GetResult::Value(part), Some(GetResult::Value(total))) => percentage(&part, &total),
            (GetResult::Value(_), Some(without_total)) => Ok(without_total),
            (value, _) => Ok(value),
        })
    }
}

fn percentage(part: &str, total: &str) -> Result<GetResult, Failure> {
    // Some agents let the size of a large disk overflow into a negative 32-bit number.
    let size = |text: &str| parse_number(text).map(|n| if n < 0.0 { n + 2_f64.powi(32) } else { n });
    match (size(part), size(total)) {
        (Some(part), Some(total)) if total > 0.0 => {
            Ok(GetResult::Value(format!("{:.3}", 100.0 * part / total)))
        }
        (Some(_), Some(_)) => {
            Err(Failure::failed("there is no percentage, because the device reports a total of 0"))
        }
        _ => Err(Failure::failed("there is no percentage, because the value or the total is not numeric")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentage_needs_a_total_and_tolerates_overflow() {
        assert_eq!(percentage("1", "8").unwrap(), GetResult::Value("12.500".into()));
        assert_eq!(percentage("1073741824", "-2147483648").unwrap(), GetResult::Value("50.000".into()));
        assert!(percentage("1", "0").is_err() && percentage("full", "8").is_err());
    }
}
