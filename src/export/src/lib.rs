//! Export of samples by Tentacle, Prometheus remote write and the InfluxDB line protocol.
#![forbid(unsafe_code)]
#![warn(missing_docs)]
