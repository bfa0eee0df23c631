//! The statements that begin and end a transaction.
//!
//! The server must abort a transaction that is idle for one second, so that the locks of a dead or frozen node
//! cannot block a takeover. MariaDB has a session setting for that. MySQL can only close idle connections, whether
//! or not they are in a transaction, so its timeout is lowered for the duration of each one. This needs no
//! privilege and no additional round trip.
//!
//! MariaDB sees `DO 0`, which does nothing. If the first statement of a pair fails, the second does not run, and the
//! connection must be closed.

pub(crate) const BEGIN: &str = "START TRANSACTION; /*M! DO 0 */ /*!80000 SET SESSION wait_timeout=1 */";
pub(crate) const COMMIT: &str = "COMMIT; /*M! DO 0 */ /*!80000 SET SESSION wait_timeout=DEFAULT */";
pub(crate) const ROLLBACK: &str = "ROLLBACK; /*M! DO 0 */ /*!80000 SET SESSION wait_timeout=DEFAULT */";
