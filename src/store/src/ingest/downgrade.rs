//! Copies module values from the agents' contact rows back to the modules' state rows, where older versions
//! expect them.

use crate::db::statements::statements;
use crate::db::transaction::fenced;
use crate::{CommitError, Store, Writer, boxed};

statements! {
    /// Decodes the values in the same way as the view `tagent_status`.
    UNPACK = "UPDATE JSON_TABLE(?, '$[*]' COLUMNS (shard SMALLINT UNSIGNED PATH '$')) j \
        STRAIGHT_JOIN tagent a ON a.shard=j.shard \
        STRAIGHT_JOIN tagent_contact v ON v.id_agent=a.id_agent AND v.server_type IN (11, 12) \
        STRAIGHT_JOIN tagent_module m ON m.id_agent=a.id_agent AND m.id_module=v.server_type-10 \
        STRAIGHT_JOIN tmodule_state s ON s.id_agent_module=m.id_agent_module \
        SET s.data=(CAST(CONV(HEX(SUBSTRING(v.seen, m.position * 12 + 5, 8)), 16, 10) AS DECIMAL(20)) \
        - 9223372036854775808) * 0.00001, \
        s.last_try=CAST(CONV(HEX(SUBSTRING(v.seen, m.position * 12 + 1, 4)), 16, 10) AS SIGNED) \
        WHERE CAST(CONV(HEX(SUBSTRING(v.seen, m.position * 12 + 1, 4)), 16, 10) AS SIGNED)>s.last_try";
}

impl Store {
    /// Writes the last values of these shards' modules to their state rows. Returns the number of rows
    /// updated.
    #[boxed]
    pub async fn unpack_values(&self, w: &Writer, shards: &[u16]) -> Result<u64, CommitError> {
        if shards.is_empty() {
            return Ok(0);
        }
        let shards = serde_json::Value::from(shards.to_vec()).to_string();
        Ok(fenced!(self, w, "unpacking module values", |c| {
            Ok(sqlx::query(UNPACK).bind(&shards).execute(&mut *c).await?.rows_affected())
        })?)
    }
}
