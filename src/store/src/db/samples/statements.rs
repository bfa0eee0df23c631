//! Examples of the statements, for the tests that prepare them under each role.

use super::sql::Order;
use super::{block_table, edit, log_table, row_table};
use crate::db::bulk::delete_samples_sql;
use elpis_monitor::ModuleId;

pub(crate) fn reading() -> Vec<String> {
    let (modules, range) = (&[ModuleId(1)], &(0..1));
    vec![
        row_table::select("tsample_row", &row_table::within(modules, range), Order::NewestFirst, 1),
        log_table::select(&log_table::within(modules, range), 1),
        block_table::select(&block_table::overlapping(modules, range), Order::NewestFirst, 1),
    ]
}

pub(crate) fn writing() -> Vec<String> {
    let inserts = [edit::LOCK, log_table::INSERT, block_table::UPSERT].map(|bulk| bulk.sql(1));
    let deletes =
        [delete_samples_sql("tsample_row"), log_table::DELETE.to_owned(), block_table::DELETE.to_owned()];
    [inserts, deletes].concat()
}

pub(crate) fn backfilling() -> Vec<String> {
    vec![edit::LOCK.sql(1), block_table::UPSERT.sql(1), block_table::DELETE.to_owned()]
}
