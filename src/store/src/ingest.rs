//! The data server's path: loading shards and committing batches.

pub(crate) mod batch;
pub(crate) mod downgrade;
pub(crate) mod intake;
pub(crate) mod late_samples;
pub(crate) mod load;
